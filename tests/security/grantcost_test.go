package security

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"dynamo/internal/assert"
	"dynamo/tests/testissuer"
)

// BenchmarkGrantCost compares the CPU time that three nodes spend on requests with a static token and
// with a provider's RS256 tokens. Each iteration measures both twice, in mirrored order, so that drift
// affects them equally. Use -benchtime 10x or more, because the nodes count CPU time in steps of 10 ms.
func BenchmarkGrantCost(b *testing.B) {
	key := testissuer.RSA("k", 2048)
	keySet := filepath.Join(b.TempDir(), "keys.json")
	assert.OK(b, os.WriteFile(keySet, []byte(testissuer.KeySet(key)), 0o600))
	c := startWithGrants(b, 3, `  - name: login
    jwks: `+keySet+`
    audience: shop
    grants: [{keyspace: docs, prefix: "{sub}/", role: write}, {keyspace: default, prefix: "{sub}/", role: write}]
`)
	users := make([]*user, 16)
	for i := range users {
		claims := testissuer.Claims("login", fmt.Sprint("user", i), time.Now().Add(time.Hour))
		claims["aud"] = "shop"
		claims["scope"] = strings.Repeat("x", 250) // for a token of about 800 bytes
		users[i] = &user{url: c.Nodes[i%len(c.Nodes)].URL(), name: fmt.Sprint("user", i), token: key.Sign(claims)}
	}
	cpuSeconds := func() (sum float64) {
		for _, id := range c.IDs() {
			sum += c.Metric(id, "process_cpu_seconds_total")
		}
		return sum
	}

	value := `{"count":1,"text":"` + strings.Repeat("x", 1000) + `"}`
	for _, load := range []load{
		{"put", "PUT", "default", value},
		{"get", "GET", "default", ""},
		{"put-with-rules", "PUT", "docs", value},
		{"operation", "POST", "docs", addOne},
	} {
		b.Run(load.name, func(b *testing.B) {
			assert.OK(b, load.run(users, true))
			seconds := map[bool]float64{}
			for b.Loop() {
				for _, signed := range []bool{false, true, true, false} {
					before := cpuSeconds()
					assert.OK(b, load.run(users, signed))
					seconds[signed] += cpuSeconds() - before
				}
			}
			requests := float64(2 * b.N * len(users) * requestsPerUser)
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(1e6*seconds[false]/requests, "static-cpu-µs/req")
			b.ReportMetric(1e6*seconds[true]/requests, "grant-cpu-µs/req")
			b.ReportMetric(100*(seconds[true]/seconds[false]-1), "%-more")
		})
	}
}

const requestsPerUser = 50

// user sends requests for one key, over one connection.
type user struct {
	url, name, token string
	transport        http.Transport
}

// load is a kind of request.
type load struct{ name, method, keyspace, body string }

// run sends requestsPerUser requests for each user, with the user's token or the static one.
func (l load) run(users []*user, signed bool) error {
	var group errgroup.Group
	for _, u := range users {
		token := adminToken
		if signed {
			token = u.token
		}
		group.Go(func() error {
			context, err := u.send(load{method: "GET", keyspace: l.keyspace}, token, "")
			for i := 0; i < requestsPerUser-1 && err == nil; i++ {
				context, err = u.send(l, token, context)
			}
			return err
		})
	}
	return group.Wait()
}

// send sends a request and returns the context of the response. A PUT has the given context.
func (u *user) send(l load, token, context string) (string, error) {
	request, err := http.NewRequest(l.method, u.url+"/v1/kv/"+l.keyspace+"/"+u.name+"/key", strings.NewReader(l.body))
	if err != nil {
		return "", err
	}
	request.Header.Set("Authorization", "Bearer "+token)
	if l.method == "PUT" && context != "" {
		request.Header.Set("X-Dynamo-Context", context)
	}
	resp, err := u.transport.RoundTrip(request)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if resp.StatusCode >= 300 && resp.StatusCode != http.StatusNotFound {
		return "", fmt.Errorf("%s: status %d: %s", l.method, resp.StatusCode, body)
	}
	return resp.Header.Get("X-Dynamo-Context"), err
}
