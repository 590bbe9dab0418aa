package queue

import (
	"errors"

	"dynamo/node/merging/conflict"
	"dynamo/node/replication/coordinator/internal/learn"
	"dynamo/node/replication/coordinator/internal/view"
)

// errLaterWrite ends the repetitions of a delete. No client gets it.
var errLaterWrite = errors.New("a write has followed the delete")

// deleteAll plans a delete without a context. It has got one from its read, to which this adds what has been stored
// since. That of a run gets its first context here. The group must have no drafts.
func (g *commitGroup) deleteAll(e *Entry) error {
	isRepetition := e.FirstTombstone != nil
	if isRepetition && !g.planner.MayRepeatDelete(*e.FirstTombstone) {
		return errLaterWrite
	}
	seen := e.ClientContext.Seen
	hasNewVersions := !seen.Covers(g.snapshot) && learn.MissingDots(g.snapshot, seen).Empty()
	lacksContext := e.run != nil && e.DeletesCurrent
	if isRepetition || ((hasNewVersions || lacksContext) && !e.plannerInput.IsRetry(g.p.Visible(g.snapshot), g.versionLog())) {
		shown, err := g.showSnapshot()
		if err != nil {
			return err
		}
		if err := g.qs.Viewer.SetReaderContext(g.p, &e.Change, g.snapshot, shown); err != nil {
			return err
		}
		e.plannerInput = e.ReplayWrite()
	}
	if lacksContext && len(g.snapshot.Versions) == 0 && !e.NeedsTombstone(g.qs.Peers.Unreachable) { // as in useCurrentValue
		return ErrNothingToDelete
	}
	return g.put(e)
}

// showSnapshot returns what a GET of the snapshot would show.
func (g *commitGroup) showSnapshot() (view.Response, error) {
	p := g.p
	p.Policy.Defers = g.qs.Viewer.Defers(p)
	shown := g.qs.Viewer.VisibleState(g.ctx, conflict.PathRead, p, g.snapshot, false)
	return shown, g.qs.Viewer.CheckMerged(g.ctx, p, shown)
}
