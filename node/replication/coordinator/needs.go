package coordinator

// This file decides whether a node's own copy of a key suffices for a write. Direct writes, batches and queues
// all ask write.needs, and gather gets the rest from other replicas. Writes must stay available, so that step goes on
// with the nodes that answer. If they were too few, the write is marked as partial.
//
// An exact put or delete with a context usually needs nothing, which saves a round trip. If its coordinator has an
// earlier attempt, the version log reveals the retry. If not, both attempts are stored, and their merge counts the
// write once. Expiry breaks this, because an expired attempt takes no part in merges:
//
//	a:1 = x, expired     The first attempt, on n1 and n2.
//	b:1 = x              The retry through n3, which has a new disk. It brings x back.
//
// So a write that could outlive its first attempt looks for it on a majority of the primaries.
//
// An operation reads a majority anyway, and usually asks only those nodes for its receipt. If just the other primaries
// have one, its version is either concurrent, and the merge counts the operation once, or in the history of the
// object, which then has its idempotency key. mayMissReceipt has the exceptions.

import (
	"context"
	"time"

	"dynamo/node/config"
	"dynamo/node/model/causal"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator/internal/plan"
	"dynamo/node/replication/coordinator/internal/replicas"
)

// needs is what a write must learn from other replicas. The zero value means that the local copy suffices.
type needs struct {
	// receipts are the ids under which an earlier attempt has left its receipt.
	receipts []causal.WriteID
	// minimalLookup means that a majority suffices for them, even if the other primaries would answer promptly.
	minimalLookup bool
	// versions are the dots that the client has seen, and the local copy lacks.
	versions causal.Dots
	// expectsMiss means that probably no reachable replica has them, so that all would be asked in the end.
	expectsMiss bool
	// quorum asks for the objects of R replicas, and majority for those of a majority of the primaries.
	quorum   quorumNeed
	majority bool
	// essential means that the write may be wrong if too few nodes answer. It is then marked.
	essential bool
}

// quorumNeed tells how far a write depends on a read with the quorum R.
type quorumNeed uint8

const (
	quorumUnneeded quorumNeed = iota
	// quorumPreferred lets the write go on with plan.RequiredAnswers nodes.
	quorumPreferred
	quorumRequired
)

// hasRead reports whether the write needs the objects of other replicas.
func (n needs) hasRead() bool { return n.quorum != quorumUnneeded || n.majority || !n.versions.Empty() }

// hasFullLookup reports whether all primaries should be asked for receipts.
func (n needs) hasFullLookup() bool { return len(n.receipts) > 0 && !n.minimalLookup }

// requiresMajority reports whether a put or delete is refused, instead of being marked, if no majority of the primaries
// answers. One that needs the quorum R has the error of its read for that.
func (n needs) requiresMajority(p *requestPlan) bool {
	return n.essential && n.quorum == quorumUnneeded && !p.Sloppy
}

// add includes the needs of another write of the same key.
func (n *needs) add(other needs) {
	n.minimalLookup = !n.hasFullLookup() && !other.hasFullLookup()
	n.receipts = append(n.receipts, other.receipts...)
	n.versions = n.versions.Union(other.versions)
	n.quorum = max(n.quorum, other.quorum)
	n.majority = n.majority || other.majority
	n.essential = n.essential || other.essential
}

// findings is what a write has learned from the replicas. readErr is set if it has needed R of them, and fewer have
// answered. Some writes can go on then.
type findings struct {
	replicas.Findings
	readErr error
}

// gather asks the replicas for n. It fails only if a request with sloppy=false may have missed a receipt.
func (c *Coordinator) gather(ctx context.Context, p *requestPlan, n needs, patience time.Duration) (f findings, err error) {
	f.Findings, f.readErr = c.replicas.Read(ctx, &p.Plan, c.query(p, n, patience))
	f.Partial = f.Partial && n.essential
	if n.quorum == quorumUnneeded {
		f.readErr = nil
	}
	if f.MissesReceipts && !p.Sloppy {
		err = &problem.Error{Code: problem.QuorumUnmet, Detail: "too few primaries could look up the idempotency key, and sloppy=false", Retryable: true}
	}
	return f, err
}

// query returns the read for a write's needs.
func (c *Coordinator) query(p *requestPlan, n needs, patience time.Duration) replicas.Query {
	q := replicas.Query{
		SkipQuorum: n.quorum == quorumUnneeded, Majority: n.majority, Versions: n.versions, Receipts: n.receipts,
		Standard: plan.ByMajority, Patience: patience, Insist: n.quorum == quorumRequired || n.requiresMajority(p),
		Minimal:       p.HasAllData(c.settings.Self) && !n.expectsMiss, // a node without the data asks all at once too
		MinimalLookup: n.minimalLookup,
	}
	// A client that reads from less than a majority has chosen to. It is told only if there is none.
	readsMinority := !q.SkipQuorum && !q.Majority && (p.LocalR || p.R < p.majority())
	if readsMinority && p.IsMajority(c.settings.Members.Reachable) {
		q.Standard = plan.ByR
	}
	return q
}

