package coordinator

// A commit group starts from this node's copy of the key. It asks other nodes for two reasons:
//
//   - An operation or a condition must see every acknowledged write, which takes a quorum.
//   - A write can be merged only with the versions that its client has read, and this node may lack them.

import (
	"context"
	"slices"

	"dynamo/node/causal"
)

// takeSnapshot sets g.snapshot and g.receipts. incomplete means that versions are still missing, and that a
// node which did not answer may have them. A failed quorum read is not an error here, because some entries
// can do without it; see g.readErr.
func (g *commitGroup) takeSnapshot(entries []*queueEntry) (incomplete bool, err error) {
	g.snapshot, err = g.c.settings.Local.Read(g.p.target, g.hintFor != "")
	if err != nil {
		return false, err
	}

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
		allAnswered := g.readQuorum(missing)
		missing = g.missingDots(entries)
		if allAnswered && !missing.Empty() {
			allAnswered = g.readHints(missing)
		}
		incomplete = !allAnswered && !g.missingDots(entries).Empty()
	}

	if lookup != nil {
		g.snapshot, err = lookup.wait(g.ctx, g.snapshot, g.receipts)
	}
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

// readQuorum joins R replicas into the snapshot, and more until it has the missing dots. It reports
// whether all nodes that could have them seem to be reachable.
func (g *commitGroup) readQuorum(missing causal.Dots) (allAnswered bool) {
	c, p := g.c, g.p
	ctx, cancel := context.WithTimeout(g.ctx, 2*c.peers.hedgeDelay(p.primaries()...))
	defer cancel()
	hasMissing := func(o causal.Object) bool { return missing.SeenBy(o.Context) }
	// The read skips the nodes that are unreachable when it starts. They may be back before it ends.
	skipsNode := slices.ContainsFunc(p.list, c.peers.unreachable)
	read := c.startRead(ctx, &p, readOptions{minimal: true, until: hasMissing})
	o, err := read.wait()
	g.readErr = err
	g.join(o)
	readSucceeded := err == nil && !read.missedReplica && ctx.Err() == nil
	return readSucceeded && !skipsNode && !slices.ContainsFunc(p.list, c.peers.unreachable)
}

// readHints joins into the snapshot the hints of the fallbacks that have created missing dots. After
// a network partition, only they may have them. It reports whether all nodes have answered, so that
// dots that are still missing will never arrive.
func (g *commitGroup) readHints(missing causal.Dots) (allAnswered bool) {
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
	ctx, cancel := context.WithTimeout(g.ctx, 2*c.peers.hedgeDelay(creators...))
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
	return missing.Empty() || g.readQuorum(missing)
}

func (g *commitGroup) join(o causal.Object) {
	if !g.snapshot.Context.Covers(o.Context) {
		g.snapshot = g.snapshot.Traced().JoinTraced(o)
	}
}
