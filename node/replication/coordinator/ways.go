package coordinator

// A write is stored in one of four ways. This file has the tests that choose among them, from the write's class and
// the moment:
//
//	               by itself                      with the others of its batch
//	-------------  -----------------------------  --------------------------------------
//	directly       the rest (direct.go)           fitsBatch (batchwrite.go)
//	in its queue   boundForQueue (queue.go)       needsRun and fitsRun (runs.go)
//
// A write can only move down and to the left: to the queue if its key turns out to be busy, and out of its batch if it
// meets anything unusual. It has stored nothing when it moves. In the queue, needsVote adds a Paxos round.

import (
	"slices"

	"dynamo/node/merging/replay"
	"dynamo/node/model/causal"
)

// boundForQueue reports whether the write is already known to need the key's queue.
func (w *write) boundForQueue() bool { return w.kind.alwaysQueued() || w.busy }

// checkBusy sets w.busy. It ignores a read error, which storing the write reports.
func (w *write) checkBusy() {
	if w.exact && !w.kind.alwaysQueued() && w.refreshCopy() == nil {
		w.busy = w.needsQueue(w.known)
	}
}

// needsQueue reports whether the key is busy: whether o, this node's copy, is such that the exact write
// cannot be stored directly.
func (w *write) needsQueue(o causal.Object) bool {
	o = w.p.Visible(o)
	if w.deletesCurrent {
		// Only in the queue can the delete come between two operations. But the queue may be in another zone, so
		// a delete with a local quorum goes there only if the key shows that it is in use.
		return !w.p.LocalW || o.HasCheckpoint() || o.HasDeferred() || len(o.Operations()) > 0
	}
	hasRoom := w.c.settings.Local.CheckRoom(w.p.Policy, o.WithoutMarkers().Versions) == nil
	return !hasRoom || replay.NeedsQueue(o, w.replayWrite(), w.c.settings.Limits.MaxSiblings)
}

// needsVote reports whether a majority of the primaries decides a write of the given kind. It does not
// where the request or its keyspace asks for more availability than a majority has.
func needsVote(p *requestPlan, kind writeKind) bool {
	if kind != kindConditional {
		return false
	}
	return !p.Sloppy || votesWith(p, p.W, p.LocalW)
}

// votesByDefault reports whether a majority decides the key's conditional writes that set no quorums.
func votesByDefault(p *requestPlan) bool { return votesWith(p, p.Keyspace.W, false) }

// votesWith reports whether a majority decides a sloppy conditional write with the write quorum w.
func votesWith(p *requestPlan, w int, localQuorum bool) bool {
	if len(p.List) == 1 {
		return true // in a cluster of one node, a vote costs no availability
	}
	// A majority of fewer than three does not survive the loss of a node.
	tooFewVoters := slices.ContainsFunc(p.Voters(), func(set []string) bool { return len(set) < 3 })
	return !tooFewVoters && !localQuorum && w >= p.majority()
}

// isOrdinary reports whether the write needs nothing that only Write offers.
func (w *write) isOrdinary() bool { return !w.conditional() && !w.ReturnValue && !w.partial && !w.late }

// fitsBatch reports whether the write may be stored directly together with others, unless it needs a hint.
func (w *write) fitsBatch() bool {
	return w.isOrdinary() && !w.needsRun()
}

// needsHint reports whether a fallback would get the write. Hints cannot be batched. Such a write runs as a
// separate request, so that the client cannot submit writes faster than their hints are sent.
func (w *write) needsHint() bool {
	return len(w.p.Fallbacks()) > 0 && slices.ContainsFunc(w.p.Primaries(), w.c.peers.Unreachable)
}

// needsRun reports whether a write of a batch is already known to need the key's queue.
func (w *write) needsRun() bool { return w.alwaysInRun() || w.busy }

// alwaysInRun reports whether a batch sends the write to the key's queue even if the key is not busy.
func (cl class) alwaysInRun() bool { return cl.kind.alwaysQueued() || cl.deletesAll }

// fitsRun reports whether the write may be sent to its host together with others.
func (w *write) fitsRun() bool {
	staysInZone := w.p.LocalW && !w.boundForQueue()
	return w.isOrdinary() && !staysInZone
}
