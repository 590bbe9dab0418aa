package drill

import (
	"fmt"
	"time"

	"dynamo/node/replication/coordinator"
	"dynamo/sim"
)

// strict returns options under which only primaries count toward a quorum.
func strict() coordinator.Options { return coordinator.Options{PrimariesOnly: true} }

// repairTime is long enough for several attempts of hinted handoff and of anti-entropy.
const repairTime = 30 * time.Second

// hintIsHandedOff checks that a fallback hands over its hint when the primary returns.
func hintIsHandedOff(s *stage) {
	key, at := s.pickKey(notes, 0)
	primary, fallback := at[2], at[3]
	s.Stop(primary)
	s.Wait(detectionDelay)
	s.Put(sim.Call{Via: at[0], Keyspace: notes, Key: key, Value: "v"})
	s.Until(time.Minute, "the fallback has a hint", func() bool { return s.Node(fallback).Hints() > 0 })

	s.Start(primary)
	s.Wait(repairTime)
	if s.Node(fallback).Hints() > 0 {
		s.Errorf("%s still has a hint for %s, which is up", fallback, primary)
	}
	if !s.holds(primary, key, "v") {
		s.Errorf("%s lacks the write that it missed", primary)
	}
}

// exchangeCarriesDelete checks that anti-entropy alone brings a delete to a replica that missed it.
// Three nodes have no fallback that could keep a hint, and no read triggers read repair.
func exchangeCarriesDelete(s *stage) {
	key, at := s.pickKey(notes, 0)
	stale := at[2]
	token := s.Put(sim.Call{Via: at[0], Keyspace: notes, Key: key, Value: "v", Options: coordinator.Options{W: coordinator.QuorumAll}})
	s.Stop(stale)
	s.Wait(detectionDelay)
	s.Put(sim.Call{Via: at[0], Keyspace: notes, Key: key, Token: token})
	s.Wait(detectionDelay)

	s.Start(stale)
	s.Wait(repairTime)
	if s.holds(stale, key, "v") {
		s.Errorf("%s still has the deleted value", stale)
	}
}

// hintHoldersLosePower checks that hints are durable. One of a write's W copies is a hint. The disk
// with the other copy is lost just as the fallbacks lose power.
func hintHoldersLosePower(s *stage) {
	key, at := s.pickKey(notes, 0)
	s.PowerCut(at[1], at[2])
	s.Wait(detectionDelay)
	s.Put(sim.Call{Via: at[0], Keyspace: notes, Key: key, Value: "v"})
	s.PowerCut(at[0], at[3], at[4])
	s.Wipe(at[0])
	s.Expect(notes, key, "v")
}

// hintsForTwoPrimaries returns one of two absent nodes. The hints for the other must stay.
func hintsForTwoPrimaries(s *stage) {
	returning, absent := s.IDs[0], s.IDs[1]
	s.PowerCut(returning, absent)
	s.Wait(detectionDelay)
	for i := range 30 {
		s.Put(sim.Call{Via: s.IDs[2], Keyspace: notes, Key: fmt.Sprint(i), Value: "v"})
	}
	s.Wait(detectionDelay)
	hintsFor := func(target string) (n int64) {
		for _, id := range s.IDs[2:] {
			n += s.Node(id).Disk().HintStats()[target].Count
		}
		return n
	}
	before := hintsFor(absent)
	s.Start(returning)
	s.Until(time.Minute, "the hints are delivered", func() bool { return hintsFor(returning) == 0 })
	if after := hintsFor(absent); after != before || before == 0 {
		s.Errorf("%d of %d hints for %s are left, although it is down", after, before, absent)
	}
}

// writeWithoutQuorum writes through the only running node, before it knows that the others are down.
// If the write is acknowledged, it must survive the loss of that disk.
func writeWithoutQuorum(s *stage) {
	key, at := s.pickKey(notes, 0)
	s.PowerCut(at[1], at[2])
	_, err := s.TryPut(sim.Call{Via: at[0], Keyspace: notes, Key: key, Value: "v"})
	s.PowerCut(at[0])
	s.Wipe(at[0])
	if err == nil {
		s.Expect(notes, key, "v")
	}
}

