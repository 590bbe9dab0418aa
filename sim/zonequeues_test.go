package sim

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/internal/testenv"
	"dynamo/node/schema"
	"dynamo/sim/zoned"
)

// addCounters creates a keyspace on six nodes with merge rules, and gives its key k a value.
func addCounters(h *Harness, options string) {
	expectQuorum(h, "n1 PUT keyspaces/six "+options, "201")
	h.MustDo(h.Node("n1").Resolvers().Upload(h.Ctx, "six", rulesUpload("count: sum", schema.CheckStrict)))
	time.Sleep(5 * time.Second)
	expectQuorum(h, `n1 PUT kv/six/k?w=all {"count":0}`, "204")
}

func TestOperationsFollowLocalQuorum(t *testing.T) {
	const add = `{"add":{"count":1}}`
	const addLine = `{"op":"update","key":"k","value_base64":"eyJhZGQiOnsiY291bnQiOjF9fQ=="}` + "\n"
	for name, options := range map[string]string{"r and w": `{"n":6,"r":"local","w":"local"}`, "only w": `{"n":6,"r":4,"w":"local"}`} {
		t.Run(name, func(t *testing.T) {
			// In each zone, one of the four nodes is no primary of the key.
			simulateFilled(t, inZones("aaaabbbb"), func(t *testing.T, h *Harness) {
				addCounters(h, options)
				addEverywhere := func() {
					for _, id := range h.IDs {
						expectQuorum(h, id+" POST kv/six/k "+add, "204 local")
						if body := expectQuorum(h, id+" POST kv/six "+addLine+addLine, "200 local"); strings.Count(body, `"status":204}`)+strings.Count(body, `"status":204,`) != 2 {
							t.Errorf("a batch via %s: %s", id, body)
						}
					}
				}
				addEverywhere()
				h.Cut(h.IDs[:4], h.IDs[4:])
				addEverywhere() // before the nodes have noticed the partition
				time.Sleep(10 * time.Second)
				addEverywhere()
				h.Expect("six", "k", `{"count":72}`)
			})
		})
	}
}

// These writes must meet those of the other zone in one queue.
func TestOperationsThatNeedAllZones(t *testing.T) {
	simulateFilled(t, inZones("aaabbb"), func(t *testing.T, h *Harness) {
		addCounters(h, `{"n":6,"r":"local","w":"local"}`)
		h.Cut(h.IDs[:3], h.IDs[3:])
		time.Sleep(10 * time.Second)
		for _, id := range []string{"n1", "n4"} {
			u, add := userAt(t, h, id), []byte(`{"add":{"count":1}}`)
			_, guarded := u.Apply(t.Context(), "six", "k", add, client.CallOptions{W: "quorum"})
			_, conditional := u.Apply(t.Context(), "six", "k", add, client.CallOptions{IfMatch: "*"})
			_, document := u.ApplyChange(t.Context(), "six", "k", []byte(`{"count":0}`), []byte(`{"count":1}`), client.CallOptions{})
			for name, err := range map[string]error{"w=quorum": guarded, "condition": conditional, "change document": document} {
				if e, ok := err.(*client.Error); !ok || e.Status != http.StatusServiceUnavailable {
					t.Errorf("%s via %s: got %v, want 503", name, id, err)
				}
			}
		}
	})
}

// Until forks run their operations again, the zones share one queue.
func TestOperationsAreNotLocalBeforeFormat9(t *testing.T) {
	o := inZones("aaabbb")
	o.MaxFormat = schema.Format8
	simulateFilled(t, o, func(t *testing.T, h *Harness) {
		addCounters(h, `{"n":6,"r":"local","w":"local"}`)
		expectQuorum(h, `n4 POST kv/six/k {"add":{"count":1}}`, "204")
	})
}

func TestBusyKeyInThreeZones(t *testing.T) {
	period := time.Duration(testenv.Size(1, 8)) * time.Second
	simulateFilled(t, inZones("aabbcc"), func(t *testing.T, h *Harness) {
		w := &zoned.Workload{Now: time.Now}
		for _, id := range []string{"n1", "n3", "n5"} {
			w.Zones = append(w.Zones, userAt(t, h, id).Client)
		}
		assert.OK(t, w.Setup(t.Context(), 6))
		time.Sleep(5 * time.Second)
		resolverCalls := func() (calls uint64) {
			for _, id := range h.IDs {
				status, err := h.Node(id).Resolvers().Status(zoned.Keyspace)
				assert.OK(t, err)
				calls += status.Purposes["merge"].Calls + status.Purposes["update"].Calls
			}
			return calls
		}
		var costs []float64
		for range 4 {
			calls, writes := resolverCalls(), w.Writes()
			took, err := w.Run(t.Context(), period, "local")
			assert.OK(t, err)
			if slowest := took[len(took)-1]; slowest >= zoneRTT/2 {
				t.Errorf("an operation took %v, so it has waited for another zone", slowest)
			}
			costs = append(costs, float64(resolverCalls()-calls)/float64(w.Writes()-writes))
		}
		assert.OK(t, w.Check(t.Context()))
		t.Logf("resolver calls for each write: %.1f", costs)
		if costs[3] > 1.5*costs[1] {
			t.Errorf("the resolver calls for each write grow: %.1f", costs)
		}
	})
}
