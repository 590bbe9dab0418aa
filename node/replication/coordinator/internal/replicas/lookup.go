package replicas

// The first attempt of a request may have run on any node, so its retry must ask others for the receipt
// (direct/retry.go). That attempt has left it on a majority of the primaries, which any other majority overlaps, or has
// left hints for them (receipthint.go).
//
// The exception is an attempt whose coordinator has crashed halfway, or whose hints are still on their way. So a
// lookup also takes the replies of the remaining primaries, as far as that costs next to nothing. A minimal lookup does
// without them, for a write whose merge with such an attempt counts it once.
//
// Writes must stay available, so a sloppy request goes on without a majority. It may then miss the receipt and
// store the write again, and its findings are partial.

import (
	"bytes"
	"context"
	"slices"
	"sync"
	"time"

	"dynamo/internal/slicesx"
	"dynamo/node/cluster/peer"
	"dynamo/node/model/causal"
	"dynamo/node/model/quorum"
	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator/internal/calls"
	"dynamo/node/replication/coordinator/internal/plan"
)

const (
	// lookupGrace is the longest that a lookup waits for further nodes once it has a majority.
	lookupGrace = 50 * time.Millisecond
	// maxLookupLag is how much later than the majority a node may usually answer, and still be waited for.
	maxLookupLag = 5 * time.Millisecond
)

// lookupWait decides when a lookup of receipts ends, for single writes and for batches.
type lookupWait[R wire.Message] struct {
	c *Client
	// p has the quorums of the request.
	p    *plan.Plan
	sent time.Time
	// awaited are the nodes that have not answered yet.
	awaited []string
	replies chan peer.Result[R]
	// repeated means that the client has declared a retry, so the lookup waits for every node.
	repeated bool
	// catchingUp means that some reply counts only beside those of all other reachable nodes.
	catchingUp bool
}

// run passes replies to add, until isDecided is true and the nodes that usually answer promptly have done so.
func (l *lookupWait[R]) run(ctx context.Context, add func(peer.Result[R]), isDecided func() bool) {
	receive := func(timeout <-chan time.Time) (received bool) {
		select {
		case r := <-l.replies:
			l.stopAwaiting(r.Node)
			add(r)
			return true
		case <-timeout:
		case <-ctx.Done():
		}
		return false
	}
	timer := time.NewTimer(2*l.c.peers.HedgeDelay(l.awaited...) - calls.Now().Sub(l.sent))
	defer timer.Stop()
	for len(l.awaited) > 0 && (len(l.replies) > 0 || !isDecided() || l.awaitsCatchUp()) {
		if receive(timer.C) {
			if l.catchingUp {
				timer.Reset(calls.CheckInterval) // to notice when the awaited nodes become unreachable
			}
			continue
		}
		givesUp := len(l.replies) == 0 && !l.insists() && !l.awaitsCatchUp()
		if givesUp || ctx.Err() != nil {
			return
		}
		timer.Reset(calls.CheckInterval)
	}

	timer.Reset(lookupGrace)
	if l.repeated {
		timer.Stop()
	}
	promptLimit := calls.Now().Sub(l.sent) + maxLookupLag
	isWorthWaiting := func(node string) bool { return l.waitsFor(node, promptLimit) }
	for slices.ContainsFunc(l.awaited, isWorthWaiting) {
		if !receive(timer.C) {
			for _, node := range l.awaited {
				l.c.peers.StatsOf(node).RecordLookup(calls.Now().Sub(l.sent))
			}
			return
		}
	}
}

func (l *lookupWait[R]) stopAwaiting(node string) {
	l.awaited = slices.DeleteFunc(l.awaited, func(other string) bool { return other == node })
}

func (l *lookupWait[R]) awaitsCatchUp() bool {
	return l.catchingUp && slices.ContainsFunc(l.awaited, l.c.peers.Members.Reachable)
}

