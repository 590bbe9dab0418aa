package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/config"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
)

// waitConverged waits up to a minute of virtual time until the primaries of every partition are
// equal. It triggers no read repair. It returns the highest key count of any node.
func waitConverged(h *Harness) (copies uint64) {
	h.Helper()
	type tree struct {
		partition uint32
		keyspace  string
	}
	mismatch := ""
	for range 120 {
		mismatch, copies = "", 0
		first := make(map[tree]string)
		for _, n := range h.opts.Config.Nodes {
			mine := uint64(0)
			for _, p := range h.Node(n.ID).Partitions() {
				id, sum := tree{p.Partition, p.Keyspace}, fmt.Sprint(p.Sum, p.Count)
				if was, ok := first[id]; (ok && was != sum) || !p.Sound {
					mismatch = fmt.Sprintf("%v: %s holds %s, another %s, sound %t", id, n.ID, sum, was, p.Sound)
				}
				first[id] = sum
				mine += p.Count
			}
			copies = max(copies, mine)
		}
		if mismatch == "" {
			return copies
		}
		time.Sleep(500 * time.Millisecond)
	}
	h.Fatalf("replicas did not converge: %s", mismatch)
	return 0
}

func TestReplicasConvergeWithoutReads(t *testing.T) {
	simulate(t, newOptions(3, 11, keyspace("notes", config.PolicySiblings)), func(t *testing.T, h *Harness) {
		one := coordinator.Options{R: 1, W: 1}
		h.Cut([]string{"n1"}, []string{"n2", "n3"})
		for i := range 40 {
			h.Put(Call{Via: "n1", Keyspace: "notes", Key: fmt.Sprint("a", i), Value: "left", Options: one})
			h.Put(Call{Via: "n2", Keyspace: "notes", Key: fmt.Sprint("a", i/2), Value: fmt.Sprint("right", i), Options: one})
			h.Put(Call{Via: "n3", Keyspace: "default", Key: fmt.Sprint("d", i%7), Value: fmt.Sprint(i), Options: one})
			h.Put(Call{Via: "n1", Keyspace: "default", Key: fmt.Sprint("d", i%7), Value: fmt.Sprint(i), Options: one})
		}
		h.Heal()
		if n := waitConverged(h); n != 47 {
			t.Fatalf("got %d keys, want 47", n)
		}
		for _, id := range []string{"n1", "n2", "n3"} {
			if a := h.Get(Call{Via: id, Keyspace: "notes", Key: "a3", Options: one}); len(a.Siblings) != 3 {
				t.Fatalf("%s: got %+v, want 3 siblings", id, a)
			}
		}
	})
}

func TestWipedNodeIsRefilled(t *testing.T) {
	simulate(t, newOptions(5, 12, keyspace("notes", config.PolicySiblings)), func(t *testing.T, h *Harness) {
		for i := range 300 {
			h.Put(Call{Via: "n1", Keyspace: "notes", Key: fmt.Sprint(i), Value: "v"})
		}
		before := waitConverged(h)
		h.Stop("n2")
		h.Wipe("n2")
		h.Start("n2")
		if after := waitConverged(h); after != before || before < 150 {
			t.Fatalf("got %d keys before the wipe and %d after, want equal counts of at least 150", before, after)
		}
	})
}

func countCopies(h *Harness, keyspace string) (n uint64) {
	for _, cfg := range h.opts.Config.Nodes {
		if h.Node(cfg.ID) == nil {
			continue
		}
		for _, p := range h.Node(cfg.ID).Partitions() {
			if p.Keyspace == keyspace {
				n += p.Count
			}
		}
	}
	return n
}

