package sim

import (
	"fmt"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/internal/testenv"
	"dynamo/node/config"
	"dynamo/node/replication/coordinator"
)

// A node responds to gossip but not to requests. No write fails, latency returns to normal after
// about a second, and the node is used again within a second of its recovery.
func TestUnresponsiveNodeIsAvoided(t *testing.T) {
	for seed := range testenv.Size[uint64](1, 4) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			simulate(t, newOptions(5, seed, keyspace("notes", config.PolicyLWW)), func(t *testing.T, h *Harness) {
				silent := fmt.Sprint("n", 1+seed)
				var others []string
				for i := range 5 {
					if id := fmt.Sprint("n", 1+i); id != silent {
						others = append(others, id)
					}
				}
				round := func(i int) time.Duration {
					id, key := others[i%4], fmt.Sprint("k", i%40)
					start := time.Now()
					h.Put(Call{Via: id, Keyspace: "notes", Key: key, Value: "v"})
					h.Get(Call{Via: id, Keyspace: "notes", Key: key})
					return time.Since(start)
				}
				for _, id := range others {
					h.Network.Cut(silent, id)
				}
				cut := time.Now()
				for i := 0; time.Since(cut) < 4*time.Second; i++ {
					if took := round(i); took > 50*time.Millisecond && time.Since(cut) > 1500*time.Millisecond {
						t.Errorf("%v into the partition, a put and a get took %v, want at most 50ms", time.Since(cut), took)
					}
					time.Sleep(5 * time.Millisecond)
				}
				h.Network.Heal()
				time.Sleep(time.Second)
				for i := range 40 {
					if took := round(i); took > 50*time.Millisecond {
						t.Errorf("after healing, a put and a get took %v, want at most 50ms", took)
					}
				}
				if a := h.Get(Call{Via: others[0], Keyspace: "notes", Key: "k1", Options: coordinator.Options{R: coordinator.QuorumAll, PrimariesOnly: true}}); !a.Found() {
					t.Error("a read from all primaries found no value after healing")
				}
			})
		})
	}
}

// A node stops responding right after a reply. The next write must not wait for it until the
// deadline, even though no earlier request has detected the failure.
func TestFirstWriteAfterNodeStopsResponding(t *testing.T) {
	simulate(t, newOptions(5, 9, keyspace("notes", config.PolicyLWW)), func(t *testing.T, h *Harness) {
		l, err := h.Node("n1").Requests().Locate("notes", []byte("k"))
		assert.OK(t, err)
		// With one primary down and one paused, reaching W requires a fallback.
		at := l.PreferenceList
		h.Stop(at[1])
		for range 2 {
			h.Put(Call{Via: at[0], Keyspace: "notes", Key: "k", Value: "v", Options: writeAll()})
		}
		h.Pause(at[2])
		start := time.Now()
		h.Put(Call{Via: at[0], Keyspace: "notes", Key: "k", Value: "w"})
		if took := time.Since(start); took > time.Second {
			t.Errorf("the write took %v, want at most 1s", took)
		}
		h.Resume(at[2])
	})
}