// insists reports whether a lookup that is late and has no majority keeps waiting. It does if the write would
// wait for the same nodes anyway.
func (l *lookupWait[R]) insists() bool {
	writesMajority := l.p.W >= quorum.Majority(l.p.Keyspace.N)
	return !l.p.Sloppy || l.repeated || (writesMajority && slices.ContainsFunc(l.awaited, l.c.peers.Members.Reachable))
}

// waitsFor reports whether the lookup waits for a node beyond its majority. A slow or distant node must not
// slow down all keyed writes, and a write with w=local waits for no other zone.
func (l *lookupWait[R]) waitsFor(node string, promptLimit time.Duration) bool {
	members := l.c.peers.Members
	if l.p.LocalW && members.Farness(node) > 0 {
		return false
	}
	usual := max(members.Distance(node), time.Duration(l.c.peers.StatsOf(node).LookupTime.Load()))
	return l.repeated || (usual <= promptLimit && members.Reachable(node))
}

// deliver passes a node's reply to run. It may be called concurrently, and after run has returned.
func (l *lookupWait[R]) deliver(node string, m wire.Message, err error) {
	reply, err := peer.As[R](m, err)
	if err == nil {
		l.c.peers.StatsOf(node).RecordLookup(calls.Now().Sub(l.sent))
	}
	l.replies <- peer.Result[R]{Node: node, Reply: reply, Err: err}
}

// receiptLookup is a search for the receipts of some writes of one key.
type receiptLookup struct {
	lookupWait[*wire.ReceiptsReply]
	request *wire.Receipts
	// minimal is Query.MinimalLookup.
	minimal bool
	answers []plan.Answer
	mu      struct {
		sync.Mutex
		// unasked are the awaited nodes that have not been sent a request.
		unasked []string
	}
}

// newLookup returns a lookup on the nodes to which a write would go now. It sends nothing yet, so that a read can
// carry its requests.
func (c *Client) newLookup(p *plan.Plan, ids []causal.WriteID) *receiptLookup {
	nodes := p.Primaries()
	// With fewer than W reachable nodes, the write succeeds only if the failure detector is wrong.
	if up := c.peers.Reachable(p.List); p.Sloppy && len(up) >= p.W {
		nodes = up[:min(len(up), p.Owners)]
	}
	l := &receiptLookup{request: &wire.Receipts{Target: p.Target, IDs: ids}, answers: make([]plan.Answer, 0, len(nodes))}
	l.lookupWait = lookupWait[*wire.ReceiptsReply]{c: c, p: p, sent: calls.Now(), awaited: slicesx.Except(nodes, c.peers.Self)}
	l.request.Key = bytes.Clone(p.Target.Key) // slow calls outlive the request
	l.replies = make(chan peer.Result[*wire.ReceiptsReply], len(l.awaited))
	l.mu.unasked = slices.Clone(l.awaited)
	return l
}

// attachTo adds the lookup to a read for a node, if that has yet to be asked. Its result must go to onReadReply.
func (l *receiptLookup) attachTo(m *wire.Read, node string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := slices.Index(l.mu.unasked, node); i >= 0 {
		l.mu.unasked = slices.Delete(l.mu.unasked, i, i+1)
		m.Receipts = l.request.IDs
	}
}

func (l *receiptLookup) onReadReply(node string, m *wire.ReadReply, err error) {
	switch {
	case err == nil:
		reply := &wire.ReceiptsReply{Unsure: m.Unsure, CatchingUp: m.CatchingUp, Receipts: m.Receipts}
		if len(m.Receipts) > 0 {
			reply.Object = m.Object
		}
		l.deliver(node, reply, nil)
	case peer.Answered(err):
		// A node that refuses the read may still serve the lookup, as it does after a pause.
		l.ask([]string{node})
	default:
		l.deliver(node, nil, err)
	}
}

// takeUnasked returns the nodes to which no read has carried the lookup. None will from now on.
func (l *receiptLookup) takeUnasked() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	nodes := l.mu.unasked
	l.mu.unasked = nil
	return nodes
}

