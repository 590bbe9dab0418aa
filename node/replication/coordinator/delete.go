package coordinator

// A delete without a context means whatever the key has, so it first reads the key. With exact merges, a write that it
// has not seen would bring the value back, or a part of it. Three rules prevent that:
//
//  1. The delete runs in the key's queue, and covers all that the queue has stored. So each operation comes either
//     before it or after it. If the delete needs a vote, the queue stands still during the round, up to holdLimit.
//  2. The put of a client's update is refused by a node that has the delete; see WriteRequest.RefuseIfGone.
//  3. Another primary may store a put before the delete arrives there. So the coordinator then reads the other primaries.
//     If a put has survived, the delete is repeated, or its response is marked.
//
// A put that arrives after that read survives unnoticed by the delete. Its merge marks the value; see replay/survivors.go.
//
// Example: n1 stores the tombstone a:2, while n3 stores the put c:1. Both have seen a:1. n1 finds c:1 on n3, and the
// second tombstone a:3 covers it. The put began before the delete was answered, so it may count as the earlier request.
// But if a client has meanwhile found the key deleted and has written it, a:3 would remove that write too. The delete
// is then not repeated. A write that is stored beside a:3 survives it, like any concurrent change.

import (
	"context"
	"errors"
	"time"

	"dynamo/node/base/concurrent"
	"dynamo/node/base/jobs"
	"dynamo/node/merging/conflict"
	"dynamo/node/merging/replay"
	"dynamo/node/model/causal"
)

// maxDeleteRepeats limits how often a delete is repeated because a put has survived it.
const maxDeleteRepeats = 5

// repeatRoundTrips is the time that a repetition needs: one round trip each to wait for the queue, to store the
// tombstone, to look for survivors, and to answer a node that has forwarded the delete.
const repeatRoundTrips = 4

// responseMargin is the time that a response gets for delays other than distance.
const responseMargin = 100 * time.Millisecond

// errLaterWrite ends the repetitions of a delete. No client gets it.
var errLaterWrite = errors.New("a write has followed the delete")

// coordinateDelete is the path of kindDelete. It is that of kindDirect, with a step before the delete is stored and one
// after.
func (w *write) coordinateDelete() (outcome, error) {
	f, err := w.learn()
	if err != nil {
		return outcome{}, err
	}
	if out, isAnswered, err := w.answerIfRetry(f); isAnswered {
		return out, err
	}
	nothingToDelete, err := w.useCurrentValue(f)
	if err != nil {
		return outcome{}, err
	}
	out := outcome{token: w.Token}
	if !nothingToDelete {
		if out, err = w.store(); err != nil {
			return outcome{}, err
		}
		out = w.repeatIfUndone(out)
	}
	out.inexact = MarkPartial(out.inexact, w.partial)
	return out, nil
}

// useCurrentValue gives the delete the context of its read. nothingToDelete means that this has found no version, so
// that no write is needed.
func (w *write) useCurrentValue(f findings) (nothingToDelete bool, err error) {
	o := f.Object
	w.hasFreshCopy = false // a merge can take long
	if f.readErr != nil {
		if own, _ := w.readLocalCopy(); own.isLost {
			return false, w.setDeleteContext(w.ctx, o) // the tombstone takes the place of the lost value
		}
		return false, f.readErr
	}
	if w.exact && w.replayWrite().IsRetry(w.p.Visible(o), w.versionLog()) {
		return false, nil // the planner finds its first attempt too
	}
	// A keyed delete is stored even then. Without its receipt, a retry would delete a later value.
	nothingToDelete = len(o.Versions) == 0 && !w.keyed
	return nothingToDelete, w.setDeleteContext(w.ctx, o)
}

// setDeleteContext gives a delete the context of a client that has read o. A merge of o ends with ctx.
func (w *write) setDeleteContext(ctx context.Context, o causal.Object) (err error) {
	var shown Response
	if w.exact {
		shown, o, err = w.c.show(ctx, conflict.PathRead, w.p, o, false)
		if err != nil {
			return err
		}
	}
	return w.c.setReaderContext(w.p, &w.change, o, shown)
}

// deleteAll plans a delete without a context. It has got one from its read, to which this adds what has been stored
// since. That of a run gets its first context here. The group must have no drafts.
func (g *commitGroup) deleteAll(e *queueEntry) error {
	isRepetition := e.firstTombstone != nil
	if isRepetition && !g.planner.MayRepeatDelete(*e.firstTombstone) {
		return errLaterWrite
	}
	seen := e.clientContext.Seen
	hasNewVersions := !seen.Covers(g.snapshot) && missingDots(g.snapshot, seen).Empty()
	lacksContext := e.run != nil && e.deletesCurrent
	if isRepetition || ((hasNewVersions || lacksContext) && !e.plannerInput.IsRetry(g.p.Visible(g.snapshot), g.versionLog())) {
		shown, err := g.showSnapshot()
		if err != nil {
			return err
		}
		if err := g.c.setReaderContext(g.p, &e.change, g.snapshot, shown); err != nil {
			return err
		}
		e.plannerInput = e.replayWrite()
	}
	if lacksContext && len(g.snapshot.Versions) == 0 && !e.keyed { // as in useCurrentValue
		return errNothingToDelete
	}
	return g.put(e)
}

