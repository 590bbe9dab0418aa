package grants

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/config"
	"dynamo/node/problem"
	"dynamo/tests/testissuer"
)

type object = testissuer.Object

const secret = "0123456789abcdef0123456789abcdef"

// provider serves a key set, as a URL and as a file.
type provider struct {
	mu sync.Mutex
	// respond replaces the document, if it is not nil.
	respond  func(*http.Request) (*http.Response, error)
	document string
	fetches  int
}

func (p *provider) publish(keys ...testissuer.Key) { p.serve(testissuer.KeySet(keys...), nil) }

func (p *provider) serve(document string, respond func(*http.Request) (*http.Response, error)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.document, p.respond = document, respond
}

func (p *provider) fetchCount() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.fetches
}

func (p *provider) RoundTrip(r *http.Request) (*http.Response, error) {
	p.mu.Lock()
	p.fetches++
	respond := p.respond
	p.mu.Unlock()
	if respond != nil {
		return respond(r)
	}
	body, err := p.open("")
	return &http.Response{StatusCode: http.StatusOK, Body: body}, err
}

func (p *provider) open(string) (io.ReadCloser, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return io.NopCloser(strings.NewReader(p.document)), nil
}

func appIssuer(keys ...string) config.Issuer {
	return config.Issuer{Name: "app", Keys: keys, Keyspaces: []string{"docs"}}
}

func loginIssuer() config.Issuer {
	return config.Issuer{
		Name: "login", Issuer: "https://login.test", Audience: "shop", JWKSURL: "https://login.test/keys",
		Grants: []config.Grant{
			{Keyspace: "carts", Key: "{sub}/", IsPrefix: true, Role: config.RoleWrite},
			{Keyspace: "teams", Key: "of-{team}", Role: config.RoleRead},
		},
	}
}

func appClaims() object { return testissuer.Claims("app", "ann", time.Now().Add(time.Hour)) }

func loginClaims() object {
	return with(testissuer.Claims("https://login.test", "ann", time.Now().Add(time.Hour)), "aud", "shop")
}

// with returns a copy of o with another value. nil removes the name.
func with(o object, name string, value any) object {
	o = maps.Clone(o)
	o[name] = value
	if value == nil {
		delete(o, name)
	}
	return o
}

func newVerifier(t testing.TB, p *provider, issuers ...config.Issuer) *Verifier {
	v := New(Options{Now: time.Now, Transport: p, Open: p.open, CacheBytes: 16 << 20, Logger: slog.New(slog.DiscardHandler)})
	t.Cleanup(v.Close)
	assert.OK(t, v.SetIssuers(issuers))
	return v
}

func verify(v *Verifier, text string) (*Token, error) {
	return v.Verify(text, sha256.Sum256([]byte(text)))
}

// expect checks that a token is accepted if code is empty, and otherwise refused with that code.
func expect(t *testing.T, v *Verifier, what, text string, code problem.Code) {
	t.Helper()
	_, err := verify(v, text)
	e, _ := errors.AsType[*problem.Error](err)
	if (code == "" && err != nil) || (code != "" && (e == nil || e.Code != code)) {
		t.Errorf("%s: got %v, want the code %q", what, err, code)
	}
}

