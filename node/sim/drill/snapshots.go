package drill

import (
	"dynamo/node/sim"
	"dynamo/node/sim/linear"
	"dynamo/node/wire"
)

// snapshotDrills check that a restored snapshot does not vote, and that a node which has only restarted does.
func snapshotDrills() []Drill {
	return []Drill{
		scripted("restored-disk-is-asked", linear.OneWinner, restoredDiskIsAsked),
		scripted("snapshot-lacks-last-vote", linear.OneWinner, snapshotLacksLastVote),
		scripted("snapshot-of-stopped-node", linear.OneWinner, snapshotOfStoppedNode),
		scripted("snapshot-starts-twice", linear.OneWinner, snapshotStartsTwice),
		scripted("snapshot-has-loser", linear.OneWinner, snapshotHasLoser),
		scripted("restart-beside-failure", linear.Available, restartBesideFailure),
		scripted("all-primaries-reboot", linear.Available, allPrimariesReboot),
	}
}

// kill ends a node's process. Its machine keeps running.
func (x *script) kill(node rune) { x.Crash(x.id(node), 100) }

// restore reboots a node with an earlier snapshot of its disk, and waits until it has recovered.
func (x *script) restore(node rune, snapshot *sim.Disk) {
	x.Crash(x.id(node), 0)
	x.Restore(x.id(node), snapshot)
	x.awaitRecovery(x.id(node))
}

func (x *script) isolate(nodes string) {
	var ids []string
	rest := x.IDs
	for _, node := range nodes {
		ids, rest = append(ids, x.id(node)), without(rest, x.id(node))
	}
	x.Heal()
	x.Cut(ids, rest)
}

// decideWithoutC has a write chosen by a and b, of which no other node learns anything. a is then cut off,
// and b is killed.
func decideWithoutC(x *script) {
	x.block(copiesData)
	x.must(linear.Acknowledged, x.create(), 'a', among("ab"))
	x.kill('b')
	x.isolate("a")
	x.block(nil)
}

// askRestoredDisk starts b from a snapshot, and asks it and c for a second winner.
func askRestoredDisk(x *script, snapshot *sim.Disk) {
	x.Restore(x.id('b'), snapshot)
	askAfterStart(x)
}

func askAfterStart(x *script) {
	x.awaitRecovery(x.id('b'))
	x.Wait(detectionDelay)
	x.try(x.create(), 'c', among("abc"))
}

// restoredDiskIsAsked restores b on a machine that has rebooted, and so has no witness.
func restoredDiskIsAsked(x *script) {
	snapshot := x.Snapshot(x.id('b'))
	decideWithoutC(x)
	x.Reboot(x.id('b'))
	askRestoredDisk(x, snapshot)
}

// snapshotLacksLastVote takes the snapshot between the promise of b and its last vote.
func snapshotLacksLastVote(x *script) {
	x.block(copiesData)
	accept := x.hold('a', wire.KindAccept, 'b')
	answer := x.start(x.create(), 'a', among("ab"))
	x.await(accept)
	snapshot := x.Snapshot(x.id('b'))
	x.deliver(accept)
	if got := answer().outcome; got != linear.Acknowledged {
		x.Fatalf("the first write is %v", got)
	}
	x.kill('b')
	x.isolate("a")
	x.block(nil)
	askRestoredDisk(x, snapshot)
}

// snapshotOfStoppedNode takes the snapshot after a graceful shutdown. Only a sees b run again, so the other
// nodes know nothing that is newer than the snapshot.
func snapshotOfStoppedNode(x *script) {
	for range 10 { // the first process makes more stamps than the second
		x.try(x.key.Outdated(), 'a', among("ab"))
	}
	x.Stop(x.id('b'))
	snapshot := x.Snapshot(x.id('b'))
	x.isolate("ab")
	x.Start(x.id('b'))
	decideWithoutC(x)
	x.Restore(x.id('b'), snapshot)
	x.Start(x.id('b'))
	x.Wait(recoveryTimeout)
	x.try(x.create(), 'c', among("abc"))
}

// snapshotStartsTwice kills b again before it has copied from a. Its disk then agrees with the witness.
func snapshotStartsTwice(x *script) {
	snapshot := x.Snapshot(x.id('b'))
	decideWithoutC(x)
	x.Restore(x.id('b'), snapshot)
	x.awaitRecovery(x.id('b'))
	x.kill('b')
	askAfterStart(x)
}

// snapshotHasLoser restores a proposal that a round of all primaries has overruled, so that they have no
// records any more. b reboots too, and copies from a before a has dropped the proposal.
func snapshotHasLoser(x *script) {
	leaveLoser(x)
	snapshot := x.Snapshot(x.id('a'))
	x.must(linear.Acknowledged, x.key.Put(x.read('b')), 'b', route{prepare: "bc", accept: "abc", apply: "abc", release: "abc"})
	x.block(func(r sim.Request) bool { return r.From == x.id('a') && r.Message.Kind() == wire.KindVotesGet })
	x.Crash(x.id('a'), 0)
	x.Restore(x.id('a'), snapshot)
	x.Start(x.id('a'))
	x.Crash(x.id('b'), 0)
	x.awaitRecovery(x.id('b'))
	x.block(nil)
	x.awaitRecovery(x.id('a'))
	x.complete('b', "abc")
}

// restartBesideFailure kills and stops b while a is down. b and c must go on deciding.
func restartBesideFailure(x *script) {
	v := x.must(linear.Acknowledged, x.create(), 'a', among("ab"))
	x.Crash(x.id('a'), 0)
	for _, end := range []func(){func() { x.kill('b') }, func() { x.Stop(x.id('b')) }} {
		end()
		x.Start(x.id('b'))
		x.Wait(recoveryTimeout + detectionDelay)
		v = x.expectDecided(x.key.Put(v), 'c', "bc")
	}
}

// allPrimariesReboot takes every witness away. Once the primaries have met, two of them suffice again, even
// if one is then killed.
func allPrimariesReboot(x *script) {
	v := x.must(linear.Acknowledged, x.create(), 'a', among("ab"))
	x.PowerCut(x.nodes[:3]...)
	x.awaitRecovery(x.nodes[:3]...)
	x.Wait(detectionDelay)
	x.Crash(x.id('a'), 0)
	x.kill('b')
	x.awaitRecovery(x.id('b'))
	x.Wait(detectionDelay)
	x.expectDecided(x.key.Put(v), 'c', "bc")
}

func (x *script) expectDecided(w *linear.Write, via rune, nodes string) linear.Version {
	got := x.try(w, via, among(nodes))
	if got.outcome != linear.Acknowledged {
		x.Errorf("%s: %v via %c is %v", linear.Available, w, via, got.outcome)
	}
	return got.version
}