// showSnapshot returns what a GET of the snapshot would show.
func (g *commitGroup) showSnapshot() (Response, error) {
	p := g.p
	p.Policy.Defers = g.c.defers(p)
	shown := g.c.visibleState(g.ctx, conflict.PathRead, p, g.snapshot, false)
	return shown, g.c.checkMerged(g.ctx, p, shown)
}

// markIfUndone marks the outcome of a delete without a context if a put has survived it.
func (w *write) markIfUndone(out outcome) outcome {
	if out.inexact == "" && !w.partial && w.isUndone(out) {
		out.inexact = replay.InexactDelete
	}
	return out
}

// looksForSurvivors reports whether the other primaries are read after the write.
func (w *write) looksForSurvivors(out outcome) bool {
	// A client that asks for less than a majority does not want to wait for the other primaries.
	writesMajority := !w.p.LocalW && w.p.W >= w.p.majority()
	return w.deletesAll && !out.replayed && w.hintFor == "" && writesMajority
}

// isUndone reports whether a concurrent put has survived a delete without a context, which has just been stored.
func (w *write) isUndone(out outcome) bool {
	if !w.looksForSurvivors(out) {
		return false
	}
	c, p := w.c, w.p
	nodes := c.peers.Reachable(p.Primaries())
	// The reads and the response each get half of the time, and each needs a round trip and a margin.
	timeout := time.Until(c.peers.Deadline(w.ctx)) / 2
	roundTrip := c.peers.LongestRoundTrip(nodes...)
	lacksTime := timeout < roundTrip+roundTrip/10
	if lacksTime {
		timeout /= 2 // the response comes first, so only the nearer primaries can answer
	}
	// The delete has its quorum, so it does not wait until a node counts as silent, unless it needs all of them.
	// A primary that does not have the delete yet must be read twice.
	if p.W < len(p.Primaries()) {
		timeout = min(timeout, 2*roundTrip+responseMargin)
	}
	ctx, cancel := context.WithTimeout(w.ctx, timeout)
	defer cancel()
	copies := make([]causal.Object, len(nodes))
	concurrent.ForEach(len(nodes), len(nodes), func(i int) { copies[i] = c.copyAfter(ctx, &p, nodes[i], out.object) })

	o := out.object
	for _, other := range copies {
		o = o.JoinTraced(other)
	}
	if !w.mayHaveSurvivor(o, out.dot) {
		return false
	}
	if p.IsPrimary(c.settings.Self) {
		w.catchUp(o) // a repetition covers only what this node has
	}
	return true
}

// mayHaveSurvivor reports whether a put in o has survived the tombstone, or the time is too short to rule that out.
func (w *write) mayHaveSurvivor(o causal.Object, tombstone causal.Dot) bool {
	ctx, cancel := w.followUpContext()
	defer cancel()
	log := w.c.replicas.NewLog(ctx, &w.p.Plan)
	if replay.SurvivesDelete(w.p.Visible(o), log, tombstone) {
		return true
	}
	return log.Incomplete() && ctx.Err() != nil
}

// followUpContext limits a step after the first tombstone has its quorum, so that the client gets a marked success and
// not a timeout. It leaves one round trip to look for survivors, and one to answer a node that has forwarded the delete.
func (w *write) followUpContext() (context.Context, context.CancelFunc) {
	peers := w.c.peers
	left := time.Until(peers.Deadline(w.ctx))
	roundTrip := peers.LongestRoundTrip(peers.Reachable(w.p.Primaries())...)
	return context.WithTimeout(w.ctx, left-2*roundTrip-min(responseMargin, left/2))
}

// copyAfter waits until a node has received the object sent, and returns its copy. The result is zero if the two are
// equal, or if the node does not answer. If the wait fails, it is the last copy seen, which may already have a survivor.
func (c *Coordinator) copyAfter(ctx context.Context, p *requestPlan, node string, sent causal.Object) causal.Object {
	var last causal.Object
	for pause := time.Millisecond; ; pause *= 2 {
		o, err := c.replicas.CopyOf(ctx, node, &p.Plan, sent.Hash(), causal.Object{})
		if err != nil {
			return last
		}
		if o.IsZero() || o.Context.Covers(sent.Context) || !jobs.Pause(ctx, pause) {
			return o
		}
		last = o
	}
}

// repeatIfUndone repeats a delete without a context, which this node has stored, while its outcome says that a put has
// survived. A delete with an idempotency key or a condition must be stored at most once, so it keeps the mark.
func (w *write) repeatIfUndone(out outcome) outcome {
	if !w.deletesAll || w.IdempotencyKey != "" || w.conditional() {
		return out
	}
	w.firstTombstone = new(out.dot)
	for repeats := 0; out.inexact == replay.InexactDelete && repeats < maxDeleteRepeats; repeats++ {
		if !w.hasTimeToRepeat() {
			break // the marked outcome is better than a 503
		}
		next, err := w.repeatDelete()
		if err != nil {
			break // the previous outcome has its quorum, and its mark says that the key may have a value
		}
		out = w.markIfUndone(next)
	}
	return out
}

func (w *write) repeatDelete() (outcome, error) {
	ctx, cancel := w.followUpContext()
	defer cancel()
	repetition := *w
	repetition.ctx = ctx
	return repetition.storeInQueue()
}

func (w *write) hasTimeToRepeat() bool {
	peers := w.c.peers
	roundTrip := peers.LongestRoundTrip(peers.Reachable(w.p.Primaries())...)
	return time.Until(peers.Deadline(w.ctx)) >= repeatRoundTrips*roundTrip
}
