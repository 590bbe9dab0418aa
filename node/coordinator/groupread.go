package coordinator

// A commit group starts from this node's copy of the key. It asks other nodes for two reasons:
//
//   - An operation or a condition must see every acknowledged write, which takes a quorum.
//   - A write can be merged only with the versions that its client has read, and this node may lack them.
//
// The snapshot is the join of all replies. The nodes that have answered determine which operations can run:
//
//	a majority of the primaries                    any operation
//	fewer, but some reply has a primary's value    any operation, marked as partial (coverage.go)
//	no reply has a primary's value                 only additions (addition.go), marked, and without a value
//	fewer nodes than the lesser of R and W         nothing

import (
	"context"
	"slices"
	"time"

	"dynamo/internal/slicesx"
	"dynamo/node/causal"
	"dynamo/node/coordinator/internal/calls"
	"dynamo/node/internal/model/quorum"
)

// takeSnapshot sets g.snapshot and g.receipts. incomplete means that versions are still missing, and that a
// node which did not answer may have them. A failed quorum read is not an error here, because some entries
// can do without it; see g.readErr.
func (g *commitGroup) takeSnapshot(entries []*queueEntry) (incomplete bool, err error) {
	g.snapshot, g.isLost, err = entries[0].readLocalCopy()
	if err != nil {
		return false, err
	}
	g.releaseUnusedMemory()

	// The other kinds of writes have looked for their receipts before they entered the queue.
	var receiptIDs []causal.WriteID
	for _, e := range entries {
		if e.keyed && (e.kind == kindOperation || e.kind == kindConditional) {
			receiptIDs = e.appendReceiptIDs(receiptIDs)
		}
	}
	var lookup *receiptLookup
	if g.p.voted {
		// The promises include the objects and receipts of a majority.
		if err := g.collectPromises(entries, receiptIDs); err != nil {
			return false, err
		}
	} else if len(receiptIDs) > 0 {
		lookup = g.c.lookUpReceipts(g.p, receiptIDs) // runs during the reads below
	}

	missing := g.missingDots(entries)
	if !missing.Empty() || g.needsQuorum(entries) {
		allAnswered := g.readQuorum(entries, missing)
		missing = g.missingDots(entries)
		if allAnswered && !missing.Empty() {
			allAnswered = g.readHints(entries, missing)
		}
		incomplete = !allAnswered && !g.missingDots(entries).Empty()
	}

	if lookup != nil {
		g.snapshot, err = lookup.wait(g.ctx, g.snapshot, g.receipts)
		g.partial = g.partial || !lookup.isConclusive(g.receipts)
	}
	g.isLost = g.isLost && g.snapshot.IsZero()
	return incomplete, err
}

// needsQuorum reports whether the entries depend on a quorum read. The promises of a round count as one,
// unless R is more than a majority.
func (g *commitGroup) needsQuorum(entries []*queueEntry) bool {
	if g.p.voted {
		return g.p.r > majority(g.p.keyspace.N)
	}
	// The kinds that are always queued are those that depend on the key's current value.
	return slices.ContainsFunc(entries, func(e *queueEntry) bool { return e.kind.alwaysQueued() })
}

// missingDots returns the versions to fetch before merging: those that the snapshot lacks, although the
// client of an entry or the writer of a deferred sibling has read them.
func (g *commitGroup) missingDots(entries []*queueEntry) causal.Dots {
	_, missing := g.snapshot.Awaited()
	for _, e := range entries {
		var read causal.Dots
		switch {
		case e.wantsCheckpoint():
			read = e.siblings
		case e.clientContext.Exact():
			read = e.clientContext.Heads
		default:
			read = e.clientContext.Seen.All()
		}
		missing = missing.Union(read.Unseen(g.snapshot.Context))
	}
	return missing
}

// groupRead decides when the read of a commit group ends. Its methods run under the lock of that read.
type groupRead struct {
	p       *plan
	missing causal.Dots
	// wantsMajority makes the read ask a majority even if R is smaller.
	wantsMajority bool
	// required is the number of answers without which some entry fails.
	required int
	// The key's other writes wait for the read. So after lateAt, it waits only for the required answers.
	lateAt time.Time
}

func (gr *groupRead) accepts(o causal.Object, answered coverage) bool {
	return gr.missing.SeenBy(o.Context) && (!gr.wantsMajority || answered.suffices(gr.p))
}

