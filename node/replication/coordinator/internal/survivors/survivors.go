// Package survivors looks for the puts that have survived a delete without a context, because another primary stored them
// before the delete arrived there. The coordinator's delete.go has the rules and an example.
package survivors

import (
	"context"
	"time"

	"dynamo/node/base/concurrent"
	"dynamo/node/base/jobs"
	"dynamo/node/merging/replay"
	"dynamo/node/model/causal"
	"dynamo/node/replication/coordinator/internal/calls"
	"dynamo/node/replication/coordinator/internal/learn"
	"dynamo/node/replication/coordinator/internal/outcome"
	"dynamo/node/replication/coordinator/internal/plan"
	"dynamo/node/replication/coordinator/internal/replicas"
)

// A Finder checks the deletes of one node. It is safe for concurrent use.
type Finder struct {
	Learner  *learn.Learner
	Replicas *replicas.Client
	Peers    *calls.Peers
}

// repeatRoundTrips is the time that a repetition needs: one round trip each to wait for the queue, to store the
// tombstone, to look for survivors, and to answer a node that has forwarded the delete.
const repeatRoundTrips = 4

// responseMargin is the time that a response gets for delays other than distance.
const responseMargin = 100 * time.Millisecond

// MarkIfUndone marks the outcome of a delete without a context if a put has survived it.
func (s *Finder) MarkIfUndone(w *learn.State, out outcome.Outcome) outcome.Outcome {
	if out.Inexact == "" && !w.Partial && s.isUndone(w, out) {
		out.Inexact = replay.InexactDelete
	}
	return out
}

// LooksForSurvivors reports whether the other primaries are read after the write.
func LooksForSurvivors(w *learn.State, out outcome.Outcome) bool {
	// A client that asks for less than a majority does not want to wait for the other primaries.
	writesMajority := !w.Plan.LocalW && w.Plan.W >= w.Plan.Majority()
	return w.DeletesAll && !out.Replayed && w.HintFor == "" && writesMajority
}

// isUndone reports whether a concurrent put has survived a delete without a context, which has just been stored.
func (s *Finder) isUndone(w *learn.State, out outcome.Outcome) bool {
	if !LooksForSurvivors(w, out) {
		return false
	}
	p := w.Plan
	nodes := s.Peers.Reachable(p.Primaries())
	// The reads and the response each get half of the time, and each needs a round trip and a margin.
	timeout := time.Until(s.Peers.Deadline(w.Ctx)) / 2
	roundTrip := s.Peers.LongestRoundTrip(nodes...)
	lacksTime := timeout < roundTrip+roundTrip/10
	if lacksTime {
		timeout /= 2 // the response comes first, so only the nearer primaries can answer
	}
	// The delete has its quorum, so it does not wait until a node counts as silent, unless it needs all of them.
	// A primary that does not have the delete yet must be read twice.
	if p.W < len(p.Primaries()) {
		timeout = min(timeout, 2*roundTrip+responseMargin)
	}
	ctx, cancel := context.WithTimeout(w.Ctx, timeout)
	defer cancel()
	copies := make([]causal.Object, len(nodes))
	concurrent.ForEach(len(nodes), len(nodes), func(i int) { copies[i] = s.copyAfter(ctx, &p, nodes[i], out.Object) })

	o := out.Object
	for _, other := range copies {
		o = o.JoinTraced(other)
	}
	if !s.mayHaveSurvivor(w, o, out.Dot) {
		return false
	}
	if p.IsPrimary(s.Peers.Self) {
		s.Learner.CatchUp(w, o) // a repetition covers only what this node has
	}
	return true
}

// mayHaveSurvivor reports whether a put in o has survived the tombstone, or the time is too short to rule that out.
func (s *Finder) mayHaveSurvivor(w *learn.State, o causal.Object, tombstone causal.Dot) bool {
	ctx, cancel := s.FollowUpContext(w)
	defer cancel()
	log := s.Replicas.NewLog(ctx, &w.Plan.Plan)
	if replay.SurvivesDelete(w.Plan.Visible(o), log, tombstone) {
		return true
	}
	return log.Incomplete() && ctx.Err() != nil
}

// FollowUpContext limits a step after the first tombstone has its quorum, so that the client gets a marked success and
// not a timeout. It leaves one round trip to look for survivors, and one to answer a node that has forwarded the delete.
func (s *Finder) FollowUpContext(w *learn.State) (context.Context, context.CancelFunc) {
	peers := s.Peers
	left := time.Until(peers.Deadline(w.Ctx))
	roundTrip := peers.LongestRoundTrip(peers.Reachable(w.Plan.Primaries())...)
	return context.WithTimeout(w.Ctx, left-2*roundTrip-min(responseMargin, left/2))
}

// copyAfter waits until a node has received the object sent, and returns its copy. The result is zero if the two are
// equal, or if the node does not answer. If the wait fails, it is the last copy seen, which may already have a survivor.
func (s *Finder) copyAfter(ctx context.Context, p *plan.Request, node string, sent causal.Object) causal.Object {
	var last causal.Object
	for pause := time.Millisecond; ; pause *= 2 {
		o, err := s.Replicas.CopyOf(ctx, node, &p.Plan, sent.Hash(), causal.Object{})
		if err != nil {
			return last
		}
		if o.IsZero() || o.Context.Covers(sent.Context) || !jobs.Pause(ctx, pause) {
			return o
		}
		last = o
	}
}

// HasTimeToRepeat reports whether a delete can be repeated before its deadline.
func (s *Finder) HasTimeToRepeat(w *learn.State) bool {
	peers := s.Peers
	roundTrip := peers.LongestRoundTrip(peers.Reachable(w.Plan.Primaries())...)
	return time.Until(peers.Deadline(w.Ctx)) >= repeatRoundTrips*roundTrip
}
