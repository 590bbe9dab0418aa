package grants

import (
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/node/problem"
	"dynamo/tests/testissuer"
)

// slowProvider returns a provider whose responses arrive after a delay, with the keys that it had when
// it got the request.
func slowProvider(delay time.Duration, keys ...testissuer.Key) *provider {
	p := &provider{}
	p.serve(testissuer.KeySet(keys...), func(*http.Request) (*http.Response, error) {
		body, err := p.open("")
		time.Sleep(delay)
		return &http.Response{StatusCode: http.StatusOK, Body: body}, err
	})
	return p
}

func TestKeyPublishedDuringFetch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old, next := testissuer.Ed25519("old"), testissuer.Ed25519("next")
		p := slowProvider(maxFetchWait/4, old)
		v := newVerifier(t, p, loginIssuer())
		synctest.Wait()

		p.publish(next, old)
		expect(t, v, "new key", next.Sign(loginClaims()), "")
	})
}

func TestWaitForTwoFetchesIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newVerifier(t, slowProvider(maxFetchWait*3/4, testissuer.Ed25519("k")), loginIssuer())
		start := time.Now()
		expect(t, v, "unknown key", testissuer.Ed25519("unknown").Sign(loginClaims()), problem.NotReady)
		if waited := time.Since(start); waited > maxFetchWait {
			t.Errorf("the request waited %s, want at most %s", waited, maxFetchWait)
		}
	})
}

func TestFetchEndsDuringSignatureCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old := testissuer.Ed25519("old")
		p := &provider{}
		p.publish(old)
		issuer := loginIssuer()
		v := newVerifier(t, p, issuer)
		synctest.Wait()

		p.publish(testissuer.Ed25519("next"), old)
		set := (*v.issuers.Load())[issuer.ID()].set
		matched, _ := set.match(func(keys []key) bool {
			hasNewKey := len(keys) == 2
			if !hasNewKey {
				time.Sleep(urlInterval + 2*fileInterval) // until the periodic fetch has ended
			}
			return hasNewKey
		})
		if !matched || p.fetchCount() != 2 {
			t.Errorf("match = %t after %d fetches, want true after 2", matched, p.fetchCount())
		}
	})
}

func TestLastKeyIsWithdrawn(t *testing.T) {
	key := testissuer.Ed25519("k")
	for _, document := range []string{`{"keys":[]}`, `{"keys":[{"kty":"future"}]}`} {
		synctest.Test(t, func(t *testing.T) {
			p := &provider{}
			p.publish(key)
			v := newVerifier(t, p, loginIssuer())
			text := key.Sign(loginClaims())
			expect(t, v, "listed key", text, "")

			p.serve(document, nil)
			time.Sleep(urlInterval + 2*fileInterval)
			expect(t, v, document, text, problem.Unauthorized)
			if got := v.MissingKeys(); len(got) != 1 {
				t.Errorf("%s: issuers without keys = %q, want login", document, got)
			}
		})
	}
}

func TestAlgorithms(t *testing.T) {
	accepted := []testissuer.Key{testissuer.ECDSAWith("ES384", "ES384"), testissuer.ECDSAWith("ES512", "ES512")}
	for _, algorithm := range []string{"RS384", "RS512", "PS256", "PS384", "PS512"} {
		accepted = append(accepted, testissuer.RSAWith(algorithm, minRSABits, algorithm))
	}
	restricted := testissuer.RSAWith("restricted", minRSABits, "PS256")
	restricted.Public["alg"] = "RS256"
	synctest.Test(t, func(t *testing.T) {
		p := &provider{}
		p.publish(append(accepted, restricted)...)
		v := newVerifier(t, p, loginIssuer())
		for _, key := range accepted {
			expect(t, v, key.Header["alg"].(string), key.Sign(loginClaims()), "")
		}
		expect(t, v, "key that declares another algorithm", restricted.Sign(loginClaims()), problem.Unauthorized)
	})
}
