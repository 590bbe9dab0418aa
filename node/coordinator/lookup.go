package coordinator

// The first attempt of a request may have run on any node, so its retry must ask others for the receipt
// (retry.go). An acknowledged attempt has usually left it on a majority of the primaries, which any other
// majority overlaps. Writes must stay available, so a sloppy request goes on with fewer replies after two
// hedge delays. It may then miss the receipt, and store the write again.

import (
	"bytes"
	"context"
	"slices"

	"dynamo/internal/slicesx"
	"dynamo/node/causal"
	"dynamo/node/internal/model/quorum"
	"dynamo/node/peer"
	"dynamo/node/problem"
	"dynamo/node/wire"
)

// receiptLookup is a search for the receipts of some writes of one key.
type receiptLookup struct {
	c       *Coordinator
	p       plan
	request *wire.Receipts
	// asked are the other nodes that were asked.
	asked   []string
	replies chan peer.Result[*wire.ReceiptsReply]
	// sure are the nodes that have answered, and have not lost any receipts.
	sure []string
}

// lookUpReceipts asks the nodes to which a write would go now. The caller may do other work before it
// calls wait.
func (c *Coordinator) lookUpReceipts(p plan, ids []causal.WriteID) *receiptLookup {
	nodes := p.primaries()
	if p.sloppy {
		nodes = c.peers.reachable(p.list)
		nodes = nodes[:min(len(nodes), p.owners)]
	}
	l := &receiptLookup{c: c, p: p, request: &wire.Receipts{Target: p.target, IDs: ids}, asked: without(nodes, c.settings.Self)}
	l.request.Key = bytes.Clone(p.target.Key) // slow calls outlive the request
	l.replies = make(chan peer.Result[*wire.ReceiptsReply], len(l.asked))
	c.peers.callEach(l.asked, l.request, c.settings.Limits.RequestTimeout, func(r peer.Result[wire.Message]) {
		reply, err := peer.As[*wire.ReceiptsReply](r.Reply, r.Err)
		l.replies <- peer.Result[*wire.ReceiptsReply]{Node: r.Node, Reply: reply, Err: err}
	})
	return l
}

// wait adds the receipts that a majority has to found, and returns o joined with their versions.
// Without a majority, it fails only if the request has sloppy=false.
func (l *receiptLookup) wait(ctx context.Context, o causal.Object, found receiptsByID) (causal.Object, error) {
	c := l.c
	add := func(r peer.Result[*wire.ReceiptsReply]) {
		if r.Err != nil {
			return
		}
		for _, receipt := range r.Reply.Receipts {
			found[receipt.ID] = receipt
		}
		if other, err := causal.DecodeObject(r.Reply.Object); err == nil {
			o = o.JoinTraced(other)
		}
		if !r.Reply.Unsure {
			l.sure = append(l.sure, r.Node)
		}
	}
	reply, err := c.settings.Local.Receipts(l.request)
	add(peer.Result[*wire.ReceiptsReply]{Node: c.settings.Self, Reply: reply, Err: err})
	waitCtx := ctx
	if l.p.sloppy {
		var cancel context.CancelFunc
		waitCtx, cancel = context.WithTimeout(ctx, 2*c.peers.hedgeDelay(l.asked...))
		defer cancel()
	}
	for n := len(l.asked); n > 0 && !l.hasQuorum() && waitCtx.Err() == nil; n-- {
		select {
		case r := <-l.replies:
			add(r)
		case <-waitCtx.Done():
		}
	}
	if !l.p.sloppy && !l.hasQuorum() {
		return o, &problem.Error{Code: problem.QuorumUnmet, Detail: "too few primaries could look up the idempotency key, and sloppy=false", Retryable: true}
	}
	return c.fetchVersionsOf(ctx, l.p, o, found), nil
}

// hasQuorum reports whether the replies overlap the quorum of every acknowledged earlier attempt. That
// attempt had the same W, so a request with w=local does not wait for other zones.
func (l *receiptLookup) hasQuorum() bool {
	isSure := func(node string) bool { return slices.Contains(l.sure, node) }
	if l.p.voters().Majority(isSure) {
		return true
	}
	if !l.p.localW {
		return false
	}
	return slicesx.All(l.p.localSets(majority), func(s quorum.Set) bool { return len(slicesx.Filter(s.Nodes, isSure)) >= s.Need })
}

// fetchVersionsOf returns o with the versions of the receipts, if other nodes have them. A fallback
// keeps its receipts after it has delivered the hint.
func (c *Coordinator) fetchVersionsOf(ctx context.Context, p plan, o causal.Object, receipts receiptsByID) causal.Object {
	var missing causal.Dots
	for _, r := range receipts {
		missing = missing.Union(causal.DotsOf(r.Dot).Unseen(o.Context))
	}
	if missing.Empty() {
		return o
	}
	ctx, cancel := context.WithTimeout(ctx, c.peers.hedgeDelay(p.primaries()...))
	defer cancel()
	// The receipts hold even if this fails: the key may have been deleted and collected since.
	other, _ := c.readAny(ctx, p, func(o causal.Object) bool { return missing.SeenBy(o.Context) })
	return o.JoinTraced(other)
}
