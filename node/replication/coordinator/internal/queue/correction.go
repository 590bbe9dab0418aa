package queue

import (
	"errors"
	"slices"
	"sync"

	"dynamo/node/merging/conflict"
	"dynamo/node/merging/replay"
	"dynamo/node/model/causal"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator/internal/classify"
	"dynamo/node/replication/coordinator/internal/plan"
)

// mergeCorrection plans a correction as a change from the state that was read for it, and merges that with
// the writes since. If it returns false and no error, the correction is a revert that must replace them.
func (g *commitGroup) mergeCorrection(e *Entry) (merged bool, err error) {
	ch := e.Change
	if !g.planner.Deferred().Empty() {
		return false, g.refuseUnreachable() // the deferred siblings may include a correction
	}
	err = replay.ErrUnmerged // the result without exact merges
	if ch.Exact && g.qs.Merger.Exact(g.p.Policy) {
		mayMerge := !ch.Correction.Revert || !g.hasVotedWriteSince(ch.ClientContext)
		e.plannerInput.GrowthErr = g.checkPutQuota(e)
		e.planned, err = g.planner.PutCorrection(e.plannerInput, redosOf(g.p), mayMerge)
	}
	switch {
	case err == nil:
		g.closed = true
		return true, nil
	case conflict.IsTransient(err) || g.planner.Unreachable(err) || isOverQuota(err):
		return false, g.refusal(ch, err)
	case ch.Correction.Revert && !errors.Is(err, replay.ErrCorrected):
		return false, nil
	}
	// Snapshot.Store turns this into ErrSnapshotOutdated, and the correction is computed again.
	return false, &problem.Error{Code: problem.PreconditionFailed, Detail: err.Error()}
}

// hasVotedWriteSince reports whether the snapshot has a conditional write that the holder of t has not seen.
// Their dots come from actors that belong to no disk; see replica.Voter.ProposalActor.
func (g *commitGroup) hasVotedWriteSince(t causal.Token) bool {
	unseen := g.snapshot.Basis().All().Minus(t.Seen.All())
	return slices.ContainsFunc(unseen, func(r causal.Range) bool { return g.p.View.OwnerOf(r.Actor.Node) == "" })
}

// redosOf returns a function that recognizes the ids of the redos in a keyspace.
func redosOf(p plan.Request) func(causal.WriteID) bool {
	ids := sync.OnceValue(func() map[causal.WriteID]bool {
		ids := make(map[causal.WriteID]bool)
		for _, since := range p.View.Bindings(p.Keyspace.Name) {
			for number := 1; number <= classify.MaxRedos; number++ {
				ids[classify.Redo(since, number).ID()] = true
			}
		}
		return ids
	})
	return func(id causal.WriteID) bool { return ids()[id] }
}
