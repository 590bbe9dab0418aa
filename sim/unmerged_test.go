package sim

import (
	"fmt"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/config"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
	"dynamo/node/services/listing"
)

func TestKnownConflictsRunNoResolver(t *testing.T) {
	for _, hasAncestors := range []bool{false, true} {
		t.Run(fmt.Sprint("ancestors=", hasAncestors), func(t *testing.T) {
			o := newOptions(5, 51, keyspace("ks", config.PolicySiblings))
			o.LawRounds = 16
			simulate(t, o, func(t *testing.T, h *Harness) { testKnownConflicts(t, h, hasAncestors) })
		})
	}
}

func testKnownConflicts(t *testing.T, h *Harness, hasAncestors bool) {
	nodes := []string{"n1", "n2", "n3", "n4", "n5"}
	upload := func(rules string) {
		h.MustDo(h.Node("n1").Resolvers().Upload(h.Ctx, "ks", rulesUpload(rules, schema.CheckStrict)))
		h.Wait(5 * time.Second)
	}
	_, _, err := h.Node("n1").Keyspaces().PutKeyspace(h.Ctx, "ks", schema.KeyspaceChange{Ancestors: &hasAncestors})
	assert.OK(t, err)
	upload("count: max")
	for key, value := range map[string]string{"good": `{"count":2}`, "bad1": "no JSON", "bad2": "no JSON", "bad3": "no JSON"} {
		creations := []coordinator.WriteRequest{strictPut(key, `{"count":1}`), strictPut(key, value)}
		for i := range creations {
			creations[i].Token = h.Get(Call{Via: "n1", Keyspace: "ks", Key: key}).Token
		}
		for _, req := range creations {
			h.Write("n1", req)
		}
	}
	merges := func() (total uint64) {
		for _, n := range h.Node("n1").Cluster().Health(h.Ctx).Nodes {
			total += n.Merges.Calls
		}
		return total
	}
	// expect pages through the list via each node.
	expect := func(step, want string) {
		t.Helper()
		before := merges()
		for _, via := range nodes {
			var got []string
			req := listing.ConflictRequest{Keyspace: "ks", Known: true, Limit: 1}
			for isFirst := true; isFirst || req.After != nil; isFirst = false {
				page, err := h.Node(via).Requests().Conflicts(h.Ctx, req)
				assert.OK(t, err)
				for _, e := range page.Entries {
					got = append(got, fmt.Sprintf("%s:%d:%s", e.Key, e.Count, e.Why))
				}
				req.After = page.Next
			}
			if fmt.Sprint(got) != want {
				t.Errorf("%s, via %s: got %v, want %s", step, via, got, want)
			}
		}
		if calls := merges() - before; calls > 0 {
			t.Errorf("%s: the list has called the resolver %d times", step, calls)
		}
	}
	read := func(via, key string) coordinator.Response { return h.Get(Call{Via: via, Keyspace: "ks", Key: key}) }

	expect("before any read", "[]")
	for _, via := range nodes {
		read(via, "good")
		read(via, "bad1")
	}
	read("n5", "bad2")
	expect("after reads", "[bad1:2:guest_error bad2:2:guest_error]")

	resolution := strictPut("bad1", `{"count":3}`)
	resolution.Token = read("n2", "bad1").Token
	h.Write("n2", resolution)
	expect("after a resolution", "[bad2:2:guest_error]")

	if hasAncestors {
		h.Wait(21 * time.Minute)
		expect("after the background pass", "[bad2:2:guest_error bad3:2:guest_error]")
	}
	upload("count: min")
	expect("with another resolver", "[]")
}
