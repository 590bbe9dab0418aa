package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"dynamo/node/config"
	"dynamo/node/replication/coordinator"
)

// readValues reads a key and returns its value, or its sorted siblings separated by spaces.
func readValues(h *Harness, id, ks, key string) string {
	h.Helper()
	a := h.Get(Call{Via: id, Keyspace: ks, Key: key})
	if a.Value != nil {
		return string(a.Value.Bytes)
	}
	var all []string
	for _, s := range a.Siblings {
		all = append(all, string(s.Bytes))
	}
	slices.Sort(all)
	return strings.Join(all, " ")
}

// A coordinator replicates a write before its own disk has synced it. If it loses power in between,
// the acknowledged write must be on W other disks, and the coordinator must not reuse its dot.
func TestPowerCutBetweenSendingAndSyncing(t *testing.T) {
	for _, survives := range []int{0, 50, 100} {
		t.Run(fmt.Sprintf("%d percent of the unsynced data survives", survives), func(t *testing.T) {
			simulate(t, newOptions(3, 40+uint64(survives), keyspace("notes", config.PolicySiblings)), func(t *testing.T, h *Harness) {
				all := coordinator.Options{W: coordinator.QuorumAll}
				tokens := map[string]string{}
				for i := range 8 {
					key := fmt.Sprint(i)
					tokens[key] = h.Put(Call{Via: "n1", Keyspace: "notes", Key: key, Value: "before", Options: all})
				}
				h.disks["n1"].hold()
				for key, token := range tokens {
					tokens[key] = h.Put(Call{Via: "n1", Keyspace: "notes", Key: key, Value: "sent", Token: token})
				}
				if _, err := h.TryPut(Call{Via: "n1", Keyspace: "notes", Key: "all", Value: "v", Options: coordinator.Options{W: coordinator.QuorumAll, PrimariesOnly: true}}); err == nil {
					t.Error("a write with W=all succeeded although one disk cannot sync")
				}
				if err := h.Cluster.Crash(h.Ctx, "n1", survives); err != nil {
					t.Log(err)
				}
				h.Start("n1")
				h.Cut([]string{"n1"}, []string{"n2", "n3"})
				for key := range tokens {
					h.Put(Call{Via: "n1", Keyspace: "notes", Key: key, Value: "alone", Options: coordinator.Options{W: 1}})
				}
				h.Heal()
				time.Sleep(time.Minute)
				for key, token := range tokens {
					for _, id := range []string{"n1", "n2", "n3"} {
						if got := readValues(h, id, "notes", key); got != "alone sent" {
							t.Errorf("%s: got %q for key %s, want the siblings alone and sent", id, got, key)
						}
					}
					h.Put(Call{Via: "n1", Keyspace: "notes", Key: key, Value: "after", Token: token, Options: all})
					if got := readValues(h, "n2", "notes", key); got != "after alone" {
						t.Errorf("after overwriting sent: got %q, want the siblings after and alone", got)
					}
				}
			})
		})
	}
}
