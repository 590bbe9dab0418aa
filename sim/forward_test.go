package sim

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/cluster"
	"dynamo/node/config"
	"dynamo/node/model/causal"
	"dynamo/node/model/kv"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
)

// The sender of a forwarded write has validated it, so a receiver that lacks the keyspace or its
// resolver is behind, for example after its disk was wiped.
func TestForwardedWriteToNodeWithStaleMetadata(t *testing.T) {
	unbound := keyspace("ks", config.PolicySiblings)
	unbound.Ancestors = true
	simulate(t, newOptions(3, 1, unbound), func(t *testing.T, h *Harness) {
		for _, name := range []string{"unknown", "ks"} {
			target := wire.Target{Keyspace: name, KeyspaceID: cluster.KeyspaceID(name, 1), Key: []byte("k")}
			_, err := h.Node("n1").Requests().HandleChange(h.Ctx, "n2", &wire.Change{
				Write:      kv.Write{Keyspace: target.Keyspace, Key: target.Key, Options: kv.Options{PrimariesOnly: true}, Operation: true},
				KeyspaceID: target.KeyspaceID,
			})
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

// A node that reaches all primaries must not keep forwarding to one that is cut off from the other two.
func TestForwardingAvoidsIsolatedPrimary(t *testing.T) {
	simulateFilled(t, newOptions(4, 1, builtinKeyspace("json-merge", true)), func(t *testing.T, h *Harness) {
		at, err := h.Node("n1").Requests().Locate("ks", []byte("k"))
		h.Must(err)
		primaries, via := at.PreferenceList[:3], at.PreferenceList[3]
		h.Put(Call{Via: via, Keyspace: "ks", Key: "k", Value: "{}"})
		h.Cut(primaries[:1], primaries[1:])
		time.Sleep(time.Second)

		put := causal.Value{Bytes: []byte(`{"a":1}`), ContentType: "application/json"}
		patch := causal.Value{Bytes: []byte(`{"b":2}`), ContentType: "application/merge-patch+json"}
		for _, req := range slices.Repeat([]coordinator.WriteRequest{
			{Value: put, IfMatch: "*"},
			{Value: patch, Operation: true, Options: coordinator.Options{PrimariesOnly: true}},
		}, 3) {
			req.Keyspace, req.Key = "ks", []byte("k")
			began := time.Now()
			resp, err := h.TryWrite(via, req)
			if took := time.Since(began); err != nil || resp.Inexact != "" || took > time.Second {
				t.Errorf("%s: got mark %q, %v after %v", req.Value.Bytes, resp.Inexact, err, took)
			}
		}
		h.Expect("ks", "k", `{"a":1,"b":2}`)
	})
}

// A primary without a quorum answers at once, so the node that has received the write must wait for the others.
func TestForwardedWriteOutlastsPause(t *testing.T) {
	simulateFilled(t, newOptions(4, 1, keyspace("notes", config.PolicySiblings)), func(t *testing.T, h *Harness) {
		at, err := h.Node("n1").Requests().Locate("notes", []byte("k"))
		h.Must(err)
		paused, via := at.PreferenceList[1:3], at.PreferenceList[3]
		h.Put(Call{Via: via, Keyspace: "notes", Key: "k", Value: "a"})
		for _, pause := range []time.Duration{400 * time.Millisecond, 900 * time.Millisecond, 1400 * time.Millisecond} {
			time.Sleep(time.Second) // a recent reply would keep the paused nodes from becoming suspect
			h.Pause(paused...)
			time.AfterFunc(pause, func() { h.Resume(paused...) })
			h.Write(via, coordinator.WriteRequest{Keyspace: "notes", Key: []byte("k"), Value: causal.Value{Bytes: []byte("b")}, IfMatch: "*"})
		}
		h.Expect("notes", "k", "b")
	})
}
