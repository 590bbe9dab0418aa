package queue

// A commit group starts from this node's copy of the key, and gathers what its entries need (learn/needs.go).
//
// The snapshot is the join of all replies. The nodes that have answered determine which operations can run:
//
//	a majority of the primaries                    any operation
//	fewer, but some reply has a primary's value    any operation, marked as partial
//	no reply has a primary's value                 only additions (addition.go), marked, and without a value
//	fewer nodes than the lesser of R and W         nothing

import (
	"context"
	"maps"
	"slices"

	"dynamo/internal/slicesx"
	"dynamo/node/model/causal"
	"dynamo/node/model/quorum"
	"dynamo/node/replication/coordinator/internal/classify"
	"dynamo/node/replication/coordinator/internal/learn"
)

// readOwnCopy starts g.snapshot and g.receipts with what this node has.
func (g *commitGroup) readOwnCopy(entries []*Entry) error {
	g.findRunReceipts(entries) // first, so that the snapshot includes their writes
	own, err := g.qs.Learner.ReadLocalCopy(&entries[0].State)
	g.snapshot, g.ownHash, g.isLost = own.Object, own.Hash, own.IsLost
	if err == nil {
		g.releaseUnusedMemory()
	}
	return err
}

// takeSnapshot completes g.snapshot and g.receipts. incomplete means that versions are still missing, and that a
// node which did not answer may have them. A failed quorum read is not an error here, because some entries
// can do without it; see g.ReadErr.
func (g *commitGroup) takeSnapshot(entries []*Entry) (incomplete bool, err error) {
	var n learn.Needs
	if g.p.Voted {
		// The promises include the objects and receipts of a majority, so only a larger R needs a read.
		if err := g.collectPromises(entries); err != nil {
			return false, err
		}
		n = learn.Needs{Versions: g.missingDots(entries)}
		if g.p.R > quorum.Majority(g.p.Keyspace.N) {
			n.Quorum = classify.QuorumRequired
		}
	} else {
		n = g.needs(entries)
	}
	if n.HasRead() {
		f, err := g.gather(entries, n)
		if err != nil {
			return false, err
		}
		g.answers, g.readErr, g.partial = f.Answers, f.ReadErr, f.Partial
		if missing := g.missingDots(entries); !missing.Empty() {
			allAnswered := f.AllAnswered && g.readHints(entries, missing)
			incomplete = !allAnswered && !g.missingDots(entries).Empty()
		}
	}
	g.isLost = g.isLost && g.snapshot.IsZero()
	return incomplete, nil
}

// needs returns what the entries need together. The writes to a busy key, and those of a run, have learned all but
// their versions before they entered the queue.
func (g *commitGroup) needs(entries []*Entry) learn.Needs {
	n := learn.Needs{Versions: g.missingDots(entries)}
	for _, e := range entries {
		if e.Kind.AlwaysQueued() && e.run == nil {
			n.Add(g.qs.Learner.Needs(&e.State, g.snapshot))
		}
	}
	return n
}

// MissingDots returns the versions to fetch before merging: those that the snapshot lacks, although the
// client of an entry or the writer of a deferred sibling has read them.
func (g *commitGroup) missingDots(entries []*Entry) causal.Dots {
	_, missing := g.snapshot.Awaited()
	for _, e := range entries {
		read := causal.Basis{Dots: e.siblings}
		if !e.wantsCheckpoint() {
			read = e.RequiredVersions()
		}
		missing = missing.Union(learn.MissingDots(g.snapshot, read))
		if e.run != nil {
			missing = missing.Union(e.run.Seen.Unseen(g.snapshot.Context))
		}
	}
	return missing
}

// gather asks the replicas, and adds their replies to the snapshot and the receipts.
func (g *commitGroup) gather(entries []*Entry, n learn.Needs) (learn.Findings, error) {
	ctx, cancel := context.WithTimeout(g.ctx, g.timeout(entries))
	defer cancel()
	// The dots of an expired context are usually pruned, and a sibling is deferred because a search has failed before.
	hasExpiredContext := slices.ContainsFunc(entries, func(e *Entry) bool { return e.ClientContext.Expired })
	n.ExpectsMiss = !n.Versions.Empty() && (hasExpiredContext || g.snapshot.HasDeferred())
	f, err := g.qs.Learner.Gather(ctx, &g.p, n, g.qs.Learner.Patience(&g.p))
	g.join(f.Object)
	maps.Copy(g.receipts, f.Receipts)
	return f, err
}

// checkRead returns the error of the quorum read, unless a write that depends on the value may do without one.
func (g *commitGroup) checkRead(ch classify.Change) error {
	if ch.Quorum == classify.QuorumPreferred && len(g.answers) >= g.p.RequiredAnswers() {
		return nil
	}
	return g.readErr
}

// knowsValue reports whether the current value is one that a primary has or had, or descends from one.
func (g *commitGroup) knowsValue() bool {
	p := &g.p
	if !g.partial || p.IncludesPrimaryData(g.answers) {
		return true
	}
	// The actor of a conditional write belongs to no disk, so this asks which actors are not a fallback's.
	isFromPrimary := func(s causal.Seen) bool { return !s.Actor.InMinority() && !p.IsFallbackActor(s.Actor) }
	return slices.ContainsFunc(g.snapshot.Without(g.planner.Deferred()).Context, isFromPrimary)
}

// readHints joins into the snapshot the hints of the fallbacks that have created missing dots. After
// a network partition, only they may have them. It reports whether all nodes have answered, so that
// dots that are still missing will never arrive.
func (g *commitGroup) readHints(entries []*Entry, missing causal.Dots) (allAnswered bool) {
	p := g.p
	var creators []string
	for _, node := range slicesx.Except(p.Fallbacks(), g.qs.Peers.Self) {
		if p.HasMinted(node, missing) {
			creators = append(creators, node)
		}
	}
	if len(creators) == 0 {
		return true
	}
	ctx, cancel := context.WithTimeout(g.ctx, 2*g.qs.Peers.HedgeDelay(creators...))
	defer cancel()
	for _, node := range creators {
		o, err := g.qs.Replicas.CopyOf(ctx, node, &p.Plan, causal.Hash{}, g.snapshot)
		if err != nil {
			return false
		}
		g.join(o)
	}
	// A fallback deletes a hint when it has delivered it. That may have happened after the primaries were
	// read, so read them again.
	missing = missing.Unseen(g.snapshot.Context)
	if missing.Empty() {
		return true
	}
	f, err := g.gather(entries, learn.Needs{Versions: missing})
	return err == nil && f.AllAnswered
}

func (g *commitGroup) join(o causal.Object) {
	if !g.snapshot.Context.Covers(o.Context) {
		g.snapshot = g.snapshot.Traced().JoinTraced(o)
	}
}
