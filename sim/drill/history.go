package drill

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/storage/store"
	"dynamo/sim"
	"dynamo/sim/oracle"
)

// historyDrills check that new disks and membership changes keep history, receipts and resolver versions.
func historyDrills() []Drill {
	drill := func(name string, nodes int, play func(*counter)) Drill {
		return Drill{name, oracle.ExactlyOnce, nodes, onCounter(withAncestors, play), withInterceptionAndLongContexts}
	}
	return []Drill{
		drill("history-outlives-disks", 3, historyOutlivesDisks),
		drill("history-outlives-disks-lww", 3, inKeyspace("lww", earlierValueOutlivesDisks)),
		drill("history-outlives-disks-siblings", 3, inKeyspace("siblings", earlierValueOutlivesDisks)),
		drill("history-outlives-owners", 6, historyOutlivesOwners),
		drill("history-follows-n", 3, historyFollowsN),
		drill("history-outlives-trash", 3, historyOutlivesTrash),
		drill("gaps-outlive-crashes", 3, gapsOutliveCrashes),
		drill("gap-waits-for-source", 3, gapWaitsForSource),
		drill("fallback-leaves-with-history", 4, fallbackLeavesWithHistory),
		drill("lost-log-is-refilled", 3, lostLogIsRefilled),
		drill("receipts-outlive-disks", 3, inKeyspace("siblings", receiptsOutliveDisks)),
		drill("modules-outlive-disks", 3, modulesOutliveDisks),
		drill("leave-waits-for-modules", 4, leaveWaitsForModules),
		counterDrill("trimmed-history-closes-gaps", trimmedHistoryClosesGaps, func(o *sim.Options) { o.Config.Limits.HistoryBytes = 1 }),
	}
}

// stepTime is longer than a refill or a step of a membership change takes if nothing holds it up.
const stepTime = 20 * time.Second

// lateTime is longer than a recovery waits for a member that keeps failing.
const lateTime = 70 * time.Second

// block fails all requests of some kinds, until the next call.
func (s *stage) block(kinds ...wire.Kind) {
	s.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
		if slices.Contains(kinds, r.Message.Kind()) {
			return nil, &problem.Error{Code: problem.Overloaded, Retryable: true}
		}
		return r.Send()
	})
}

func (s *stage) isSynced(id string) bool {
	probe := oracle.Request{Method: http.MethodGet, Path: "/readyz?synced=true"}
	return probe.Send(s.Ctx, s.Cluster, id).Status == http.StatusOK
}

func (s *stage) awaitSynced(ids ...string) {
	for _, id := range ids {
		s.Until(sim.ConvergeTimeout, id+" is synced", func() bool { return s.isSynced(id) })
	}
}

// replaceDisks wipes one node after the other, each as soon as the one before is synced. Requests of the
// late kinds fail for lateTime after each start.
func (s *stage) replaceDisks(ids []string, late ...wire.Kind) {
	for _, id := range ids {
		s.block(late...)
		s.wipe(id)
		for waited := time.Duration(0); waited < lateTime && !s.isSynced(id); waited += time.Second {
			s.Wait(time.Second)
		}
		synced := s.isSynced(id)
		s.block()
		if !synced {
			s.awaitSynced(id)
		}
	}
	s.Wait(detectionDelay)
}

func (s *stage) storeOf(id string) *store.Store { return s.Node(id).Disk().(*store.Store) }

func (s *stage) hasGaps(id string) bool { return s.storeOf(id).GapState().Count() > 0 }

func (s *stage) awaitNoGaps(ids ...string) {
	s.Until(sim.ConvergeTimeout, fmt.Sprint(ids, " have no gaps"), func() bool { return !slices.ContainsFunc(ids, s.hasGaps) })
}

// expectWholeHistory checks that a node needs no other for any version of the keys that it stores.
func (s *stage) expectWholeHistory(id string) {
	disk, keys := s.storeOf(id), 0
	for _, tree := range disk.Trees() {
		s.Must(disk.Scan(tree.Partition, tree.Keyspace, nil, nil, func(key []byte, r store.Record) bool {
			keys++
			missing := r.Object.Basis().All()
			for v := range r.Object.All() {
				missing = missing.Minus(v.Label)
			}
			s.Must(disk.History(tree.Keyspace, missing, func(d causal.Dot, _ []byte) bool {
				missing = missing.Minus(causal.DotsOf(d))
				return true
			}))
			if !missing.Empty() {
				s.Errorf("%s lacks %d versions of %s", id, missing.Count(), key)
			}
			return true
		}))
	}
	if keys == 0 {
		s.Errorf("%s has no keys", id)
	}
}