func TestVerify(t *testing.T) {
	app, rsaKey, ecKey, edKey := testissuer.Shared(secret), testissuer.RSA("r", 2048), testissuer.ECDSA("c"), testissuer.Ed25519("d")
	weak, forEncryption, forOtherAlgorithm := testissuer.RSA("weak", 1024), testissuer.ECDSA("enc"), testissuer.ECDSA("other")
	forEncryption.Public["use"] = "enc"
	forOtherAlgorithm.Public["alg"] = "ECDH-ES"
	published := testissuer.Shared(strings.Repeat("\x00", 33))
	published.Public = object{"kty": "oct", "k": strings.Repeat("A", 44)}
	unknownType := testissuer.Key{Public: object{"kty": "future"}}
	withHeader := func(k testissuer.Key, name string, value any) testissuer.Key {
		k.Header = with(k.Header, name, value)
		return k
	}
	unsigned := func(text string) string { return text[:strings.LastIndexByte(text, '.')+1] }

	synctest.Test(t, func(t *testing.T) {
		p := &provider{}
		p.publish(unknownType, weak, forEncryption, forOtherAlgorithm, published, rsaKey, ecKey, edKey)
		v := newVerifier(t, p, appIssuer("another "+secret, secret), loginIssuer())
		now := time.Now().Unix()
		foreign := testissuer.ECDSA("c")
		const badSignature = "signature matches no key"
		for _, test := range []struct{ name, text, wantErr string }{
			{"HS256", app.Sign(appClaims()), ""},
			{"HS256 with a kid", withHeader(app, "kid", "1").Sign(appClaims()), ""},
			{"RS256", rsaKey.Sign(loginClaims()), ""},
			{"ES256", ecKey.Sign(loginClaims()), ""},
			{"EdDSA", edKey.Sign(loginClaims()), ""},
			{"no kid", withHeader(ecKey, "kid", nil).Sign(loginClaims()), ""},
			{"audience in a list", ecKey.Sign(with(loginClaims(), "aud", []any{object{}, "shop"})), ""},
			{"azp without aud", ecKey.Sign(with(with(loginClaims(), "aud", nil), "azp", "shop")), ""},
			{"client_id without aud", ecKey.Sign(with(with(loginClaims(), "aud", nil), "client_id", "shop")), ""},
			{"audience that is not configured", app.Sign(with(appClaims(), "aud", "any")), ""},
			{"exp within the tolerance", app.Sign(with(appClaims(), "exp", now-59)), ""},
			{"exp with a fraction", app.Sign(with(appClaims(), "exp", float64(now)+0.5)), ""},
			{"nbf within the tolerance", app.Sign(with(appClaims(), "nbf", now+60)), ""},

			{"expired", app.Sign(with(appClaims(), "exp", now-60)), "expired at"},
			{"no exp", app.Sign(with(appClaims(), "exp", nil)), "claim exp"},
			{"exp as a string", app.Sign(with(appClaims(), "exp", fmt.Sprint(now+60))), "claim exp"},
			{"exp in milliseconds", app.Sign(with(appClaims(), "exp", now*1000)), "seconds since 1970"},
			{"not yet valid", app.Sign(with(appClaims(), "nbf", now+61)), "not valid before"},
			{"nbf as a string", app.Sign(with(appClaims(), "nbf", "0")), "claim nbf"},
			{"no sub", app.Sign(with(appClaims(), "sub", nil)), "claim sub"},
			{"empty sub", app.Sign(with(appClaims(), "sub", "")), "claim sub"},
			{"sub in upper case", app.Sign(with(with(appClaims(), "sub", nil), "SUB", "ann")), "claim sub"},
			{"unpaired surrogate", app.SignPayload(`{"iss":"app","sub":"a\ud800","exp":4000000000}`), "claim sub"},
			{"duplicate sub", app.SignPayload(`{"iss":"app","sub":"bob","sub":"ann","exp":4000000000}`), "duplicate"},
			{"list as payload", app.SignPayload(`[]`), "JSON object"},
			{"null as payload", app.SignPayload(`null`), "matches no issuer"},
			{"no audience", ecKey.Sign(with(loginClaims(), "aud", nil)), "claim aud"},
			{"azp beside another aud", ecKey.Sign(with(with(loginClaims(), "aud", "bank"), "azp", "shop")), "claim aud"},
			{"other azp", ecKey.Sign(with(with(loginClaims(), "aud", nil), "azp", "bank")), "claim aud"},
			{"other audience", ecKey.Sign(with(loginClaims(), "aud", []string{"shops"})), "claim aud"},
			{"name in place of issuer", ecKey.Sign(with(loginClaims(), "iss", "login")), "matches no issuer"},

			{"other secret", testissuer.Shared(secret + "x").Sign(appClaims()), badSignature},
			{"key of another issuer", ecKey.Sign(appClaims()), badSignature},
			{"secret of another issuer", app.Sign(loginClaims()), badSignature},
			{"public key as secret", withHeader(testissuer.Shared(testissuer.KeySet(rsaKey)), "kid", "r").Sign(loginClaims()), badSignature},
			{"secret in the key set", published.Sign(loginClaims()), badSignature},
			{"key in the header", withHeader(foreign, "jwk", foreign.Public).Sign(loginClaims()), badSignature},
			{"kid of another key", withHeader(ecKey, "kid", "r").Sign(loginClaims()), badSignature},
			{"short RSA key", weak.Sign(loginClaims()), badSignature},
			{"key for encryption", forEncryption.Sign(loginClaims()), badSignature},
			{"key for another algorithm", forOtherAlgorithm.Sign(loginClaims()), badSignature},
			{"unknown critical header", withHeader(app, "crit", []string{"x"}).Sign(appClaims()), badSignature},
			{"no signature", unsigned(app.Sign(appClaims())), badSignature},
			{"algorithm none", unsigned(withHeader(app, "alg", "none").Sign(appClaims())), "algorithm must be"},
			{"not a JWT", "a.b", ErrNotSigned.Error()},
		} {
			for range 2 { // the second call may use the cache
				token, err := verify(v, test.text)
				if test.wantErr == "" && (err != nil || token.Subject != "ann") {
					t.Errorf("%s: got %+v, %v; want a token for ann", test.name, token, err)
				}
				if test.wantErr != "" && (token != nil || !strings.Contains(fmt.Sprint(err), test.wantErr)) {
					t.Errorf("%s: got %+v, %v; want an error with %q", test.name, token, err, test.wantErr)
				}
			}
		}
	})
}

