package drill

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
	"dynamo/sim"
	"dynamo/sim/history"
)

// fullDiskDrills lists the drills on membership changes beside full disks. n1, n2 and n3 are the members. The
// spares n4, n5 and n6 are in the same three zones.
func fullDiskDrills() []Drill {
	drill := func(name string, play func(*fullCluster)) Drill {
		return Drill{name, history.NotLost, 6, func(s *stage) { play(s.newFullCluster()) }, func(o *sim.Options) {
			o.Spare = []string{"n4", "n5", "n6"}
			o.Interceptable = true
		}}
	}
	return []Drill{
		drill("full-disks-get-new-nodes", fullDisksGetNewNodes),
		drill("full-disks-are-replaced", fullDisksAreReplaced),
		drill("full-disk-is-freed-in-move", fullDiskIsFreedInMove),
		drill("full-disk-joins", fullDiskJoins),
		drill("full-disk-fills-new-disk", fullDiskFillsNewDisk),
		drill("full-disks-lack-a-write", fullDisksLackAWrite),
		drill("full-disk-delays-lower-n", fullDiskDelaysLowerN),
		{"full-primaries-are-bypassed", history.NotLost, 5, fullPrimariesAreBypassed, nil},
		{"full-primaries-take-deletes", history.NotLost, 5, fullPrimariesTakeDeletes, nil},
		{"full-primaries-miss-first-attempt", history.NotLost, 5, fullPrimariesMissFirstAttempt, nil},
		{"full-primary-beside-paused-one", history.NotLost, 5, fullPrimaryBesidePausedOne, nil},
	}
}

// fullCluster is a running drill in which disks fill up.
type fullCluster struct {
	*stage
	// keys have been acknowledged, each with its name as the value.
	keys []string
}

// newFullCluster writes keys with receipts to all nodes. It then fills the disk of n3, which misses as many keys.
func (s *stage) newFullCluster() *fullCluster {
	c := &fullCluster{stage: s}
	c.Wait(10 * time.Second)
	c.writeKeys("n1", "first attempt", coordinator.Options{W: coordinator.QuorumAll})
	c.setFree(scarceBytes, "n3")
	c.writeKeys("n1", "", strict())
	return c
}

func (s *stage) setFree(bytes int64, ids ...string) {
	for _, id := range ids {
		s.SetFree(id, bytes)
	}
	s.Wait(2 * time.Second)
}

// writeKeys writes enough new keys to reach nearly all partitions.
func (c *fullCluster) writeKeys(via, idempotencyKey string, o coordinator.Options) {
	for range 48 {
		c.writeKey(via, fmt.Sprintf("k%d-%d", c.opts.Seed, len(c.keys)), idempotencyKey, o)
	}
}

func (c *fullCluster) writeKey(via, key, idempotencyKey string, o coordinator.Options) {
	c.Write(via, coordinator.WriteRequest{
		Keyspace: notes, Key: []byte(key), Value: causal.Value{Bytes: []byte(key)}, IdempotencyKey: idempotencyKey, Options: o,
	})
	c.keys = append(c.keys, key)
}

// join starts a spare and adds it, in place of the member replaces if that is not empty.
func (s *stage) join(id, replaces string) {
	s.exclude(replaces)
	s.Boot(id)
	s.MustDo(s.Node(s.IDs[0]).Membership().Join(s.Ctx, s.Member(id), replaces, false))
	s.IDs = append(s.IDs, id)
}

// expectTwoCopies checks that at least W members store each key. It reads the disks, which repairs nothing.
func (c *fullCluster) expectTwoCopies() {
	for _, key := range c.keys {
		holders := slices.DeleteFunc(slices.Clone(c.IDs), func(id string) bool { return !c.holds(id, key, key) })
		if len(holders) < 2 {
			c.Errorf("only %v store %s", holders, key)
			return
		}
	}
}

// awaitBlocked waits until a node reports a blocked change with a reason.
func (s *stage) awaitBlocked(via, reason string) {
	s.Until(time.Minute, fmt.Sprintf("%s reports %q", via, reason), func() bool {
		s.Wait(time.Second)
		return slices.ContainsFunc(s.Node(via).Membership().Transfers().Waiting, func(w schema.WaitReason) bool {
			return w.Blocked && strings.Contains(w.Now, reason)
		})
	})
}

// awaitRelease waits until a node stores only the partitions that it owns.
func (c *fullCluster) awaitRelease(id string) {
	n := c.Node(id)
	c.Until(time.Minute, id+" deletes the replicas that have moved", func() bool {
		for _, tree := range n.Disk().Trees() {
			if root, _ := n.Disk().TreeRoot(tree); !root.IsZero() && n.Misplaced(tree) {
				return false
			}
		}
		return true
	})
}