// hintUpdatedDuringHandoff adds a write to a hint between its delivery and the acknowledgement. The
// only other disk with that write is then lost.
func hintUpdatedDuringHandoff(s *stage) {
	key, at := s.pickKey(notes, 0)
	s.PowerCut(at[1], at[2])
	s.Wait(detectionDelay)
	s.Put(sim.Call{Via: at[0], Keyspace: notes, Key: key, Value: "v1"})
	hintTarget := ""
	for id := range s.Node(at[3]).Disk().HintStats() {
		hintTarget = id
	}
	if hintTarget == "" {
		s.Fatalf("%s holds no hint", at[3])
	}
	s.Cut([]string{at[0]}, []string{hintTarget})
	s.slow(at[3], hintTarget, 200*time.Millisecond, 200*time.Millisecond, 0)
	s.Boot(hintTarget)
	s.Until(time.Minute, "the hint is delivered", func() bool { return s.holds(hintTarget, key, "v1") })
	s.Put(sim.Call{Via: at[0], Keyspace: notes, Key: key, Value: "v2"})
	s.PowerCut(at[0])
	s.Wipe(at[0])
	s.Wait(detectionDelay)
	s.Expect(notes, key, "v1", "v2")
}

// wipedDiskWrites checks that a wiped node does not reuse dots. It writes a key again before it can
// reach the replicas that have its earlier write.
func wipedDiskWrites(s *stage) {
	key, at := s.pickKey(notes, 0)
	s.Put(sim.Call{Via: at[0], Keyspace: notes, Key: key, Value: "v1", Options: coordinator.Options{W: coordinator.QuorumAll}})
	s.PowerCut(at[0])
	s.Wipe(at[0])
	s.writeIsolated(notes, key, at, "v1", "v2")
}

// writeIsolated boots the first primary, partitioned from the other primaries, and writes the last
// value through it. All values must survive as siblings.
func (s *stage) writeIsolated(keyspace, key string, at []string, values ...string) {
	s.Cut([]string{at[0], at[3], at[4]}, at[1:3])
	s.Wait(detectionDelay)
	s.Start(at[0])
	s.Wait(detectionDelay)
	s.Put(sim.Call{Via: at[0], Keyspace: keyspace, Key: key, Value: values[len(values)-1]})
	s.Expect(keyspace, key, values...)
}

// unsyncedTailIsLost loses the unsynced end of a WAL, which holds dots that other replicas have
// seen. The node must not reuse them.
func unsyncedTailIsLost(s *stage) {
	key, at := s.pickKey(buffered, 0)
	all := coordinator.Options{W: coordinator.QuorumAll}
	s.Put(sim.Call{Via: at[0], Keyspace: buffered, Key: key, Value: "v1", Options: all})
	for i := range 8 { // sync the WAL up to here
		s.Put(sim.Call{Via: at[0], Keyspace: notes, Key: fmt.Sprint("other", i), Value: "v"})
	}
	s.Put(sim.Call{Via: at[0], Keyspace: buffered, Key: key, Value: "v2", Options: all})
	s.PowerCut(at[0])
	s.writeIsolated(buffered, key, at, "v1", "v2", "v3")
}

// writeIsForwardedTwice slows the first primary, so that a write is also forwarded to the second.
// Only one may apply it: a delete with the write's context must leave no value.
func writeIsForwardedTwice(s *stage) {
	var keys []string
	for i := range 4 {
		key, at := s.pickKey(notes, i)
		keys = append(keys, key)
		s.slow(at[4], at[0], 150*time.Millisecond, 700*time.Millisecond, 0.5)
		token := s.Put(sim.Call{Via: at[4], Keyspace: notes, Key: key, Value: "v"})
		s.Put(sim.Call{Via: at[1], Keyspace: notes, Key: key, Token: token})
		s.Wait(detectionDelay) // the request to the slow primary may be in flight
		s.ClearSlow()
	}
	for _, key := range keys {
		s.Expect(notes, key)
	}
}

// strictReadSeesWrite checks that a strict read with R + W > N sees an acknowledged write, even
// through a node that missed it.
func strictReadSeesWrite(s *stage) {
	key, at := s.pickKey(notes, 0)
	s.Cut(at[2:3], at[:2])
	s.Put(sim.Call{Via: at[0], Keyspace: notes, Key: key, Value: "v", Options: strict()})
	s.Heal()
	s.expectStrict(at[2], key, "v")
}

// expectStrict checks a key's value with a strict read, and again after convergence.
func (s *stage) expectStrict(via, key, value string) {
	s.ExpectNow(sim.Call{Via: via, Keyspace: notes, Key: key, Options: strict()}, value)
	s.Expect(notes, key, value)
}