// patience returns how long a write usually waits for answers that it can do without.
func (c *Coordinator) patience(p *requestPlan) time.Duration {
	return 2 * c.peers.HedgeDelay(p.Primaries()...)
}

// needs returns what the write must learn: what its class asks for, and what own, this node's copy of the key, lacks.
func (w *write) needs(own causal.Object) needs {
	n := needs{versions: missingDots(own, w.requiredVersions()), quorum: w.quorum}
	wantsReceipt := w.keyed
	switch {
	case n.quorum != quorumUnneeded:
		n.majority = w.needsMajority
		n.essential = true
	case w.hasExactContext():
		mustFindAttempt := w.late || w.mayOutliveFirstAttempt(own) || w.mayBeRefused(own)
		// Without a receipt, only the object shows an earlier attempt.
		wantsReceipt = mustFindAttempt && w.keyed
		n.majority = mustFindAttempt && !w.keyed
		n.essential = w.isContextOlderThanTTL()
	default:
		// An exact put without a context is marked if the key has a value, which this node may have missed.
		n.majority = w.exact && w.isBlindPut && !w.p.Visible(own).HasValue()
		n.essential = n.majority || w.keyed
	}
	if wantsReceipt && !w.isLookedUp {
		n.receipts = w.receiptIDs()
		n.minimalLookup = w.mayMissReceipt(own)
	}
	return n
}

// mayMissReceipt reports whether the write can do without a receipt that only a minority of the primaries has.
func (w *write) mayMissReceipt(own causal.Object) bool {
	if w.kind != kindOperation {
		return false
	}
	// A client that has declared a retry, or that writes to a minority, should get the response of its first attempt.
	expectsAttempt := !w.seemsFirstAttempt || w.p.W < w.p.majority()
	mayExpire := w.Value.ExpiresMs != 0 || own.Deadlines().NextMs != 0
	// An object without any operation keys may have lost them with its history.
	wouldKnowAttempt := len(own.Operations()) > 0 && own.WouldRecord(w.operationKey(w.IdempotencyKey))
	countsOnce := !mayExpire && wouldKnowAttempt && w.c.settings.Merger.Exact(w.p.Policy)
	return countsOnce && !expectsAttempt
}

// requiredVersions returns the part of the client's context whose versions the coordinator should have.
func (w *write) requiredVersions() causal.Basis {
	t := &w.clientContext
	switch {
	case w.hasExactContext():
		// The change is merged from these. They also show a new disk or a new owner whether the key was purged.
		return causal.Basis{Dots: t.Heads.Union(t.Seen.Dots)}
	case w.exact, w.kind.alwaysQueued(), w.p.Policy.Conflict == config.PolicyLWW:
		// Under lww, a write supersedes only versions whose timestamps it knows.
		return t.Seen
	}
	// A single dot can be superseded only if its predecessors are known. Otherwise it stays as a sibling.
	return causal.Basis{Dots: t.Seen.Dots}
}

// missingDots returns the dots of seen that o lacks.
func missingDots(o causal.Object, seen causal.Basis) causal.Dots {
	if o.Context.Covers(seen.Context) {
		return seen.Dots.Unseen(o.Context)
	}
	return seen.All().Unseen(o.Context)
}

// mayOutliveFirstAttempt reports whether a second attempt of the write could extend the life of the value, or
// bring back one that has expired.
func (w *write) mayOutliveFirstAttempt(own causal.Object) bool {
	// An attempt that states no age counts the TTL from its own arrival.
	if w.Value.ExpiresMs != 0 {
		return true
	}
	// A write that creates the key can be merged into any later value, also after an expiry.
	if w.clientContext.Kind == causal.TokenNothing {
		return true
	}
	// The client has read a value. If this node has none, the key may have expired since the first attempt.
	return !w.p.Visible(own).HasValue()
}

// mayBeRefused reports whether the write is about to be refused because its base is gone. Its client then makes the
// change again, which would count twice if a proxy has repeated the request.
func (w *write) mayBeRefused(own causal.Object) bool {
	return w.RefuseIfGone && w.replayWrite().MayBeRefused(w.p.Visible(own))
}

// isContextOlderThanTTL reports whether an earlier attempt can have reached its deadline. No attempt precedes the
// read that has returned its context.
func (ch change) isContextOlderThanTTL() bool {
	ttlMs := int64(ch.Value.ExpiresMs) - int64(ch.Value.TimeMs)
	ageMs := int64(ch.Value.TimeMs) - int64(ch.clientContext.IssuedMs)
	return ch.Value.ExpiresMs != 0 && ageMs >= ttlMs
}
