package drill

import (
	"time"

	"dynamo/node/model/wire"
	"dynamo/sim"
	"dynamo/sim/linear"
)

// snapshotDrills check that a snapshot which is restored while the other nodes are up makes no second winner,
// and that a node which has only restarted votes at once.
func snapshotDrills() []Drill {
	return []Drill{
		scripted("restored-disk-is-asked", linear.OneWinner, restoredDiskIsAsked),
		scripted("snapshot-of-stopped-node", linear.OneWinner, snapshotOfStoppedNode),
		scripted("snapshot-starts-twice", linear.OneWinner, snapshotStartsTwice),
		scripted("snapshot-has-loser", linear.OneWinner, snapshotHasLoser),
		scripted("restart-beside-failure", linear.Available, restartBesideFailure),
		scripted("failure-during-restart", linear.Available, failureDuringRestart),
		scripted("loss-during-restart", linear.Available, lossDuringRestart),
		scripted("restart-beside-new-disk", linear.Available, restartBesideNewDisk),
		scripted("two-primaries-return", linear.Available, twoPrimariesReturn),
		scripted("majority-pauses", linear.Available, majorityPauses),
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

// decideWithoutC has a write chosen by a and b, of which no other node learns anything. b is then killed.
func decideWithoutC(x *script) {
	x.block(copiesData)
	x.must(linear.Acknowledged, x.create(), 'a', among("ab"))
	x.kill('b')
}

// askWithoutA starts b, and asks it and c for a second winner before b can catch up. a is up, but gets no message
// of that round.
func askWithoutA(x *script) {
	x.Start(x.id('b'))
	x.Wait(time.Second)
	x.try(x.create(), 'c', among("bc"))
	x.block(nil)
}

func restoredDiskIsAsked(x *script) {
	snapshot := x.Snapshot(x.id('b'))
	decideWithoutC(x)
	x.Restore(x.id('b'), snapshot)
	askWithoutA(x)
}

// snapshotOfStoppedNode takes the snapshot after a graceful shutdown. The other nodes have seen b run since.
func snapshotOfStoppedNode(x *script) {
	x.Stop(x.id('b'))
	snapshot := x.Snapshot(x.id('b'))
	x.Start(x.id('b'))
	decideWithoutC(x)
	x.Restore(x.id('b'), snapshot)
	askWithoutA(x)
}

// snapshotStartsTwice stops b gracefully before it has caught up with a.
func snapshotStartsTwice(x *script) {
	snapshot := x.Snapshot(x.id('b'))
	decideWithoutC(x)
	x.Restore(x.id('b'), snapshot)
	x.Start(x.id('b'))
	x.Stop(x.id('b'))
	askWithoutA(x)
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
	x.try(x.create(), 'b', among("abc")) // must not complete the proposal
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
		x.Boot(x.id('b'))
		x.Wait(time.Second)
		v = x.expectDecided(x.key.Put(v), 'c', "bc")
	}
}

// failureDuringRestart restarts b with a proposal on its disk. a falls silent while b copies its votes, in each
// step of the copy. b and c must go on deciding.
func failureDuringRestart(x *script) {
	var v linear.Version
	for _, step := range []wire.Kind{wire.KindVoteBarrier, wire.KindVotesGet} {
		v = x.must(linear.Acknowledged, x.key.Put(v), 'c', route{prepare: "abc", accept: "abc", apply: "abc"})
		x.kill('b')
		unanswered := x.hold('b', step, 'a')
		x.Boot(x.id('b'))
		x.await(unanswered)
		x.Pause(x.id('a'))
		x.Wait(time.Second)
		began := x.opts.Now()
		v = x.expectDecided(x.key.Put(v), 'c', "bc")
		if waited := x.opts.Now().Sub(began); waited > time.Second {
			x.Errorf("%s: a write has waited %v for an unanswered %v", linear.Available, waited, step)
		}
		x.Resume(x.id('a'))
		x.Converge()
	}
}

// lossDuringRestart is like failureDuringRestart, but a keeps running, and only one message to it is lost.
func lossDuringRestart(x *script) {
	var v linear.Version
	for _, step := range []wire.Kind{wire.KindVoteBarrier, wire.KindVotesGet} {
		v = x.must(linear.Acknowledged, x.key.Put(v), 'c', route{prepare: "abc", accept: "abc", apply: "abc"})
		x.kill('b')
		lost := x.hold('b', step, 'a')
		x.Boot(x.id('b'))
		x.await(lost)
		x.Wait(time.Second)
		began := x.opts.Now()
		v = x.expectDecided(x.key.Put(v), 'c', "bc")
		if waited := x.opts.Now().Sub(began); waited > time.Second {
			x.Errorf("%s: a write has waited %v for a lost %v", linear.Available, waited, step)
		}
		x.Converge()
	}
}

// restartBesideNewDisk restarts b while a is filling a new disk. b is behind a, which cannot vote.
func restartBesideNewDisk(x *script) {
	v := x.must(linear.Acknowledged, x.create(), 'a', among("abc"))
	x.block(copiesData)
	x.Crash(x.id('a'), 0)
	x.Wipe(x.id('a'))
	x.Start(x.id('a'))
	x.kill('b')
	x.Boot(x.id('b'))
	x.Wait(time.Second)
	x.expectDecided(x.key.Put(v), 'c', "abc")
	x.block(nil)
}

// twoPrimariesReturn cuts the power of all primaries. Two of them start again, and decide before they have caught
// up with each other.
func twoPrimariesReturn(x *script) {
	v := x.must(linear.Acknowledged, x.create(), 'a', among("ab"))
	x.block(copiesData)
	for _, node := range "abc" {
		x.Crash(x.id(node), 0)
	}
	x.Boot(x.id('b'))
	x.Boot(x.id('c'))
	x.Wait(time.Second)
	x.expectDecided(x.key.Put(v), 'c', "bc")
	x.block(nil)
}

// majorityPauses pauses b and c for longer than a round waits, but not as long as the client does.
func majorityPauses(x *script) {
	v := x.must(linear.Acknowledged, x.create(), 'a', among("abc"))
	x.Wait(time.Second) // a recent reply would keep b and c from becoming suspect
	x.Pause(x.id('b'), x.id('c'))
	answer := x.start(x.key.Put(v), 'a', among("abc"))
	x.Wait(2 * time.Second)
	x.Resume(x.id('b'), x.id('c'))
	if got := answer().outcome; got != linear.Acknowledged {
		x.Errorf("%s: a write that outlasts a pause is %v", linear.Available, got)
	}
}

func (x *script) expectDecided(w *linear.Write, via rune, nodes string) linear.Version {
	got := x.try(w, via, among(nodes))
	if got.outcome != linear.Acknowledged {
		x.Errorf("%s: %v via %c is %v", linear.Available, w, via, got.outcome)
	}
	return got.version
}