// fullDisksGetNewNodes adds a node to each zone while all disks are full. The second move may give
// partitions back to n3, which needs the space that the first has freed.
func fullDisksGetNewNodes(c *fullCluster) {
	c.setFree(scarceBytes, "n1", "n2")
	c.join("n6", "")
	c.Until(time.Minute, "the first move begins", func() bool { return c.Node("n1").Cluster().Info().Moving })
	c.join("n4", "")
	c.join("n5", "")
	c.Until(time.Minute, "n3 has deleted replicas", func() bool { return c.Node("n3").Keys() < uint64(len(c.keys)/2) })
	c.setFree(ampleBytes, "n3")
	c.awaitMembers()
	for _, id := range c.IDs {
		c.awaitRelease(id)
	}
	c.expectTwoCopies()
}

// fullDiskIsFreedInMove begins a second move, which cannot end, before n3 has deleted anything after the first.
func fullDiskIsFreedInMove(c *fullCluster) {
	c.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
		if m, ok := r.Message.(*wire.ObjectsPut); ok && len(m.Entries) == 0 { // the sync before a deletion
			return nil, errRefused()
		}
		return r.Send()
	})
	c.join("n6", "")
	c.awaitMembers()
	c.setFree(scarceBytes, "n4")
	c.join("n4", "")
	c.awaitBlocked("n1", "is full")
	before := c.Node("n3").Keys()
	c.Intercept(nil)
	c.Until(10*time.Second, "n3 deletes replicas", func() bool { return c.Node("n3").Keys() < before })
	c.setFree(ampleBytes, "n3", "n4")
	c.awaitMembers()
	c.expectTwoCopies()
}

// fullDisksAreReplaced replaces one full node after the other. n3 lacks writes until its own turn.
func fullDisksAreReplaced(c *fullCluster) {
	c.setFree(scarceBytes, "n1", "n2")
	receipts := c.receiptCount("n1")
	for i := range 3 {
		successor := fmt.Sprint("n", i+4)
		c.join(successor, fmt.Sprint("n", i+1))
		c.awaitMembers()
		c.expectTwoCopies()
		if got := c.receiptCount(successor); got < receipts {
			c.Errorf("%s has %d receipts, want %d", successor, got, receipts)
		}
	}
}

// fullDiskJoins adds a node that has no space. The join must wait and say why, and its cancellation must finish.
func fullDiskJoins(c *fullCluster) {
	c.setFree(scarceBytes, "n4")
	c.join("n4", "")
	c.awaitBlocked("n2", "the disk of n4 is full")
	c.Wait(20 * time.Second)
	if !c.Node("n1").Cluster().Info().Moving {
		c.Errorf("n4 has become an owner without its data")
	}
	c.MustDo(c.Node("n1").Membership().Cancel(c.Ctx, "n4", false))
	c.exclude("n4")
	c.awaitMembers()
	c.expectTwoCopies()
}

// fullDiskFillsNewDisk gives n1 an empty disk. It must fetch from n3, although n3 takes nothing in return.
func fullDiskFillsNewDisk(c *fullCluster) {
	c.Stop("n1")
	c.Wipe("n1")
	c.Start("n1")
	c.Until(30*time.Second, "n1 is filled", func() bool {
		c.Wait(time.Second)
		return c.Node("n1").Cluster().CheckSynced(c.Ctx) == nil
	})
	c.expectTwoCopies()
}

// fullDisksLackAWrite replaces n1, which has writes that both other owners have refused. Only n1 and its
// successor then store them, so n1 must keep its replicas until another owner has space.
func fullDisksLackAWrite(c *fullCluster) {
	c.setFree(scarceBytes, "n2")
	c.writeKeys("n1", "", coordinator.Options{W: 1})
	c.join("n4", "n1")
	c.awaitBlocked("n4", "the disk of n2 is full")
	c.Wait(20 * time.Second)
	if got, want := c.Node("n1").Keys(), uint64(len(c.keys)/3); got != want {
		c.Errorf("n1 keeps %d replicas, want %d", got, want)
	}
	c.setFree(ampleBytes, "n2")
	c.awaitMembers()
	c.expectTwoCopies()
}

// fullDiskDelaysLowerN lowers N to 1, which makes n3 the only owner of keys that it lacks.
func fullDiskDelaysLowerN(c *fullCluster) {
	c.resize("n1", 1)
	c.awaitBlocked("n2", "the disk of n3 is full")
	c.Wait(20 * time.Second)
	for _, key := range c.keys {
		c.ExpectNow(sim.Call{Via: "n3", Keyspace: notes, Key: key, Options: strict()}, key)
	}
	c.setFree(ampleBytes, "n3")
	c.Until(time.Minute, "N has changed", func() bool { return c.resized("n1", 1) })
}