// earlier is a moment at which the count was 1.
type earlier struct{ token, time string }

// countBeyondPast counts to 1+writesToEvictPast, so that only the version logs have the first value.
func (c *counter) countBeyondPast() earlier {
	c.put(0, c.get(0, 0), 1)
	first := earlier{c.get(0, 1), c.mark()}
	c.increment(0, 1, writesToEvictPast)
	return first
}

// expectEarlier reads the first value, and sends a late write that is based on it.
func (c *counter) expectEarlier(via int, first earlier) {
	c.expectAt(via, first.time, 1)
	c.put(via, first.token, 101)
	c.get(via, 101+writesToEvictPast)
}

func historyOutlivesDisks(c *counter) {
	first := c.countBeyondPast()
	c.replaceDisks(c.nodes, wire.KindHistoryBatch)
	c.expectEarlier(0, first)
}

func earlierValueOutlivesDisks(c *counter) {
	first := c.countBeyondPast()
	c.replaceDisks(c.nodes)
	c.expectAt(0, first.time, 1)
}

// historyOutlivesOwners lets all three owners leave at once, while the new ones cannot fetch history.
func historyOutlivesOwners(c *counter) {
	first := c.countBeyondPast()
	owners := c.nodes[:3]
	c.block(wire.KindHistoryBatch)
	for _, id := range owners {
		c.MustDo(c.Node(c.nodes[3]).Membership().Leave(c.Ctx, id, false))
	}
	c.Wait(stepTime)
	if !c.Node(c.nodes[3]).Cluster().Info().Moving {
		c.Errorf("the old ring was retired before the new owners had the history")
	}
	c.block()
	c.exclude(owners...)
	c.awaitMembers()
	c.Stop(owners...)
	c.Wait(detectionDelay)
	c.expectEarlier(3, first)
}

// historyFollowsN lowers N to 1 and raises it again. The only owner in between then loses its disk.
func historyFollowsN(c *counter) {
	setN := func(n int) {
		c.request(0, http.MethodPut, "/v1/keyspaces/"+oracle.Keyspace, fmt.Sprintf(`{"n":%d}`, n), http.StatusOK)
		for _, id := range c.nodes {
			c.Until(sim.ConvergeTimeout, fmt.Sprint("N is ", n), func() bool {
				ks, err := c.Node(id).Keyspaces().Keyspace(oracle.Keyspace)
				return err == nil && ks.N == n && !ks.Moving
			})
		}
	}
	setN(1)
	first := c.countBeyondPast()
	setN(3)
	c.replaceDisks(c.nodes[:1])
	c.expectEarlier(0, first)
}

// historyOutlivesTrash replaces all disks while the keyspace is dropped.
func historyOutlivesTrash(c *counter) {
	first := c.countBeyondPast()
	c.request(0, http.MethodDelete, "/v1/keyspaces/"+oracle.Keyspace, "", http.StatusNoContent)
	c.Wait(detectionDelay)
	c.replaceDisks(c.nodes)
	const acceptDataLoss = true // the cluster cannot tell that each disk was filled before the next was wiped
	_, err := c.Node(c.nodes[0]).Keyspaces().UndeleteKeyspace(c.Ctx, oracle.Keyspace, 0, acceptDataLoss)
	c.Must(err)
	c.Wait(2 * detectionDelay)
	c.expectEarlier(0, first)
}

// forkWithGaps forks the key, and heals the network while no node can fetch history. Only node 0 then has
// its side of the fork. It returns the count.
func (c *counter) forkWithGaps() int {
	c.block(wire.KindHistoryBatch)
	count, _, _ := c.forkAndHeal()
	if !c.hasGaps(c.nodes[1]) && !c.hasGaps(c.nodes[2]) {
		c.Errorf("the side that has missed writes has no gaps")
	}
	return count
}

func gapsOutliveCrashes(c *counter) {
	count := c.forkWithGaps()
	c.PowerCut(c.nodes[1:]...)
	c.block()
	c.Start(c.nodes[1:]...)
	c.awaitSynced(c.nodes...)
	c.replaceDisks(c.nodes[:1])
	c.expectWholeHistory(c.nodes[0])
	c.expectHealed(count)
}