// askRest asks the nodes to which no read has carried the lookup.
func (l *receiptLookup) askRest() {
	if nodes := l.takeUnasked(); len(nodes) > 0 {
		l.ask(nodes)
	}
}

func (l *receiptLookup) ask(nodes []string) {
	l.c.peers.CallEach(nodes, l.request, l.c.peers.Timeout, func(r peer.Result[wire.Message]) {
		l.deliver(r.Node, r.Reply, r.Err)
	})
}

// wait adds the receipts that the nodes have to f, and joins their versions into its object.
func (l *receiptLookup) wait(ctx context.Context, f *Findings) {
	c, o := l.c, f.Object
	found := make(map[causal.WriteID]causal.Receipt)
	if !l.minimal {
		l.askRest() // first, so that the nodes search while this one does
	}
	add := func(r peer.Result[*wire.ReceiptsReply]) {
		if r.Err != nil {
			return
		}
		for _, receipt := range r.Reply.Receipts {
			found[receipt.ID] = receipt
		}
		if len(r.Reply.Object) > 0 { // a node without a receipt sends no object
			if other, err := causal.DecodeObject(r.Reply.Object); err == nil {
				o = o.JoinTraced(other)
			}
		}
		l.answers = append(l.answers, plan.Answer{Node: r.Node, Recovering: r.Reply.Unsure})
		l.catchingUp = l.catchingUp || r.Reply.CatchingUp
	}
	reply, err := c.settings.Local.Receipts(l.request)
	add(peer.Result[*wire.ReceiptsReply]{Node: c.peers.Self, Reply: reply, Err: err})
	// The replies to a read have arrived by now.
	for len(l.replies) > 0 {
		r := <-l.replies
		l.stopAwaiting(r.Node)
		add(r)
	}
	if l.minimal && l.isConclusive(found) && !l.catchingUp {
		for _, node := range l.takeUnasked() {
			l.stopAwaiting(node)
		}
	}
	if len(l.awaited) > 0 && !l.mayStopAt(found) {
		l.askRest()
		l.run(ctx, add, func() bool { return l.isConclusive(found) })
	}
	f.Receipts = found
	f.MissesReceipts = !l.isConclusive(found)
	f.Partial = f.Partial || f.MissesReceipts
	f.Object = c.fetchVersionsOf(ctx, l.p, o, found)
}

// isConclusive reports whether a write that has no receipt in found is a first attempt.
func (l *receiptLookup) isConclusive(found map[causal.WriteID]causal.Receipt) bool {
	return l.mayStopAt(found) || !l.p.IsPartial(plan.ByMajority, l.answers)
}

// mayStopAt reports whether a sloppy request has all its receipts, and so needs no further reply.
func (l *receiptLookup) mayStopAt(found map[causal.WriteID]causal.Receipt) bool {
	return l.p.Sloppy && slicesx.All(l.request.IDs, func(id causal.WriteID) bool { return found[id].ID == id })
}

// fetchVersionsOf returns o with the versions of the receipts, if other nodes have them. A fallback
// keeps its receipts after it has delivered the hint.
func (c *Client) fetchVersionsOf(ctx context.Context, p *plan.Plan, o causal.Object, receipts map[causal.WriteID]causal.Receipt) causal.Object {
	var missing causal.Dots
	for _, r := range receipts {
		missing = missing.Union(causal.DotsOf(r.Dot).Unseen(o.Context))
	}
	if missing.Empty() {
		return o
	}
	// The receipts hold even if this fails: the key may have been deleted and collected since.
	found, _ := c.Read(ctx, p, Query{
		SkipQuorum: true, Versions: missing, Patience: c.peers.HedgeDelay(p.Primaries()...), Minimal: p.HasAllData(c.peers.Self),
	})
	return o.JoinTraced(found.Object)
}