// A tombstone is collected only while all replicas are up, so a replica cannot resurrect the value
// however long it was down.
func TestDeletesStayDeleted(t *testing.T) {
	o := newOptions(5, 13, keyspace("notes", config.PolicySiblings))
	fastGC(&o.Config.Limits)
	simulate(t, o, func(t *testing.T, h *Harness) {
		primaries := h.Node("n1").Requests()
		at, err := primaries.Locate("notes", []byte("k"))
		assert.OK(t, err)
		down, via := at.PreferenceList[2], at.PreferenceList[0]
		h.Put(Call{Via: via, Keyspace: "notes", Key: "k", Value: "v", Options: coordinator.Options{W: 3}})
		h.Put(Call{Via: via, Keyspace: "notes", Key: "stays", Value: "v", Options: coordinator.Options{W: 3}})
		h.Stop(down)
		h.Put(Call{Via: via, Keyspace: "notes", Key: "k", Value: ""})
		time.Sleep(10 * time.Minute)
		if n := countCopies(h, "notes"); n < 4 {
			t.Fatalf("got %d copies while %s is down, want at least 4: the tombstone was collected too early", n, down)
		}
		h.Start(down)
		waitConverged(h)
		if a := h.Get(Call{Via: down, Keyspace: "notes", Key: "k", Options: coordinator.Options{R: 1}}); a.Found() {
			t.Fatalf("the deleted value is back: %+v", a)
		}
		within(t, 10*time.Minute, "the tombstone is still there", func() bool { return countCopies(h, "notes") == 3 })
		// No trace of the key remains, and it can be written again.
		for _, n := range h.opts.Config.Nodes {
			if a := h.Get(Call{Via: n.ID, Keyspace: "notes", Key: "k", Options: coordinator.Options{R: 3}}); a.Deleted {
				t.Fatalf("%s: got %+v, want no tombstone", n.ID, a)
			}
		}
		h.Put(Call{Via: down, Keyspace: "notes", Key: "k", Value: "again"})
		if a := h.Get(Call{Via: via, Keyspace: "notes", Key: "k"}); a.Value == nil || string(a.Value.Bytes) != "again" {
			t.Fatalf("got %+v, want the new value", a)
		}
	})
}

func TestSiblingsOfALawfulResolverAreCollapsed(t *testing.T) {
	o := newOptions(3, 14, keyspace("carts", config.PolicyResolver))
	fastGC(&o.Config.Limits)
	simulate(t, o, func(t *testing.T, h *Harness) {
		h.Put(Call{Via: "n1", Keyspace: "carts", Key: "alice", Value: apples, Options: coordinator.Options{W: 3}})
		h.Put(Call{Via: "n2", Keyspace: "carts", Key: "alice", Value: pears, Options: coordinator.Options{W: 3}})
		within(t, 5*time.Minute, "there are still two siblings", func() bool {
			a := h.Get(Call{Via: "n3", Keyspace: "carts", Key: "alice", Options: coordinator.Options{R: 3}})
			return a.Count == 1 && a.Value != nil && string(a.Value.Bytes) == both
		})
		waitConverged(h)
	})
}

func TestPurgeReachesNodeThatWasDown(t *testing.T) {
	simulate(t, newOptions(3, 15, keyspace("notes", config.PolicySiblings)), func(t *testing.T, h *Harness) {
		for i := range 50 {
			h.Put(Call{Via: "n1", Keyspace: "notes", Key: fmt.Sprint(i), Value: "v", Options: coordinator.Options{W: 3}})
		}
		h.Stop("n3")
		assert.OK(t, h.Node("n1").Keyspaces().PurgeKeyspace(h.Ctx, "notes", 0))
		totalKeys := func() (n uint64) {
			for _, cfg := range h.opts.Config.Nodes {
				if h.Node(cfg.ID) != nil {
					n += h.Node(cfg.ID).Keys()
				}
			}
			return n
		}
		within(t, time.Minute, "the data is still there", func() bool { return totalKeys() == 0 })
		h.Start("n3")
		within(t, time.Minute, "the data is still on n3", func() bool {
			return totalKeys() == 0 && !slices.ContainsFunc(h.Node("n3").Partitions(), func(p schema.PartitionCopy) bool { return p.Keyspace == "notes" })
		})
	})
}

// A write that misses one primary leaves a single hint, not one on each fallback.
func TestOneHintForEachWrite(t *testing.T) {
	simulate(t, newOptions(7, 61, keyspace("notes", config.PolicySiblings)), func(t *testing.T, h *Harness) {
		loc, err := h.Node("n1").Requests().Locate("notes", []byte("k"))
		assert.OK(t, err)
		silent, via := loc.PreferenceList[2], loc.PreferenceList[0]
		for i := range 20 {
			h.Pause(silent)
			h.Put(Call{Via: via, Keyspace: "notes", Key: "k", Value: fmt.Sprint(i)})
			time.Sleep(time.Second)
			hints := 0
			for _, id := range loc.PreferenceList {
				if id != silent {
					hints += int(h.Node(id).Disk().HintStats()[silent].Count)
				}
			}
			if hints > 1 {
				t.Fatalf("write %d left %d hints, want at most 1", i, hints)
			}
			h.Resume(silent)
			time.Sleep(10 * time.Second)
		}
	})
}