// gapWaitsForSource stops the only node that can fill the gaps. That must not keep the others from being synced.
func gapWaitsForSource(c *counter) {
	c.forkWithGaps()
	c.Stop(c.nodes[0])
	c.Wait(detectionDelay)
	c.block()
	c.Wait(stepTime)
	c.awaitSynced(c.nodes[1:]...)
	c.Start(c.nodes[0])
	c.awaitNoGaps(c.nodes...)
	for _, id := range c.nodes {
		c.expectWholeHistory(id)
	}
}

// fallbackLeavesWithHistory has a fallback take many writes alone. It leaves, and delivers its hint only
// after the old ring has been retired.
func fallbackLeavesWithHistory(c *counter) {
	const writes = 3 * writesToEvictPast
	primaries, fallback := c.nodes[:3], c.nodes[3]
	c.put(0, c.get(0, 0), 1)
	c.Cut(primaries, []string{fallback})
	c.query = "?r=1&w=1"
	c.Wait(detectionDelay)
	for i := range writes {
		c.send(3, incrementRequest(fmt.Sprint("a/", i)), http.StatusNoContent)
	}
	c.block(wire.KindApply, wire.KindHistoryBatch)
	// A write that is still waiting for its connection would arrive after the heal, and open a gap too early.
	c.Wait(c.limits.MaxTimeout)
	c.Heal()
	c.Wait(detectionDelay)
	c.MustDo(c.Node(primaries[0]).Membership().Leave(c.Ctx, fallback, false))
	c.Until(sim.ConvergeTimeout, "the old ring is retired", func() bool { return c.isDrained(primaries[0], fallback) })
	c.block(wire.KindHistoryBatch)
	c.Wait(stepTime)
	c.block()
	c.exclude(fallback)
	c.awaitMembers()
	c.Stop(fallback)
	c.nodes = primaries
	c.heal()
	c.awaitNoGaps(primaries...)
	for _, id := range primaries {
		c.expectWholeHistory(id)
	}
	c.expectHealed(1 + writes)
}

// lostLogIsRefilled removes the table that has a node's version log.
func lostLogIsRefilled(c *counter) {
	// damageKey finds the table by this value.
	first := oracle.Request{Method: http.MethodPut, Context: c.get(0, 0), Body: []byte(`{"count":1,"items":` + noiseValue(0, 1) + `}`)}
	c.send(0, first, http.StatusNoContent)
	c.increment(0, 1, writesToEvictPast)
	c.Stop(c.nodes[0])
	c.damageKey(c.nodes[0], 0, removeFile)
	c.Start(c.nodes[0])
	c.awaitSynced(c.nodes[0])
	c.expectWholeHistory(c.nodes[0])
}

// trimmedHistoryClosesGaps gives a new disk a key whose history no node has any more.
func trimmedHistoryClosesGaps(c *counter) {
	c.countBeyondPast()
	c.awaitTrimming()
	c.wipe(c.nodes[0])
	c.awaitSynced(c.nodes[0])
	if c.hasGaps(c.nodes[0]) {
		c.Errorf("a synced node has gaps although all members are up")
	}
	c.expectHealed(1 + writesToEvictPast)
}

// receiptsOutliveDisks retries a write that has been overwritten, in a keyspace without exact merges.
func receiptsOutliveDisks(c *counter) {
	first := putRequest(c.get(0, 0), 1)
	first.IdempotencyKey = "b6f3c1de-52c7-4a0e-9d41-7c2f0a9e5b13"
	c.send(0, first, http.StatusNoContent)
	c.increment(0, 1, 1)
	c.replaceDisks(c.nodes, wire.KindReceiptsGet)
	if !c.send(0, first, http.StatusNoContent).Replayed {
		c.Errorf("the retry was not recognized")
	}
	c.get(0, 2)
}

func modulesOutliveDisks(c *counter) {
	c.breakRules()
	c.replaceDisks(c.nodes, wire.KindModuleGet)
	c.rollBack(0)
}

// leaveWaitsForModules lets the only node leave that has an earlier resolver version.
func leaveWaitsForModules(c *counter) {
	staying, leaving := c.nodes[:3], c.nodes[3]
	c.breakRules()
	c.block(wire.KindModuleGet)
	for _, id := range staying {
		c.wipe(id)
		c.Wait(stepTime)
	}
	c.MustDo(c.Node(leaving).Membership().Leave(c.Ctx, leaving, false))
	c.Wait(stepTime)
	c.block()
	c.exclude(leaving)
	c.awaitMembers()
	c.Stop(leaving)
	c.Wait(detectionDelay)
	c.rollBack(0)
}