// recoveringNodeIsRead lets a wiped node reply before the replica that has the value. Its reply
// must not count toward R.
func recoveringNodeIsRead(s *stage) {
	s.readDuringRecovery(false)
}

// recoveringNodeIsRestarted is like recoveringNodeIsRead, with a graceful restart before the read.
func recoveringNodeIsRestarted(s *stage) {
	s.readDuringRecovery(true)
}

func (s *stage) readDuringRecovery(restarted bool) {
	key, at := s.pickKey(notes, 0)
	s.Cut(at[2:3], at[:2])
	s.Put(sim.Call{Via: at[0], Keyspace: notes, Key: key, Value: "v", Options: strict()})
	s.PowerCut(at[0])
	s.Wipe(at[0])
	// The empty node finds the cluster through the replica that lacks the value.
	s.Heal()
	s.Cut(at[1:2], []string{at[0], at[2]})
	s.Start(at[0])
	if !s.Node(at[0]).Recovering() {
		s.Fatalf("%s is not recovering although its disk was wiped", at[0])
	}
	if restarted {
		s.Stop(at[0])
		s.Start(at[0])
	}
	s.Heal()
	s.Cut(at[:1], at[1:2])
	s.slow(at[1], at[2], 100*time.Millisecond, 100*time.Millisecond, 0)
	s.expectStrict(at[2], key, "v")
}

// writeTokenOmitsSiblings checks that the token of a write does not cover siblings that the client
// has not seen.
func writeTokenOmitsSiblings(s *stage) {
	key, at := s.pickKey(notes, 0)
	s.Put(sim.Call{Via: at[0], Keyspace: notes, Key: key, Value: "v1"})
	token := s.Put(sim.Call{Via: at[0], Keyspace: notes, Key: key, Value: "v2"})
	s.Put(sim.Call{Via: at[0], Keyspace: notes, Key: key, Value: "v3", Token: token})
	s.Expect(notes, key, "v1", "v3")
}

// contextOutlivesGC holds a context while garbage collection runs, and writes with it shortly
// before it expires.
func contextOutlivesGC(s *stage) {
	key, at := s.pickKey(notes, 0)
	s.Put(sim.Call{Via: at[0], Keyspace: notes, Key: key, Value: "v1"})
	token := s.Get(sim.Call{Via: at[0], Keyspace: notes, Key: key}).Token
	s.Put(sim.Call{Via: at[1], Keyspace: notes, Key: key, Value: "v2", Token: token})
	s.Wait(contextLifetime - detectionDelay)
	s.Put(sim.Call{Via: at[0], Keyspace: notes, Key: key, Value: "v3"})
	s.Put(sim.Call{Via: at[2], Keyspace: notes, Key: key, Value: "v4", Token: token})
	s.Expect(notes, key, "v2", "v3", "v4")
}

// deleteWhileNodeIsDown deletes a key while a replica with its value is down for longer than
// settle_after. The value must not reappear.
func deleteWhileNodeIsDown(s *stage) {
	key, at := s.pickKey(notes, 0)
	token := s.Put(sim.Call{Via: at[0], Keyspace: notes, Key: key, Value: "v", Options: coordinator.Options{W: coordinator.QuorumAll}})
	s.Stop(at[2])
	s.Wait(detectionDelay)
	s.Put(sim.Call{Via: at[0], Keyspace: notes, Key: key, Token: token})
	s.Wait(2 * settleAfter)
	s.Expect(notes, key)
}

// stoppedNodeIsSynced writes while a node is stopped gracefully. With three nodes there are no hints, and a clean
// start has no recovery. The node must still have the writes when it reports that it is synced.
func stoppedNodeIsSynced(s *stage) {
	old, at := s.pickKey(notes, 0)
	token := s.Put(sim.Call{Via: at[0], Keyspace: notes, Key: old, Value: "v", Options: coordinator.Options{W: coordinator.QuorumAll}})
	s.awaitSynced(s.IDs...)
	s.Stop(at[2])
	s.Put(sim.Call{Via: at[0], Keyspace: notes, Key: old, Value: "missed", Token: token})
	s.Put(sim.Call{Via: at[0], Keyspace: buffered, Key: "first", Value: "missed"})
	s.Wait(detectionDelay)
	s.Start(at[2])
	s.awaitSynced(at[2])
	for _, key := range []string{old, "first"} {
		if !s.holds(at[2], key, "missed") {
			s.Errorf("%s is synced, but lacks the last write of %s", at[2], key)
		}
	}
}

