package sim

import (
	"fmt"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/config"
	"dynamo/node/model/causal"
	"dynamo/node/model/ring"
	"dynamo/node/replication/coordinator"
	"dynamo/node/storage/store"
)

// longestContext returns the longest causal context in the first keyspace of a node's store.
func longestContext(h *Harness, id string) (longest causal.Context) {
	for p := range 16 {
		_ = h.Node(id).Disk().Scan(ring.Partition(p), h.Node(id).Disk().Trees()[0].Keyspace, nil, nil, func(_ []byte, r store.Record) bool {
			if len(r.Object.Context) > len(longest) {
				longest = r.Object.Context
			}
			return true
		})
	}
	return longest
}

// A primary crashes repeatedly while a key is written through it and through a non-primary. The
// key's context must not gain an actor with every crash.
func TestCrashLoop(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: takes a second or more")
	}
	simulate(t, newOptions(5, 21, keyspace("notes", config.PolicySiblings)), func(t *testing.T, h *Harness) {
		l, err := h.Node("n1").Requests().Locate("notes", []byte("k"))
		assert.OK(t, err)
		crashing, other := l.PreferenceList[0], l.PreferenceList[4]
		value := ""
		for i := range 30 {
			via := []string{crashing, other}[i%2]
			value = fmt.Sprint("v", i)
			read := h.Get(Call{Via: via, Keyspace: "notes", Key: "k"})
			h.Put(Call{Via: via, Keyspace: "notes", Key: "k", Value: value, Token: read.Token})
			h.Put(Call{Via: crashing, Keyspace: "notes", Key: "k", Value: "blind"})
			last := h.Get(Call{Via: via, Keyspace: "notes", Key: "k"})
			h.Put(Call{Via: crashing, Keyspace: "notes", Key: "k", Value: value, Token: last.Token})
			h.Crash(crashing, 50)
			h.Start(crashing)
		}
		if n := len(longestContext(h, crashing)); n > 5 {
			t.Errorf("after 30 crashes: got %d actors in the context, want at most 5", n)
		}
		// The node still accepts writes when it is isolated. It first gets the write that the last crash may have lost.
		h.Converge()
		h.Cut([]string{crashing}, otherNodes(h, crashing))
		time.Sleep(5 * time.Second)
		h.Put(Call{Via: crashing, Keyspace: "notes", Key: "k", Value: "alone", Token: h.Get(Call{Via: crashing, Keyspace: "notes", Key: "k", Options: coordinator.Options{R: 1}}).Token, Options: coordinator.Options{W: 1}})
		h.Heal()
		time.Sleep(10 * time.Second)
		if a := h.Get(Call{Via: other, Keyspace: "notes", Key: "k"}); a.Value == nil || string(a.Value.Bytes) != "alone" {
			t.Errorf("got %+v, want the isolated node's write", a)
		}
	})
}

// A batch leaves a key to Write once its context has too many actors of the crashing node, and still
// stores the other keys itself.
func TestBatchInCrashLoop(t *testing.T) {
	simulateFilled(t, newOptions(3, 21, keyspace("notes", config.PolicyLWW)), func(t *testing.T, h *Harness) {
		for crashes := range 4 {
			// Each batch has one key more, so key i has an actor for each of the last crashes-i incarnations.
			writes, _ := batchOf(crashes+1, false)
			for i, r := range h.Node("n1").Requests().WriteMany(h.Ctx, writes, coordinator.BatchOptions{}) {
				if wantAlone := crashes-i >= 3; r.Err != nil || r.Alone != wantAlone {
					t.Fatalf("key %d after %d crashes: got %+v, want Alone to be %t", i, crashes, r, wantAlone)
				}
			}
			time.Sleep(time.Second) // for the sync on n1
			h.Crash("n1", 100)
			h.Start("n1")
			time.Sleep(10 * time.Second)
		}
	})
}

func otherNodes(h *Harness, id string) (out []string) {
	for _, n := range h.opts.Config.Nodes {
		if n.ID != id {
			out = append(out, n.ID)
		}
	}
	return out
}

// Repeated crashes of all nodes do grow a key's context. Once the nodes stay up, the actors of old
// incarnations are pruned, even though the key is written every second.
func TestBusyKeyPrunesOldIncarnations(t *testing.T) {
	o := newOptions(3, 22, keyspace("notes", config.PolicySiblings))
	fastGC(&o.Config.Limits)
	simulate(t, o, func(t *testing.T, h *Harness) {
		token := ""
		for i := range 12 {
			for _, id := range []string{"n1", "n2", "n3"} {
				token = h.Put(Call{Via: id, Keyspace: "notes", Key: "k", Value: fmt.Sprint(id, i), Token: token, Options: writeAll()})
			}
			for _, id := range []string{"n1", "n2", "n3"} {
				h.Crash(id, 100)
			}
			h.StartAll()
		}
		before := len(longestContext(h, "n1"))
		if before < 12 {
			t.Fatalf("setup: got %d actors in the context, want at least 12", before)
		}
		within(t, 10*time.Minute, "the context has not been pruned", func() bool {
			token = h.Put(Call{Via: "n2", Keyspace: "notes", Key: "k", Value: time.Now().String(), Token: h.Get(Call{Via: "n3", Keyspace: "notes", Key: "k"}).Token})
			return len(longestContext(h, "n1")) <= 8 && len(longestContext(h, "n2")) <= 8 && len(longestContext(h, "n3")) <= 8
		})
	})
}

// A key whose context has more actors than fit in a header can still be read and updated.
func TestContextWithManyIncarnations(t *testing.T) {
	if raceEnabled || testing.Short() {
		t.Skip("too slow for short mode and the race detector")
	}
	simulate(t, newOptions(3, 23, keyspace("notes", config.PolicySiblings)), func(t *testing.T, h *Harness) {
		ids := []string{"n1", "n2", "n3"}
		token := ""
		for i := range 170 {
			token = h.Put(Call{Via: ids[i%3], Keyspace: "notes", Key: "k", Value: fmt.Sprint(i), Token: token, Options: writeAll()})
			for _, id := range ids {
				h.Crash(id, 100)
			}
			h.StartAll()
		}
		if n := len(longestContext(h, "n1")); n < 150 {
			t.Fatalf("setup: got %d actors in the context, want at least 150", n)
		}
		for i := range 9 {
			a := h.Get(Call{Via: ids[i%3], Keyspace: "notes", Key: "k"})
			if a.Value == nil || len(a.Token) > 4200 {
				t.Fatalf("got %d siblings and a %d-byte context, want one value and at most 4200 bytes", len(a.Siblings), len(a.Token))
			}
			h.Put(Call{Via: ids[(i+1)%3], Keyspace: "notes", Key: "k", Value: fmt.Sprint(i), Token: a.Token})
		}
	})
}
