package upgrade_test

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

// Operations on repeated keys count once, if a node is killed in the middle of their batch and another one gets its
// repetition. The nodes are upgraded meanwhile.
func TestBatchOfOperationsAcrossReleases(t *testing.T) {
	const keys, linesPerKey = 20, 15
	current := builder.Binary(t)
	c := &cluster{t: t, Cluster: testcluster.New(t, testcluster.Config{
		Binary: previousBinary(t), Nodes: testcluster.Nodes(t, 3),
		YAML: "keyspaces:\n  - {name: carts, conflict: resolver, resolver: 'builtin:cart', ancestors: true}\n",
	})}
	c.Start()
	c.WaitReady()
	var body strings.Builder
	operation := base64.StdEncoding.EncodeToString([]byte(`{"add":{"tea":1}}`))
	for i := range keys * linesPerKey {
		fmt.Fprintf(&body, `{"op":"update","key":"k%d","value_base64":%q,"content_type":"application/json"}`+"\n", i%keys, operation)
	}

	rounds := []struct{ via, killed, repeatVia string }{
		{"n1", "n1", "n2"}, {"n1", "n2", "n3"}, {"n3", "n1", "n2"}, {"n2", "n3", "n1"}, {"n1", "n1", "n2"}, {"n2", "n3", "n1"},
	}
	for n, round := range rounds {
		name := fmt.Sprint("batch", n)
		req, err := http.NewRequestWithContext(t.Context(), "POST", c.Node(round.via).URL()+"/v1/kv/carts", strings.NewReader(body.String()))
		assert.OK(t, err)
		req.Header.Set("Idempotency-Key", name)
		before := c.send(round.repeatVia, "GET", "/v1/kv/carts/k0", "").Body
		var first sync.WaitGroup
		var hasEnded atomic.Bool
		first.Go(func() {
			defer hasEnded.Store(true)
			if resp, err := http.DefaultClient.Do(req); err == nil { // any part of it may fail
				resp.Body.Close()
			}
		})
		// Without a pause between the reads, the node is killed soon after the batch's first write.
		for !hasEnded.Load() {
			if !bytes.Equal(c.send(round.repeatVia, "GET", "/v1/kv/carts/k0", "").Body, before) {
				break
			}
		}
		killed := c.Node(round.killed)
		killed.Kill()
		first.Wait()
		killed.Binary = current
		assert.OK(t, killed.Start())
		testcluster.Eventually(t, "the repetition of "+name, func() error {
			response := c.send(round.repeatVia, "POST", "/v1/kv/carts?require_receipts=true", body.String(), "Idempotency-Key", name).Body
			if bytes.Count(response, []byte(`"status":204`)) != keys*linesPerKey {
				return fmt.Errorf("want status 204 in all lines of\n%s", response)
			}
			return nil
		})
		c.WaitReady()
	}

	want := fmt.Sprintf(`"tea":%d}`, len(rounds)*linesPerKey)
	for i := range keys {
		testcluster.Eventually(t, "a read of all replicas", func() error {
			r := c.send("n1", "GET", fmt.Sprintf("/v1/kv/carts/k%d?r=all", i), "")
			if r.Status == http.StatusServiceUnavailable {
				return fmt.Errorf("%s", r.Body)
			}
			if !strings.Contains(string(r.Body), want) {
				t.Errorf("k%d: got %s, want %s", i, r.Body, want)
			}
			return nil
		})
	}
}