func TestGrantsOfToken(t *testing.T) {
	key := testissuer.Ed25519("k")
	p := &provider{}
	p.publish(key)
	issuer := loginIssuer()
	issuer.JWKSURL, issuer.JWKSFile, issuer.Keyspaces = "", "keys.json", []string{"docs"}
	v := newVerifier(t, p, issuer)
	claim := func(entries ...any) object { return with(with(loginClaims(), "team", "red"), "dynamo", entries) }
	const base = "{carts ann/ true write} {teams of-red false read}"
	own := testissuer.PrefixGrant("docs", "read", "a/")
	for _, test := range []struct {
		name        string
		claims      object
		want        string
		wantIgnored string
	}{
		{"issuer's grants", claim(), base, ""},
		{"missing claim", loginClaims(), "{carts ann/ true write}", `"team"`},
		{"claim that is a number", with(claim(), "team", 7), "{carts ann/ true write}", `"team"`},
		{"slash in a claim", with(claim(), "sub", "ann/x"), "{teams of-red false read}", `"sub"`},
		{"placeholder in a claim", with(claim(), "sub", "{team}"), "{carts {team}/ true write} {teams of-red false read}", ""},
		{"own grants", claim(own, testissuer.KeyGrant("docs", "update", "b")), base + " {docs a/ true read} {docs b false update}", ""},
		{"placeholder in an own grant", claim(with(own, "prefix", "{sub}/")), base + " {docs {sub}/ true read}", ""},
		{"other keyspace", claim(with(own, "keyspace", "carts")), base, "not one of the keyspaces"},
		{"admin", claim(with(own, "role", "admin"), own), base + " {docs a/ true read}", "the role must be"},
		{"no prefix", claim(with(own, "prefix", nil)), base, "exactly"},
		{"null as prefix", claim(object{"keyspace": "docs", "role": "read", "prefix": nil}), base, "exactly"},
		{"prefix and key", claim(with(own, "key", "a/b")), base, "exactly"},
		{"unknown field", claim(with(own, "until", 1)), base, "exactly"},
		{"entry that is a string", claim("docs"), base, "exactly"},
		{"claim that is an object", with(claim(), "dynamo", own), base, "must be a list"},
	} {
		token, err := verify(v, key.Sign(test.claims))
		assert.OK(t, err)
		if got := fmt.Sprint(token.Grants); got != "["+test.want+"]" {
			t.Errorf("%s: grants = %s, want [%s]", test.name, got, test.want)
		}
		ignored := strings.Join(token.Ignored, "\n")
		if !strings.Contains(ignored, test.wantIgnored) || (ignored == "") != (test.wantIgnored == "") {
			t.Errorf("%s: ignored %q, want %q", test.name, ignored, test.wantIgnored)
		}
	}
}

func TestCachedTokenExpiresAndIsRevoked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newVerifier(t, &provider{}, appIssuer(secret))
		text := testissuer.Shared(secret).Sign(appClaims())
		first, err := verify(v, text)
		assert.OK(t, err)
		assert.OK(t, v.SetIssuers([]config.Issuer{appIssuer(secret)}))
		if again, _ := verify(v, text); again != first {
			t.Error("the token was verified again although nothing has changed")
		}

		assert.OK(t, v.SetIssuers([]config.Issuer{appIssuer("new " + secret)}))
		expect(t, v, "removed key", text, problem.Unauthorized)
		assert.OK(t, v.SetIssuers([]config.Issuer{appIssuer("new "+secret, secret)}))
		expect(t, v, "second key", text, "")
		time.Sleep(time.Hour + ClockTolerance)
		expect(t, v, "expired token", text, problem.Unauthorized)
	})
}