// waits reports whether the read should wait for its outstanding requests.
func (gr *groupRead) waits(t *quorum.Tracker, answered coverage) bool {
	if gr.isLate() {
		return t.Expecting() && len(slicesx.Filter(gr.p.primaries(), answered.has)) < gr.required
	}
	return t.Expecting() || !t.Met()
}

func (gr *groupRead) isLate() bool { return !calls.Now().Before(gr.lateAt) }

// requiredAnswers returns how many nodes must answer before a write may depend on the key's value. With fewer
// than W, the write would fail anyway, but its result would stay on this node and stand for the client's retry.
func (p *plan) requiredAnswers() int { return min(p.r, p.w) }

// readQuorum joins R replicas into the snapshot, and more until it has the missing dots. It reports
// whether all nodes that could have them seem to be reachable.
func (g *commitGroup) readQuorum(entries []*queueEntry, missing causal.Dots) (allAnswered bool) {
	c, p := g.c, &g.p
	gr := &groupRead{p: p, missing: missing, lateAt: calls.Now().Add(2 * c.peers.HedgeDelay(p.primaries()...))}
	gr.wantsMajority = slices.ContainsFunc(entries, func(e *queueEntry) bool { return e.kind == kindOperation })
	if g.needsQuorum(entries) {
		gr.required = p.requiredAnswers()
	}
	ctx, cancel := context.WithTimeout(g.ctx, g.timeout(entries))
	defer cancel()
	// The read skips the nodes that are unreachable when it starts. They may be back before it ends.
	skipsNode := slices.ContainsFunc(p.list, c.peers.Unreachable)
	read := c.startRead(ctx, p, readOptions{minimal: true, forWrite: true, group: gr})
	o, err := read.wait()
	g.join(o)
	g.readErr = err
	g.coverage = read.coverage
	if gr.wantsMajority {
		g.partial = !read.coverage.suffices(p)
	} else {
		g.partial = !p.voted && read.isPartial(p)
	}
	readSucceeded := err == nil && !read.missedReplica && !gr.isLate()
	return readSucceeded && !skipsNode && !slices.ContainsFunc(p.list, c.peers.Unreachable)
}

// checkRead returns the error of the quorum read, unless a write that depends on the value may do without one.
func (g *commitGroup) checkRead(ch change) error {
	if g.p.sloppy && !ch.conditional() && len(g.coverage) >= g.p.requiredAnswers() {
		return nil
	}
	return g.readErr
}

// knowsValue reports whether the current value is one that a primary has or had, or descends from one.
func (g *commitGroup) knowsValue() bool {
	p := &g.p
	isAuthoritative := func(n coveringNode) bool { return !n.recovering && p.hasAllData(n.node) }
	if !g.partial || slices.ContainsFunc(g.coverage, isAuthoritative) || p.isMajority(g.coverage.has) {
		return true
	}
	// The actor of a conditional write belongs to no disk, so this asks which actors are not a fallback's.
	isFromPrimary := func(s causal.Seen) bool { return !s.Actor.InMinority() && !p.isFallbackActor(s.Actor) }
	return slices.ContainsFunc(g.snapshot.Without(g.planner.Deferred()).Context, isFromPrimary)
}

func (p *plan) isFallbackActor(a causal.Actor) bool {
	return slices.Contains(p.fallbacks(), p.view.OwnerOf(a.Node))
}

// readHints joins into the snapshot the hints of the fallbacks that have created missing dots. After
// a network partition, only they may have them. It reports whether all nodes have answered, so that
// dots that are still missing will never arrive.
func (g *commitGroup) readHints(entries []*queueEntry, missing causal.Dots) (allAnswered bool) {
	c, p := g.c, g.p
	var creators []string
	for _, node := range without(p.fallbacks(), c.settings.Self) {
		if p.hasMinted(node, missing) {
			creators = append(creators, node)
		}
	}
	if len(creators) == 0 {
		return true
	}
	ctx, cancel := context.WithTimeout(g.ctx, 2*c.peers.HedgeDelay(creators...))
	defer cancel()
	for _, node := range creators {
		o, err := c.copyOf(ctx, node, p, causal.Hash{}, g.snapshot)
		if err != nil {
			return false
		}
		g.join(o)
	}
	// A fallback deletes a hint when it has delivered it. That may have happened after the primaries were
	// read, so read them again.
	missing = missing.Unseen(g.snapshot.Context)
	return missing.Empty() || g.readQuorum(entries, missing)
}

func (g *commitGroup) join(o causal.Object) {
	if !g.snapshot.Context.Covers(o.Context) {
		g.snapshot = g.snapshot.Traced().JoinTraced(o)
	}
}
