package learn

// This file decides whether a node's own copy of a key suffices for a write. Direct writes, batches and queues
// all ask Learner.Needs, and Gather gets the rest from other replicas. Writes must stay available, so that step goes on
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
	"dynamo/node/replication/coordinator/internal/classify"
	"dynamo/node/replication/coordinator/internal/plan"
	"dynamo/node/replication/coordinator/internal/replicas"
)

// Needs is what a write must learn from other replicas. The zero value means that the local copy suffices.
type Needs struct {
	// receipts are the ids under which an earlier attempt has left its receipt.
	Receipts []causal.WriteID
	// minimalLookup means that a majority suffices for them, even if the other primaries would answer promptly.
	minimalLookup bool
	// versions are the dots that the client has seen, and the local copy lacks.
	Versions causal.Dots
	// ExpectsMiss means that probably no reachable replica has them, so that all would be asked in the end.
	ExpectsMiss bool
	// quorum asks for the objects of R replicas, and majority for those of a majority of the primaries.
	Quorum   classify.QuorumNeed
	Majority bool
	// essential means that the write may be wrong if too few nodes answer. It is then marked.
	Essential bool
}

// HasRead reports whether the write needs the objects of other replicas.
func (n Needs) HasRead() bool {
	return n.Quorum != classify.QuorumUnneeded || n.Majority || !n.Versions.Empty()
}

// hasFullLookup reports whether all primaries should be asked for receipts.
func (n Needs) hasFullLookup() bool { return len(n.Receipts) > 0 && !n.minimalLookup }

// requiresMajority reports whether a put or delete is refused, instead of being marked, if no majority of the primaries
// answers. One that needs the quorum R has the error of its read for that.
func (n Needs) requiresMajority(p *plan.Request) bool {
	return n.Essential && n.Quorum == classify.QuorumUnneeded && !p.Sloppy
}

// Add includes the needs of another write of the same key.
func (n *Needs) Add(other Needs) {
	n.minimalLookup = !n.hasFullLookup() && !other.hasFullLookup()
	n.Receipts = append(n.Receipts, other.Receipts...)
	n.Versions = n.Versions.Union(other.Versions)
	n.Quorum = max(n.Quorum, other.Quorum)
	n.Majority = n.Majority || other.Majority
	n.Essential = n.Essential || other.Essential
}

// Findings is what a write has learned from the replicas. ReadErr is set if it has needed R of them, and fewer have
// answered. Some writes can go on then.
type Findings struct {
	replicas.Findings
	ReadErr error
}

// Gather asks the replicas for n. It fails only if a request with sloppy=false may have missed a receipt.
func (l *Learner) Gather(ctx context.Context, p *plan.Request, n Needs, patience time.Duration) (f Findings, err error) {
	f.Findings, f.ReadErr = l.Replicas.Read(ctx, &p.Plan, l.Query(p, n, patience))
	f.Partial = f.Partial && n.Essential
	if n.Quorum == classify.QuorumUnneeded {
		f.ReadErr = nil
	}
	if f.MissesReceipts && !p.Sloppy {
		err = &problem.Error{Code: problem.QuorumUnmet, Detail: "too few primaries could look up the idempotency key, and sloppy=false", Retryable: true}
	}
	return f, err
}

// Query returns the read for a write's needs.
func (l *Learner) Query(p *plan.Request, n Needs, patience time.Duration) replicas.Query {
	q := replicas.Query{
		SkipQuorum: n.Quorum == classify.QuorumUnneeded, Majority: n.Majority, Versions: n.Versions, Receipts: n.Receipts,
		Standard: plan.ByMajority, Patience: patience, Insist: n.Quorum == classify.QuorumRequired || n.requiresMajority(p),
		Minimal:       p.HasAllData(l.Peers.Self) && !n.ExpectsMiss, // a node without the data asks all at once too
		MinimalLookup: n.minimalLookup,
	}
	// A client that reads from less than a majority has chosen to. It is told only if there is none.
	readsMinority := !q.SkipQuorum && !q.Majority && (p.LocalR || p.R < p.Majority())
	if readsMinority && p.IsMajority(l.Peers.Members.Reachable) {
		q.Standard = plan.ByR
	}
	return q
}

// Patience returns how long a write usually waits for answers that it can do without.
func (l *Learner) Patience(p *plan.Request) time.Duration {
	return 2 * l.Peers.HedgeDelay(p.Primaries()...)
}

