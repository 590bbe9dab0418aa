package sim

import (
	"net/http"
	"strings"
	"testing"

	"dynamo/internal/assert"
	"dynamo/node/cluster"
	"dynamo/node/config"
	"dynamo/node/problem"
	"dynamo/node/wire"
)

// The sender of a forwarded write has validated it, so a receiver that lacks the keyspace or its
// resolver is behind, for example after its disk was wiped.
func TestForwardedWriteToNodeWithStaleMetadata(t *testing.T) {
	unbound := keyspace("ks", config.PolicySiblings)
	unbound.Ancestors = true
	simulate(t, newOptions(3, 1, unbound), func(t *testing.T, h *Harness) {
		for _, name := range []string{"unknown", "ks"} {
			target := wire.Target{Keyspace: name, KeyspaceID: cluster.KeyspaceID(name, 1), Key: []byte("k")}
			_, err := h.Node("n1").Requests().HandleChange(h.Ctx, "n2", &wire.Change{Write: wire.Write{Target: target}, Operation: true})
			if !isCode(err, problem.NotReady) {
				t.Errorf("keyspace %s: got %v, want not_ready", name, err)
			}
		}
	})
}

func TestForwardedWriteNamesItsCoordinator(t *testing.T) {
	simulateFilled(t, newOptions(3, 1, builtinKeyspace("json-merge", true)), func(t *testing.T, h *Harness) {
		coordinatorVia := func(id, method, query string) string {
			req, err := http.NewRequestWithContext(h.Ctx, method, "http://"+id+"/v1/kv/ks/k"+query, strings.NewReader(`{"a":1}`))
			assert.OK(t, err)
			req.Header.Set("Content-Type", "application/merge-patch+json")
			if method == http.MethodPut {
				req.Header.Set("Content-Type", "application/json")
				req.Header.Set("If-Match", "*") // a condition needs the queue
			}
			resp, err := h.RoundTrip(req)
			assert.OK(t, err)
			if resp.StatusCode/100 != 2 {
				t.Fatalf("%s via %s: %s", method, id, resp.Status)
			}
			return resp.Header.Get("X-Dynamo-Coordinator")
		}
		for _, request := range [][2]string{{http.MethodPatch, ""}, {http.MethodPatch, "?return=value"}, {http.MethodPut, ""}} {
			named := map[string][]string{}
			for _, id := range h.IDs {
				coordinator := coordinatorVia(id, request[0], request[1])
				named[coordinator] = append(named[coordinator], id)
			}
			// The node with the queue names none, and the two others name that node.
			if len(named[""]) != 1 || len(named[named[""][0]]) != 2 {
				t.Errorf("%s: nodes by the coordinator that they name: %q", request, named)
			}
		}
		for _, id := range h.IDs {
			if got := coordinatorVia(id, http.MethodPut, "?w=local"); got != "" {
				t.Errorf("a write with a local quorum via %s names the coordinator %s", id, got)
			}
		}
	})
}
