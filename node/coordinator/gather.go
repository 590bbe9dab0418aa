package coordinator

// gather is the step in which a write asks other replicas for what it needs (needs.go). While they agree, each gets
// one message: the read carries the lookup of receipts, and the nodes that it does not ask get the lookup alone.
//
// Writes must stay available, so the step goes on with the nodes that answer. coverage.go decides whether those
// were enough.

import (
	"context"
	"slices"
	"time"

	"dynamo/internal/slicesx"
	"dynamo/node/causal"
	"dynamo/node/coordinator/internal/calls"
	"dynamo/node/internal/model/quorum"
)

// findings is what a write has learned from the replicas.
type findings struct {
	// object is the join of their replies. It includes the versions of the receipts, if a reachable node has them.
	object   causal.Object
	receipts receiptsByID
	// coverage has the nodes that have answered the read. readErr is set if they are not the quorum that was needed.
	coverage coverage
	readErr  error
	// usedFullDisks is as in quorumRead.
	usedFullDisks bool
	// allAnswered means that no primary has a version that is still missing, and that no node seems to be down.
	allAnswered bool
	// partial means that the write must be marked; see needs.isPartial.
	partial bool
}

// gather asks the replicas for n. Once patience has passed, it waits only for the answers without which the write
// would fail. The error is that of a lookup with sloppy=false.
func (c *Coordinator) gather(ctx context.Context, p plan, n needs, patience time.Duration) (f findings, err error) {
	var lookup *receiptLookup
	if len(n.receipts) > 0 {
		lookup = c.newLookup(&p, n.receipts)
	}
	if n.hasRead() {
		// Without a local copy, a minimal read may omit the past versions, which a write needs.
		options := readOptions{minimal: p.hasAllData(c.settings.Self), forWrite: c.newWriteRead(&p, n, patience), lookup: lookup}
		read := c.startRead(ctx, &p, options)
		if lookup != nil {
			lookup.askRest()
		}
		f = read.findings()
	}
	missesReceipts := false
	if lookup != nil {
		f.receipts = receiptsByID{}
		f.object, err = lookup.wait(ctx, f.object, f.receipts)
		missesReceipts = !lookup.isConclusive(f.receipts)
	}
	f.partial = n.isPartial(&p, c.settings.Members, f, missesReceipts)
	return f, err
}

// patience returns how long a write usually waits for answers that it can do without.
func (c *Coordinator) patience(p *plan) time.Duration {
	return 2 * c.peers.HedgeDelay(p.primaries()...)
}

// writeRead decides when the read for a write ends. Its methods run under the lock of that read.
type writeRead struct {
	needs
	p      *plan
	lateAt time.Time
	// skipsNode means that a node was unreachable at the start. The read does not ask it, even if it is back in time.
	skipsNode bool
}

func (c *Coordinator) newWriteRead(p *plan, n needs, patience time.Duration) *writeRead {
	return &writeRead{needs: n, p: p, lateAt: calls.Now().Add(patience), skipsNode: slices.ContainsFunc(p.list, c.peers.Unreachable)}
}

// accepts reports whether the replies have all that the write needs, apart from the quorum R.
func (wr *writeRead) accepts(o causal.Object, answered coverage) bool {
	return wr.versions.SeenBy(o.Context) && (!wr.majority || answered.suffices(wr.p))
}

// waits reports whether a read that lacks something should wait for its outstanding requests.
func (wr *writeRead) waits(t *quorum.Tracker, answered coverage) bool {
	if wr.failsIfPartial(wr.p) && !answered.suffices(wr.p) {
		return true
	}
	required := wr.p.requiredAnswers()
	if !wr.isLate() {
		// The failure detector may be wrong, so suspects get a chance if the write needs them anyway.
		needsSuspects := !t.Met() && (wr.quorum != quorumUnneeded || len(answered) < required)
		return t.Expecting() || needsSuspects
	}
	needsValue := wr.quorum != quorumUnneeded || wr.majority
	lacksAnswers := needsValue && len(slicesx.Filter(wr.p.primaries(), answered.has)) < required
	lacksRequiredQuorum := wr.quorum == quorumRequired && !t.Met()
	return t.Expecting() && (lacksAnswers || lacksRequiredQuorum)
}

func (wr *writeRead) isLate() bool { return !calls.Now().Before(wr.lateAt) }

// requiredAnswers returns how many nodes must answer before a write may depend on the key's value. With fewer
// than W, the write would fail anyway, but its result would stay on this node and stand for the client's retry.
func (p *plan) requiredAnswers() int { return min(p.r, p.w) }

// findings waits for the result of a read for a write.
func (r *quorumRead) findings() findings {
	wr := r.forWrite
	o, err := r.wait()
	f := findings{object: o, coverage: r.coverage, usedFullDisks: r.usedFullDisks}
	if wr.quorum != quorumUnneeded {
		f.readErr = err
	}
	missesNode := r.missedReplica || wr.skipsNode || slices.ContainsFunc(wr.p.list, r.c.peers.Unreachable)
	f.allAnswered = err == nil && !wr.isLate() && !missesNode
	return f
}
