package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/config"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
)

const (
	apples = `{"items":{"apple":2}}`
	pears  = `{"items":{"pear":1}}`
	both   = `{"items":{"apple":2,"pear":1}}`
)

// Both sides of a partition write the same cart. After the partition heals, every node returns the
// merged cart, and the next write replaces it.
func TestMergeAfterPartition(t *testing.T) {
	simulate(t, newOptions(3, 1, keyspace("carts", config.PolicyResolver)), func(t *testing.T, h *Harness) {
		one := coordinator.Options{R: 1, W: 1}
		h.Cut([]string{"n1"}, []string{"n2", "n3"})
		h.Put(Call{Via: "n1", Keyspace: "carts", Key: "alice", Value: apples, Options: one})
		h.Put(Call{Via: "n2", Keyspace: "carts", Key: "alice", Value: pears})
		if a := h.Get(Call{Via: "n1", Keyspace: "carts", Key: "alice", Options: one}); string(a.Value.Bytes) != apples {
			t.Fatalf("n1 during the partition: got %q, want %q", a.Value.Bytes, apples)
		}
		if a := h.Get(Call{Via: "n3", Keyspace: "carts", Key: "alice"}); string(a.Value.Bytes) != pears {
			t.Fatalf("n3 during the partition: got %q, want %q", a.Value.Bytes, pears)
		}
		if _, err := h.TryPut(Call{Via: "n1", Keyspace: "carts", Key: "alice", Value: apples}); !isCode(err, problem.QuorumUnmet) {
			t.Fatalf("W=2 on the minority side: got %v, want quorum_unmet", err)
		}
		h.Heal()
		time.Sleep(5 * time.Second)
		token := ""
		for i, id := range []string{"n1", "n2", "n3"} {
			o := coordinator.Options{}
			if i == 0 {
				o.R = coordinator.QuorumAll
			}
			a := h.Get(Call{Via: id, Keyspace: "carts", Key: "alice", Options: o})
			if a.Value == nil || string(a.Value.Bytes) != both || a.Merged == "" || a.Count < 2 {
				t.Fatalf("%s: got %+v, want the merged cart", id, a)
			}
			token = a.Token
			time.Sleep(time.Second)
		}
		h.Put(Call{Via: "n3", Keyspace: "carts", Key: "alice", Value: apples, Token: token})
		for _, id := range []string{"n1", "n2", "n3"} {
			if a := h.Get(Call{Via: id, Keyspace: "carts", Key: "alice"}); a.Count != 1 || string(a.Value.Bytes) != apples {
				t.Fatalf("%s: got %+v, want only the write that replaced both siblings", id, a)
			}
		}
	})
}

// All nodes lose power at the same time.
func TestAcknowledgedWritesSurviveClusterCrash(t *testing.T) {
	for _, percent := range []int{0, 50, 100} {
		t.Run(fmt.Sprintf("%d%% of unsynced data survives", percent), func(t *testing.T) {
			simulate(t, newOptions(3, uint64(percent)+2, keyspace("notes", config.PolicySiblings)), func(t *testing.T, h *Harness) {
				ids := []string{"n1", "n2", "n3"}
				for i := range 30 {
					h.Put(Call{Via: ids[i%3], Keyspace: "notes", Key: fmt.Sprint("k", i), Value: fmt.Sprint("v", i)})
				}
				for _, id := range ids {
					if err := h.Cluster.Crash(h.Ctx, id, percent); err != nil {
						t.Log("close after power loss:", err)
					}
				}
				h.StartAll()
				for i := range 30 {
					a := h.Get(Call{Via: ids[(i+1)%3], Keyspace: "notes", Key: fmt.Sprint("k", i)})
					if a.Value == nil || string(a.Value.Bytes) != fmt.Sprint("v", i) {
						t.Fatalf("k%d: got %+v, want v%d", i, a, i)
					}
				}
			})
		})
	}
}

// Two blind writes through one node get two dots of the same actor. The second writer has not seen
// the first value, so its next write must not replace that value.
func TestWriteTokenDoesNotClaimUnseenSiblings(t *testing.T) {
	simulate(t, newOptions(3, 7, keyspace("notes", config.PolicySiblings)), func(t *testing.T, h *Harness) {
		h.Put(Call{Via: "n1", Keyspace: "notes", Key: "k", Value: "first"})
		token := h.Put(Call{Via: "n1", Keyspace: "notes", Key: "k", Value: "second"})
		h.Put(Call{Via: "n2", Keyspace: "notes", Key: "k", Value: "second, edited", Token: token})
		a := h.Get(Call{Via: "n3", Keyspace: "notes", Key: "k"})
		var got []string
		for _, s := range a.Siblings {
			got = append(got, string(s.Bytes))
		}
		slices.Sort(got)
		if fmt.Sprint(got) != "[first second, edited]" {
			t.Fatalf("got siblings %q, want the first value and the edited second one", got)
		}
	})
}

// A delete removes only the versions that its context covers.
func TestDeleteLeavesConcurrentWrite(t *testing.T) {
	simulate(t, newOptions(3, 8, keyspace("notes", config.PolicySiblings)), func(t *testing.T, h *Harness) {
		token := h.Put(Call{Via: "n1", Keyspace: "notes", Key: "k", Value: "old"})
		h.Put(Call{Via: "n2", Keyspace: "notes", Key: "k", Value: "new"})
		h.Put(Call{Via: "n3", Keyspace: "notes", Key: "k", Value: "", Token: token})
		if a := h.Get(Call{Via: "n1", Keyspace: "notes", Key: "k"}); a.Value == nil || string(a.Value.Bytes) != "new" {
			t.Fatalf("got %+v, want the concurrent write", a)
		}
		h.Put(Call{Via: "n1", Keyspace: "notes", Key: "k", Value: ""})
		if a := h.Get(Call{Via: "n2", Keyspace: "notes", Key: "k"}); a.Found() || a.Token == "" {
			t.Fatalf("after a delete without a context: got %+v, want no value and a context", a)
		}
	})
}

// With all primaries of a key down, fallbacks serve writes and reads. They hand the value off when
// the primaries return.
func TestFallbacksAcceptWrites(t *testing.T) {
	simulate(t, newOptions(6, 9, keyspace("notes", config.PolicySiblings)), func(t *testing.T, h *Harness) {
		loc, err := h.Node("n1").Requests().Locate("notes", []byte("k"))
		assert.OK(t, err)
		primaries, fallbacks := loc.PreferenceList[:3], loc.PreferenceList[3:]
		for _, id := range primaries {
			h.Stop(id)
		}
		h.Put(Call{Via: fallbacks[0], Keyspace: "notes", Key: "k", Value: "v"})
		if a := h.Get(Call{Via: fallbacks[1], Keyspace: "notes", Key: "k"}); a.Value == nil || string(a.Value.Bytes) != "v" {
			t.Fatalf("read through fallbacks: got %+v, want v", a)
		}
		if _, err := h.TryPut(Call{Via: fallbacks[0], Keyspace: "notes", Key: "k", Value: "w", Options: coordinator.Options{PrimariesOnly: true}}); !isCode(err, problem.QuorumUnmet) {
			t.Fatalf("sloppy=false with no primary: got %v, want quorum_unmet", err)
		}
		h.StartAll()
		time.Sleep(20 * time.Second)
		for _, id := range fallbacks {
			h.Stop(id)
		}
		if a := h.Get(Call{Via: primaries[2], Keyspace: "notes", Key: "k", Options: coordinator.Options{R: 2}}); !a.Found() {
			t.Fatalf("after hinted handoff: got %+v, want a value", a)
		}
	})
}