// Needs returns what the write must learn: what its class asks for, and what own, this node's copy of the key, lacks.
func (l *Learner) Needs(w *State, own causal.Object) Needs {
	n := Needs{Versions: MissingDots(own, w.RequiredVersions()), Quorum: w.Quorum}
	wantsReceipt := w.Keyed
	switch {
	case n.Quorum != classify.QuorumUnneeded:
		n.Majority = w.NeedsMajority
		n.Essential = true
	case w.HasExactContext():
		mustFindAttempt := w.Late || w.mayOutliveFirstAttempt(own) || w.mayBeRefused(own)
		// Without a receipt, only the object shows an earlier attempt.
		wantsReceipt = mustFindAttempt && w.Keyed
		n.Majority = mustFindAttempt && !w.Keyed
		n.Essential = isContextOlderThanTTL(w.Change)
	default:
		// An exact put without a context is marked if the key has a value, which this node may have missed.
		n.Majority = w.Exact && w.IsBlindPut && !w.Plan.HasValue(own)
		n.Essential = n.Majority || w.Keyed
	}
	if wantsReceipt && !w.IsLookedUp {
		n.Receipts = w.ReceiptIDs()
		n.minimalLookup = l.mayMissReceipt(w, own)
	}
	return n
}

// mayMissReceipt reports whether the write can do without a receipt that only a minority of the primaries has.
func (l *Learner) mayMissReceipt(w *State, own causal.Object) bool {
	if w.Kind != classify.KindOperation {
		return false
	}
	// A client that has declared a retry, or that writes to a minority, should get the response of its first attempt.
	expectsAttempt := !w.SeemsFirstAttempt || w.Plan.W < w.Plan.Majority()
	mayExpire := w.Value.ExpiresMs != 0 || own.Deadlines().NextMs != 0
	// An object without any operation keys may have lost them with its history.
	wouldKnowAttempt := len(own.Operations()) > 0 && own.WouldRecord(w.OperationKey(w.IdempotencyKey))
	countsOnce := !mayExpire && wouldKnowAttempt && l.Merger.Exact(w.Plan.Policy)
	return countsOnce && !expectsAttempt
}

// RequiredVersions returns the part of the client's context whose versions the coordinator should have.
func (w *State) RequiredVersions() causal.Basis {
	t := &w.ClientContext
	switch {
	case w.HasExactContext():
		// The change is merged from these. They also show a new disk or a new owner whether the key was purged.
		return causal.Basis{Dots: t.Heads.Union(t.Seen.Dots)}
	case w.Exact, w.Kind.AlwaysQueued(), w.Plan.Policy.Conflict == config.PolicyLWW:
		// Under lww, a write supersedes only versions whose timestamps it knows.
		return t.Seen
	}
	// A single dot can be superseded only if its predecessors are known. Otherwise it stays as a sibling.
	return causal.Basis{Dots: t.Seen.Dots}
}

// MissingDots returns the dots of seen that o lacks.
func MissingDots(o causal.Object, seen causal.Basis) causal.Dots {
	if o.Context.Covers(seen.Context) {
		return seen.Dots.Unseen(o.Context)
	}
	return seen.All().Unseen(o.Context)
}

// mayOutliveFirstAttempt reports whether a second attempt of the write could extend the life of the value, or
// bring back one that has expired.
func (w *State) mayOutliveFirstAttempt(own causal.Object) bool {
	// An attempt that states no age counts the TTL from its own arrival.
	if w.Value.ExpiresMs != 0 {
		return true
	}
	// A write that creates the key can be merged into any later value, also after an expiry.
	if w.ClientContext.Kind == causal.TokenNothing {
		return true
	}
	// The client has read a value. If this node has none, the key may have expired since the first attempt.
	return !w.Plan.HasValue(own)
}

// mayBeRefused reports whether the write is about to be refused because its base is gone. Its client then makes the
// change again, which would count twice if a proxy has repeated the request.
func (w *State) mayBeRefused(own causal.Object) bool {
	return (w.RefuseIfGone || w.RefuseIfExpired) && w.ReplayWrite().MayBeRefused(w.Plan.Visible(own))
}

// isContextOlderThanTTL reports whether an earlier attempt can have reached its deadline. No attempt precedes the
// read that has returned its context.
func isContextOlderThanTTL(ch classify.Change) bool {
	ttlMs := int64(ch.Value.ExpiresMs) - int64(ch.Value.TimeMs)
	ageMs := int64(ch.Value.TimeMs) - int64(ch.ClientContext.IssuedMs)
	return ch.Value.ExpiresMs != 0 && ageMs >= ttlMs
}
