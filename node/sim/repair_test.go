package sim

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/config"
	"dynamo/node/coordinator"
	"dynamo/node/schema"
)

// waitConverged waits up to a minute of virtual time until the primaries of every partition are
// equal. It triggers no read repair. It returns the highest key count of any node.
func waitConverged(t *testing.T, c *Cluster) (copies uint64) {
	t.Helper()
	type tree struct {
		partition uint32
		keyspace  string
	}
	mismatch := ""
	for range 120 {
		mismatch, copies = "", 0
		first := make(map[tree]string)
		for _, n := range c.opts.Config.Nodes {
			mine := uint64(0)
			for _, p := range c.Node(n.ID).Partitions() {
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
	t.Fatalf("replicas did not converge: %s", mismatch)
	return 0
}

func TestReplicasConvergeWithoutReads(t *testing.T) {
	inBubble(t, 3, 11, func(t *testing.T, ctx context.Context, c *Cluster) {
		one := coordinator.Options{R: 1, W: 1}
		c.Cut([]string{"n1"}, []string{"n2", "n3"})
		for i := range 40 {
			put(t, ctx, c, "n1", "notes", fmt.Sprint("a", i), "left", "", one)
			put(t, ctx, c, "n2", "notes", fmt.Sprint("a", i/2), fmt.Sprint("right", i), "", one)
			put(t, ctx, c, "n3", "default", fmt.Sprint("d", i%7), fmt.Sprint(i), "", one)
			put(t, ctx, c, "n1", "default", fmt.Sprint("d", i%7), fmt.Sprint(i), "", one)
		}
		c.Heal()
		if n := waitConverged(t, c); n != 47 {
			t.Fatalf("got %d keys, want 47", n)
		}
		for _, id := range []string{"n1", "n2", "n3"} {
			if a := get(t, ctx, c, id, "notes", "a3", one); len(a.Siblings) != 3 {
				t.Fatalf("%s: got %+v, want 3 siblings", id, a)
			}
		}
	}, keyspace("notes", config.PolicySiblings))
}

func TestWipedNodeIsRefilled(t *testing.T) {
	inBubble(t, 5, 12, func(t *testing.T, ctx context.Context, c *Cluster) {
		for i := range 300 {
			put(t, ctx, c, "n1", "notes", fmt.Sprint(i), "v", "", coordinator.Options{})
		}
		before := waitConverged(t, c)
		assert.OK(t, c.Stop(ctx, "n2"))
		c.Wipe("n2")
		assert.OK(t, c.Start(ctx, "n2"))
		if after := waitConverged(t, c); after != before || before < 150 {
			t.Fatalf("got %d keys before the wipe and %d after, want equal counts of at least 150", before, after)
		}
	}, keyspace("notes", config.PolicySiblings))
}

// fastGC sets limits under which tombstones are collected after 30 seconds.
func fastGC(l *config.Limits) {
	l.ContextLifetime, l.MaxTimeout, l.RequestTimeout, l.SettleAfter = 20*time.Second, 5*time.Second, 2*time.Second, 30*time.Second
}

func countCopies(c *Cluster, keyspace string) (n uint64) {
	for _, cfg := range c.opts.Config.Nodes {
		if c.Node(cfg.ID) == nil {
			continue
		}
		for _, p := range c.Node(cfg.ID).Partitions() {
			if p.Keyspace == keyspace {
				n += p.Count
			}
		}
	}
	return n
}

// within polls f every second, and fails the test with the given message after limit.
func within(t *testing.T, limit time.Duration, message string, f func() bool) {
	t.Helper()
	for range int(limit / time.Second) {
		if f() {
			return
		}
		time.Sleep(time.Second)
	}
	t.Fatalf("after %v: %s", limit, message)
}

// A tombstone is collected only while all replicas are up, so a replica cannot resurrect the value
// however long it was down.
func TestDeletesStayDeleted(t *testing.T) {
	inTunedBubble(t, 5, 13, fastGC, func(t *testing.T, ctx context.Context, c *Cluster) {
		primaries := c.Node("n1").Requests()
		at, err := primaries.Locate("notes", []byte("k"))
		assert.OK(t, err)
		down, via := at.PreferenceList[2], at.PreferenceList[0]
		put(t, ctx, c, via, "notes", "k", "v", "", coordinator.Options{W: 3})
		put(t, ctx, c, via, "notes", "stays", "v", "", coordinator.Options{W: 3})
		assert.OK(t, c.Stop(ctx, down))
		put(t, ctx, c, via, "notes", "k", "", "", coordinator.Options{})
		time.Sleep(10 * time.Minute)
		if n := countCopies(c, "notes"); n < 4 {
			t.Fatalf("got %d copies while %s is down, want at least 4: the tombstone was collected too early", n, down)
		}
		assert.OK(t, c.Start(ctx, down))
		waitConverged(t, c)
		if a := get(t, ctx, c, down, "notes", "k", coordinator.Options{R: 1}); a.Found() {
			t.Fatalf("the deleted value is back: %+v", a)
		}
		within(t, 10*time.Minute, "the tombstone is still there", func() bool { return countCopies(c, "notes") == 3 })
		// No trace of the key remains, and it can be written again.
		for _, n := range c.opts.Config.Nodes {
			if a := get(t, ctx, c, n.ID, "notes", "k", coordinator.Options{R: 3}); a.Token != "" {
				t.Fatalf("%s: got %+v, want no context", n.ID, a)
			}
		}
		put(t, ctx, c, down, "notes", "k", "again", "", coordinator.Options{})
		if a := get(t, ctx, c, via, "notes", "k", coordinator.Options{}); a.Value == nil || string(a.Value.Bytes) != "again" {
			t.Fatalf("got %+v, want the new value", a)
		}
	}, keyspace("notes", config.PolicySiblings))
}

func TestSiblingsOfALawfulResolverAreCollapsed(t *testing.T) {
	inTunedBubble(t, 3, 14, fastGC, func(t *testing.T, ctx context.Context, c *Cluster) {
		put(t, ctx, c, "n1", "carts", "alice", apples, "", coordinator.Options{W: 3})
		put(t, ctx, c, "n2", "carts", "alice", pears, "", coordinator.Options{W: 3})
		within(t, 5*time.Minute, "there are still two siblings", func() bool {
			a := get(t, ctx, c, "n3", "carts", "alice", coordinator.Options{R: 3})
			return a.Count == 1 && a.Value != nil && string(a.Value.Bytes) == both
		})
		waitConverged(t, c)
	}, keyspace("carts", config.PolicyResolver))
}

func TestPurgeReachesNodeThatWasDown(t *testing.T) {
	inBubble(t, 3, 15, func(t *testing.T, ctx context.Context, c *Cluster) {
		for i := range 50 {
			put(t, ctx, c, "n1", "notes", fmt.Sprint(i), "v", "", coordinator.Options{W: 3})
		}
		assert.OK(t, c.Stop(ctx, "n3"))
		assert.OK(t, c.Node("n1").Keyspaces().PurgeKeyspace(ctx, "notes", 0))
		totalKeys := func() (n uint64) {
			for _, cfg := range c.opts.Config.Nodes {
				if c.Node(cfg.ID) != nil {
					n += c.Node(cfg.ID).Keys()
				}
			}
			return n
		}
		within(t, time.Minute, "the data is still there", func() bool { return totalKeys() == 0 })
		assert.OK(t, c.Start(ctx, "n3"))
		within(t, time.Minute, "the data is still on n3", func() bool {
			return totalKeys() == 0 && !slices.ContainsFunc(c.Node("n3").Partitions(), func(p schema.PartitionCopy) bool { return p.Keyspace == "notes" })
		})
	}, keyspace("notes", config.PolicySiblings))
}

// A write that misses one primary leaves a single hint, not one on each fallback.
func TestOneHintForEachWrite(t *testing.T) {
	inBubble(t, 7, 61, func(t *testing.T, ctx context.Context, c *Cluster) {
		loc, err := c.Node("n1").Requests().Locate("notes", []byte("k"))
		assert.OK(t, err)
		silent, via := loc.PreferenceList[2], loc.PreferenceList[0]
		for i := range 20 {
			c.Pause(silent)
			put(t, ctx, c, via, "notes", "k", fmt.Sprint(i), "", coordinator.Options{})
			time.Sleep(time.Second)
			hints := 0
			for _, id := range loc.PreferenceList {
				if id != silent {
					hints += int(c.Node(id).Disk().HintStats()[silent].Count)
				}
			}
			if hints > 1 {
				t.Fatalf("write %d left %d hints, want at most 1", i, hints)
			}
			c.Resume(silent)
			time.Sleep(10 * time.Second)
		}
	}, keyspace("notes", config.PolicySiblings))
}