// dropWhileNodeIsDown drops a keyspace while a replica is down. That node must delete its data too.
func dropWhileNodeIsDown(s *stage) {
	for i := range 20 {
		key, at := s.pickKey(notes, i)
		s.Put(sim.Call{Via: at[0], Keyspace: notes, Key: key, Value: "v", Options: coordinator.Options{W: coordinator.QuorumAll}})
	}
	away := s.IDs[int(s.opts.Seed)%len(s.IDs)]
	s.Stop(away)
	at := s.IDs[int(s.opts.Seed+1)%len(s.IDs)]
	s.Must(s.Node(at).DropKeyspace(s.Ctx, notes))
	s.Wait(detectionDelay)
	s.Converge()
	s.Wait(time.Minute)
	for _, id := range s.IDs {
		if n := s.Node(id).Keys(); n > 0 {
			s.Errorf("%s still holds %d copies of the keyspace", id, n)
		}
	}
}

// strictReadIgnoresFallbacks reads through a primary that reaches only fallbacks, all of which
// missed a write. The read may fail, but must not return a stale result.
func strictReadIgnoresFallbacks(s *stage) {
	key, at := s.pickKey(notes, 0)
	s.Cut(at[:2], at[2:])
	s.Put(sim.Call{Via: at[0], Keyspace: notes, Key: key, Value: "v", Options: strict()})
	if a, err := s.TryGet(sim.Call{Via: at[2], Keyspace: notes, Key: key, Options: strict()}); err == nil && len(sim.Values(a)) != 1 {
		s.Errorf("%s via %s is %q, want \"v\"", key, at[2], sim.Values(a))
	}
	s.Expect(notes, key, "v")
}

// oneClockIsWrong checks that all nodes accept contexts issued by a node whose clock is an hour
// behind.
func oneClockIsWrong(s *stage) {
	key, at := s.pickKey(notes, 0)
	token := s.Put(sim.Call{Via: at[0], Keyspace: notes, Key: key, Value: "v0"})
	s.SetClock(at[0], -time.Hour, 0)
	s.Wait(contextLifetime / 2)
	last := ""
	for i, id := range at {
		last = fmt.Sprint("v", i+1)
		if _, err := s.TryPut(sim.Call{Via: id, Keyspace: notes, Key: key, Value: last, Token: token}); err != nil {
			s.Errorf("the latest context was rejected: %v", err)
			return
		}
		token = s.Get(sim.Call{Via: at[0], Keyspace: notes, Key: key}).Token
	}
	s.Expect(notes, key, last)
}

// laggingNodeReplacesWrite overwrites a client's own write, which has a sibling, through a node that
// has received neither. Only the sibling may remain, with or without a precondition.
func laggingNodeReplacesWrite(s *stage) {
	first, lagging := s.IDs[0], s.IDs[1]
	for i, ifMatch := range []string{"", "*"} {
		key, _ := s.pickKey(notes, i)
		s.slow(first, lagging, 300*time.Millisecond, 400*time.Millisecond, 0)
		req := coordinator.WriteRequest{Keyspace: notes, Key: []byte(key), IfMatch: ifMatch}
		req.Value.Bytes = []byte("new")
		for _, value := range []string{"sibling", "old"} {
			req.Token = s.Put(sim.Call{Via: first, Keyspace: notes, Key: key, Value: value})
		}
		s.Write(lagging, req)
		s.Expect(notes, key, "new", "sibling")
	}
}

func withFiveSummaries(o *sim.Options) { o.SummaryBytes = 400 }

// summariesRunOut gives a sibling to more keys than the stores have summaries for.
func summariesRunOut(s *stage) {
	const keys = 10
	for i := range keys {
		s.Put(sim.Call{Via: "n1", Keyspace: notes, Key: fmt.Sprint(i), Value: "a"})
	}
	s.Stop(s.IDs...) // a record in memory needs no summary
	s.StartAll()
	s.Wait(detectionDelay)
	for i := range keys {
		s.Put(sim.Call{Via: "n2", Keyspace: notes, Key: fmt.Sprint(i), Value: "b"})
	}
	for i := range keys {
		s.Expect(notes, fmt.Sprint(i), "a", "b")
	}
}