func TestCacheIsBounded(t *testing.T) {
	const maxBytes = 1 << 20
	var c cache
	c.mu.tokens.MaxBytes = maxBytes
	large := cacheEntry{token: &Token{Subject: strings.Repeat("x", maxBytes/20)}}
	c.put(Digest{0}, large)
	for i := 1; i < 100; i++ {
		c.put(Digest{byte(i)}, large)
		if c.get(Digest{0}, 0) == nil {
			t.Fatalf("a token in use was dropped after %d others", i)
		}
	}
	if c.get(Digest{77}, 0) != nil {
		t.Error("the cache has more than 22 tokens")
	}
}

func TestKeyRotation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old, next := testissuer.Ed25519("old"), testissuer.Ed25519("next")
		p := &provider{}
		p.publish(old)
		v := newVerifier(t, p, loginIssuer())
		oldToken := old.Sign(loginClaims())
		expect(t, v, "first request", oldToken, "")

		p.publish(next, old)
		expect(t, v, "new key", next.Sign(loginClaims()), "")
		expect(t, v, "old key", oldToken, "")
		if got := p.fetchCount(); got != 2 {
			t.Errorf("%d fetches, want 2", got)
		}

		p.publish(next)
		time.Sleep(urlInterval + 2*fileInterval)
		expect(t, v, "withdrawn key", oldToken, problem.Unauthorized)
	})
}

func TestFetchRateIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		key, unknown := testissuer.Ed25519("k"), testissuer.Ed25519("unknown")
		p := &provider{}
		p.publish(key)
		v := newVerifier(t, p, loginIssuer())
		text := unknown.Sign(loginClaims())
		const duration = 30 * time.Second
		var wg sync.WaitGroup
		for range 4 {
			wg.Go(func() {
				for range duration / (100 * time.Millisecond) {
					expect(t, v, "unknown key", text, problem.Unauthorized)
					time.Sleep(100 * time.Millisecond)
				}
			})
		}
		wg.Wait()
		if got, limit := p.fetchCount(), fetchBurst+int(duration/fetchInterval); got > limit {
			t.Errorf("%d fetches in %s, want at most %d", got, duration, limit)
		}

		// A token that arrives while the limit is reached still makes the node learn the new key.
		for range fetchBurst {
			expect(t, v, "unknown key", text, problem.Unauthorized)
		}
		p.publish(key, unknown)
		expect(t, v, "new key at the limit", text, problem.Unauthorized)
		time.Sleep(fetchInterval + 2*fileInterval)
		p.serve("down", nil)
		expect(t, v, "new key", text, "")
	})
}

func TestProviderFailures(t *testing.T) {
	key, foreign := testissuer.Ed25519("k"), testissuer.Ed25519("foreign")
	response := func(status int, body string) *http.Response {
		return &http.Response{StatusCode: status, Header: http.Header{}, Body: io.NopCloser(strings.NewReader(body))}
	}
	for name, respond := range map[string]func(*http.Request) (*http.Response, error){
		"refused":    func(*http.Request) (*http.Response, error) { return nil, errors.New("connection refused") },
		"status 500": func(*http.Request) (*http.Response, error) { return response(500, testissuer.KeySet(foreign)), nil },
		"HTML":       func(*http.Request) (*http.Response, error) { return response(200, "<html>"), nil },
		"empty body": func(*http.Request) (*http.Response, error) { return response(200, ""), nil },
		"other JSON": func(*http.Request) (*http.Response, error) { return response(200, `{"k1":"-----BEGIN"}`), nil },
		"too large": func(*http.Request) (*http.Response, error) {
			return response(200, testissuer.KeySet(foreign)+strings.Repeat(" ", maxKeySetBytes)), nil
		},
		"hangs": func(r *http.Request) (*http.Response, error) {
			<-r.Context().Done()
			return nil, r.Context().Err()
		},
		"redirect to http": func(r *http.Request) (*http.Response, error) {
			if r.URL.Scheme == "http" {
				return response(200, testissuer.KeySet(foreign)), nil
			}
			redirect := response(302, "")
			redirect.Header.Set("Location", "http://login.test/keys")
			return redirect, nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := &provider{respond: respond}
				v := newVerifier(t, p, loginIssuer())
				expect(t, v, "before the first load", key.Sign(loginClaims()), problem.NotReady)

				time.Sleep(fetchTimeout)
				if got := v.MissingKeys(); len(got) != 1 {
					t.Errorf("issuers without keys = %q, want login", got)
				}

				p.publish(key)
				time.Sleep(fetchTimeout + fetchInterval + 2*fileInterval)
				p.serve("", respond)
				time.Sleep(2 * urlInterval)
				// A reload that changes the issuer keeps its keys.
				changed := loginIssuer()
				changed.Keyspaces = []string{"docs"}
				assert.OK(t, v.SetIssuers([]config.Issuer{changed}))
				start := time.Now()
				expect(t, v, "cached key", key.Sign(loginClaims()), "")
				if waited := time.Since(start); waited != 0 {
					t.Errorf("a token with a cached key waited %s", waited)
				}
				expect(t, v, "unknown key", foreign.Sign(loginClaims()), problem.NotReady)
				if waited := time.Since(start); waited > maxFetchWait {
					t.Errorf("a token with an unknown key waited %s", waited)
				}
				expect(t, v, "wrong signature of a known key", testissuer.Ed25519("k").Sign(loginClaims()), problem.Unauthorized)
				if got, want := v.Status()[0], (IssuerStatus{Name: "login", Keys: 1, Failing: true}); got != want {
					t.Errorf("status = %+v, want %+v", got, want)
				}
			})
		})
	}
}

func TestKeySetFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old, next := testissuer.Ed25519("old"), testissuer.Ed25519("next")
		issuer := loginIssuer()
		issuer.JWKSURL, issuer.JWKSFile = "", "keys.json"
		p := &provider{document: "{"}
		v := newVerifier(t, p, appIssuer(secret))
		if err := v.SetIssuers([]config.Issuer{issuer}); !strings.Contains(fmt.Sprint(err), "issuer login: jwks: not a JSON Web Key Set") {
			t.Errorf("an invalid file: got %v", err)
		}
		expect(t, v, "after a failed reload", testissuer.Shared(secret).Sign(appClaims()), "")

		p.serve("\ufeff"+testissuer.KeySet(old), nil)
		assert.OK(t, v.SetIssuers([]config.Issuer{issuer}))
		text := old.Sign(loginClaims())
		p.serve("{", nil)
		time.Sleep(3 * fileInterval)
		expect(t, v, "while the file is invalid", text, "")
		p.publish(next)
		time.Sleep(3 * fileInterval)
		expect(t, v, "withdrawn key", text, problem.Unauthorized)
	})
}

// FuzzVerify checks that no token without a valid signature is accepted, and that no signed payload
// gets a grant outside the issuer's keyspaces.
func FuzzVerify(f *testing.F) {
	f.Add(`{"iss":"app","sub":"ann","exp":4000000000,"dynamo":[{"keyspace":"docs","prefix":"","role":"write"}]}`)
	f.Add(testissuer.Shared("other " + secret).Sign(appClaims()))
	v := newVerifier(f, &provider{}, appIssuer(secret))
	f.Fuzz(func(t *testing.T, text string) {
		if _, err := verify(v, text); err == nil {
			t.Errorf("accepted %q", text)
		}
		token, err := verify(v, testissuer.Shared(secret).SignPayload(text))
		if err != nil {
			return
		}
		for _, g := range token.Grants {
			if g.Keyspace != "docs" || g.Role.Includes(config.RoleAdmin) {
				t.Errorf("%s has the grant %+v", text, g)
			}
		}
	})
}

func FuzzParseKeySet(f *testing.F) {
	f.Add([]byte(testissuer.KeySet(testissuer.ECDSA("c"), testissuer.Ed25519("d"))))
	f.Add([]byte(`{"keys":[{"kty":"RSA","n":"AQAB","e":"AQAB"},null]}`))
	f.Fuzz(func(t *testing.T, document []byte) {
		keys, _, err := parseKeySet(document)
		if len(keys) > maxKeys || (err != nil && len(keys) > 0) {
			t.Errorf("got %d keys and the error %v", len(keys), err)
		}
	})
}

// BenchmarkVerify measures the first request of a token on a node, and the later ones.
func BenchmarkVerify(b *testing.B) {
	rsaKey, ecKey, edKey := testissuer.RSA("r", 2048), testissuer.ECDSA("c"), testissuer.Ed25519("d")
	p := &provider{}
	p.publish(rsaKey, ecKey, edKey)
	v := newVerifier(b, p, appIssuer(secret), loginIssuer())
	for _, test := range []struct{ name, text string }{
		{"HS256", testissuer.Shared(secret).Sign(appClaims())},
		{"RS256", rsaKey.Sign(loginClaims())},
		{"ES256", ecKey.Sign(loginClaims())},
		{"EdDSA", edKey.Sign(loginClaims())},
	} {
		b.Run(test.name+"/first", func(b *testing.B) {
			for b.Loop() {
				_, err := v.verify(test.text)
				assert.OK(b, err)
			}
		})
		b.Run(test.name+"/cached", func(b *testing.B) {
			for b.Loop() {
				_, err := verify(v, test.text)
				assert.OK(b, err)
			}
		})
	}
}
