package coordinator

// An exact put or delete with a context usually needs no lookup of its receipt, which saves a round trip. If its
// coordinator has the first attempt, the version log reveals the retry. If not, both attempts are stored, and their
// merge counts the write once.
//
// Expiry breaks this, because an expired attempt takes no part in merges:
//
//	a:1 = x, expired     The first attempt, on n1 and n2.
//	b:1 = x              The retry through n3, which has a new disk. It brings x back.
//
// So a write that could outlive its first attempt also asks the other primaries. Without a majority, a sloppy write is
// stored all the same. A keyed one is then marked if a first attempt has had the time to expire.

import (
	"dynamo/node/causal"
	"dynamo/node/wire"
)

func (ch change) hasExactContext() bool { return ch.exact && ch.clientContext.Exact() }

// findExactAttempt adds the write's receipt to found, unless the retry can be answered from the version log when it is
// planned. If it adds one, the result includes the first attempt.
func (w *write) findExactAttempt(found receiptsByID) (causal.Object, error) {
	if first, o, ok := w.findLocalAttempt(); ok {
		// The response must have the first deadline, and the object may no longer show that.
		if first.ExpiresMs != 0 || !w.replayWrite().IsRetry(w.p.visible(o), w.versionLog()) {
			found[w.id] = first
		}
		return o, nil
	}
	if !w.mayOutliveFirstAttempt() {
		return causal.Object{}, nil
	}

	p := w.p
	if p.w < majority(p.keyspace.N) {
		p.sloppy = true // the lookup must not need more nodes than the write
	}
	lookup := w.c.lookUpReceipts(p, []causal.WriteID{w.id})
	o, err := lookup.wait(w.ctx, causal.Object{}, found)
	if first, ok := found[w.id]; ok && !o.Context.Contains(first.Dot) {
		delete(found, w.id) // no reachable node has that attempt, so only a new one can reach W replicas
	}
	if w.isContextOlderThanTTL() && !lookup.isConclusive(found) {
		w.partial = true
	}
	return o, err
}

// isContextOlderThanTTL reports whether an earlier attempt can have reached its deadline. No attempt precedes the
// read that has returned its context.
func (ch change) isContextOlderThanTTL() bool {
	ttlMs := int64(ch.Value.ExpiresMs) - int64(ch.Value.TimeMs)
	ageMs := int64(ch.Value.TimeMs) - int64(ch.clientContext.IssuedMs)
	return ch.Value.ExpiresMs != 0 && ageMs >= ttlMs
}

// findLocalAttempt returns this node's receipt of the write and its copy of the key, if that includes the attempt.
func (w *write) findLocalAttempt() (first causal.Receipt, o causal.Object, ok bool) {
	reply, err := w.c.settings.Local.Receipts(&wire.Receipts{Target: w.p.target, IDs: []causal.WriteID{w.id}})
	if err != nil || len(reply.Receipts) == 0 {
		return causal.Receipt{}, causal.Object{}, false
	}
	first = reply.Receipts[0]
	o, err = causal.DecodeObject(reply.Object)
	return first, o, err == nil && o.Context.Contains(first.Dot)
}

// fetchMissedAttempt takes the place of findExactAttempt for a write without an idempotency key, which has no
// receipt. It fetches a first attempt that only other nodes have, so that the write is planned as a retry.
func (w *write) fetchMissedAttempt() {
	if w.keyed || !w.hasExactContext() || !w.mayOutliveFirstAttempt() {
		return
	}
	w.catchUpIf(func(o causal.Object) bool {
		own, _, err := w.readLocalCopy()
		isBehind := err == nil && !own.Context.Covers(o.Context)
		return isBehind && w.replayWrite().IsRetry(o, w.versionLog())
	})
}

// mayOutliveFirstAttempt reports whether a second attempt of the write could extend the life of the value, or
// bring back one that has expired.
func (w *write) mayOutliveFirstAttempt() bool {
	// Each attempt counts the TTL from its own arrival.
	if w.Value.ExpiresMs != 0 {
		return true
	}
	// A write that creates the key can be merged into any later value, also after an expiry.
	if w.clientContext.Kind == causal.TokenNothing {
		return true
	}
	// The client has read a value. If this node has none, the key may have expired since the first attempt.
	own, _, err := w.readLocalCopy()
	return err != nil || !w.p.visible(own).HasValue()
}
