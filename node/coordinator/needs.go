package coordinator

// This file decides whether a node's own copy of a key suffices for a write. Direct writes, batches and queues
// all ask write.needs, and gather (gather.go) gets the rest from other replicas.
//
// An exact put or delete with a context usually needs nothing, which saves a round trip. If its coordinator has an
// earlier attempt, the version log reveals the retry. If not, both attempts are stored, and their merge counts the
// write once. Expiry breaks this, because an expired attempt takes no part in merges:
//
//	a:1 = x, expired     The first attempt, on n1 and n2.
//	b:1 = x              The retry through n3, which has a new disk. It brings x back.
//
// So a write that could outlive its first attempt looks for it on a majority of the primaries.

import (
	"dynamo/node/causal"
	"dynamo/node/config"
)

// needs is what a write must learn from other replicas. The zero value means that the local copy suffices.
type needs struct {
	// receipts are the ids under which an earlier attempt has left its receipt.
	receipts []causal.WriteID
	// versions are the dots that the client has seen, and the local copy lacks.
	versions causal.Dots
	// quorum asks for the objects of R replicas, and majority for those of a majority of the primaries.
	quorum   quorumNeed
	majority bool
	// essential means that the write may be wrong if too few nodes answer. It is then marked; see isPartial.
	essential bool
}

// quorumNeed tells how far a write depends on a read with the quorum R.
type quorumNeed uint8

const (
	quorumUnneeded quorumNeed = iota
	// quorumPreferred lets the write go on with plan.requiredAnswers nodes.
	quorumPreferred
	quorumRequired
)

func (n needs) hasRead() bool { return n.quorum != quorumUnneeded || n.majority || !n.versions.Empty() }

// failsIfPartial reports whether a put or delete is refused, instead of being marked, if too few nodes answer. One that
// needs the quorum R has the error of its read for that.
func (n needs) failsIfPartial(p *plan) bool {
	return n.essential && n.quorum == quorumUnneeded && !p.sloppy
}

// add includes the needs of another write of the same key.
func (n *needs) add(other needs) {
	n.receipts = append(n.receipts, other.receipts...)
	n.versions = n.versions.Union(other.versions)
	n.quorum = max(n.quorum, other.quorum)
	n.majority = n.majority || other.majority
	n.essential = n.essential || other.essential
}

// needs returns what the write must learn, on a node whose copy of the key is own.
func (w *write) needs(own causal.Object) needs {
	n := needs{versions: missingDots(own, w.requiredVersions()), quorum: w.quorumNeed(w.p.sloppy)}
	wantsReceipt := w.keyed
	switch {
	case n.quorum != quorumUnneeded:
		// An operation must not depend on R: removing an element that it has not read would have no effect.
		n.majority = w.kind == kindOperation
		n.essential = true
	case w.hasExactContext():
		// Without a receipt, only the object shows an earlier attempt.
		mustFindAttempt := w.late || w.mayOutliveFirstAttempt(own)
		wantsReceipt = mustFindAttempt && w.keyed
		n.majority = mustFindAttempt && !w.keyed
		n.essential = w.isContextOlderThanTTL()
	default:
		// An exact put without a context is marked if the key has a value, which this node may have missed.
		n.majority = w.exact && w.isPutWithoutContext() && !w.p.visible(own).HasValue()
		n.essential = n.majority || w.keyed
	}
	if wantsReceipt && !w.isLookedUp {
		n.receipts = w.receiptIDs()
	}
	return n
}

// quorumNeed tells how far the write depends on the key's current value.
func (ch change) quorumNeed(sloppy bool) quorumNeed {
	switch {
	case ch.conditional(), ch.deletesCurrent(), ch.kind.alwaysQueued() && !sloppy:
		return quorumRequired
	case ch.kind.alwaysQueued():
		return quorumPreferred
	}
	return quorumUnneeded
}

// requiredVersions returns the part of the client's context whose versions the coordinator should have.
func (w *write) requiredVersions() causal.Basis {
	t := &w.clientContext
	switch {
	case w.hasExactContext():
		// The change is merged from these. They also show a new disk or a new owner whether the key was purged.
		return causal.Basis{Dots: t.Heads.Union(t.Seen.Dots)}
	case w.exact, w.kind.alwaysQueued(), w.p.policy.Conflict == config.PolicyLWW:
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
	return !w.p.visible(own).HasValue()
}

// isContextOlderThanTTL reports whether an earlier attempt can have reached its deadline. No attempt precedes the
// read that has returned its context.
func (ch change) isContextOlderThanTTL() bool {
	ttlMs := int64(ch.Value.ExpiresMs) - int64(ch.Value.TimeMs)
	ageMs := int64(ch.Value.TimeMs) - int64(ch.clientContext.IssuedMs)
	return ch.Value.ExpiresMs != 0 && ageMs >= ttlMs
}
