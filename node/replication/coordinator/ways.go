package coordinator

// A write is stored in one of four ways. This file has the tests that choose among them, from the write's class and
// the moment:
//
//	               by itself                      with the others of its batch
//	-------------  -----------------------------  --------------------------------------
//	directly       the rest (package direct)      fitsBatch (batchwrite.go)
//	in its queue   boundForQueue (package queue)  needsRun and fitsRun (runs.go)
//
// A write can only move down and to the left: to the queue if its key turns out to be busy, and out of its batch if it
// meets anything unusual. It has stored nothing when it moves. In the queue, NeedsVote adds a Paxos round.

// boundForQueue reports whether the write is already known to need the key's queue.
func (w *write) boundForQueue() bool { return w.Kind.AlwaysQueued() || w.Busy }

// isOrdinary reports whether the write needs nothing that only Write offers.
func (w *write) isOrdinary() bool { return !w.Conditional() && !w.ReturnValue && !w.Partial && !w.Late }

// fitsBatch reports whether the write may be stored directly together with others, unless it needs a hint.
func (w *write) fitsBatch() bool {
	return w.isOrdinary() && !w.needsRun()
}

// needsRun reports whether a write of a batch is already known to need the key's queue.
func (w *write) needsRun() bool { return w.alwaysInRun() || w.Busy }

// alwaysInRun reports whether a batch sends the write to the key's queue even if the key is not busy.
func (w *write) alwaysInRun() bool { return w.Kind.AlwaysQueued() || w.DeletesAll }

// fitsRun reports whether the write may be sent to its host together with others.
func (w *write) fitsRun() bool {
	staysInZone := w.Plan.LocalW && !w.boundForQueue()
	return w.isOrdinary() && !staysInZone
}
