package coordinator

// This file has the steps of a put or delete before it is stored or queued: it learns what it needs (needs.go), and
// checks a condition or gets a context from that.

import (
	"context"
	"time"

	"dynamo/node/config"
	"dynamo/node/merging/conflict"
	"dynamo/node/model/causal"
	"dynamo/node/model/quorum"
	"dynamo/node/problem"
)

// localNeeds returns the needs of a put or delete on this node.
func (w *write) localNeeds() needs {
	if w.exact || !w.requiredVersions().IsZero() {
		_ = w.refreshCopy() // an unreadable copy counts as empty, and storing the write reports it
	}
	return w.needs(w.known)
}

// learn gathers what a put or delete needs, and brings this node's copy up to date with that.
func (w *write) learn() (findings, error) {
	if f, found := w.findLocalAttempt(); found {
		return f, nil
	}
	c, p, n := w.c, w.p, w.localNeeds()
	// The queue fetches the versions for a busy key, once for all its writes.
	fetchesVersions := !n.versions.Empty() && !w.busy
	if !fetchesVersions && len(n.receipts) == 0 && !n.majority && n.quorum == quorumUnneeded {
		return findings{}, nil
	}

	patience := c.patience(&p)
	switch {
	case n.quorum == quorumRequired:
		patience = time.Until(c.peers.Deadline(w.ctx))
	case p.W < quorum.Majority(p.Keyspace.N) && (w.hasExactContext() || !w.keyed):
		p.Sloppy = true // the step must not need more nodes than the write
	}
	f, err := c.gather(w.ctx, &p, n, patience)
	if err == nil && f.Partial && n.requiresMajority(&p) && p.LacksMajority(f.Answers) {
		err = &problem.Error{Code: problem.QuorumUnmet, Detail: "too few primaries could read the key before the write, and sloppy=false", Retryable: true}
	}
	if err != nil {
		return f, err
	}
	w.partial = w.partial || f.Partial
	w.catchUp(f.Object)
	return f, nil
}

// catchUp adds the versions of other replicas to w.known and to this node's copy.
func (w *write) catchUp(o causal.Object) {
	w.hasFreshCopy = false
	if o.IsZero() {
		return
	}
	_ = w.refreshCopy() // as in localNeeds
	isBehind := !w.known.Context.Covers(o.Context)
	w.known = w.known.JoinTraced(o)
	// Under lww, the write replaces these versions.
	if isBehind && w.p.Policy.Conflict != config.PolicyLWW {
		if err := w.c.settings.Local.Apply(w.ctx, w.p.Target, o, w.hintFor, w.p.Durability()); err != nil {
			w.c.settings.Logger.Debug("failed to store the versions of other replicas", "keyspace", w.p.Keyspace.Name, "err", err)
		}
	}
}

// useCurrentValue gives a context to a delete that has none. nothingToDelete
// means that such a delete has found no version, and needs no write.
func (w *write) useCurrentValue(f findings) (nothingToDelete bool, err error) {
	p, o := w.p, f.Object
	if w.quorumNeed(p.Sloppy) == quorumUnneeded {
		return false, nil
	}
	w.hasFreshCopy = false // a merge can take long
	if f.readErr != nil {
		if own, _ := w.readLocalCopy(); own.isLost && !w.conditional() {
			return false, w.setDeleteContext(w.ctx, o) // the tombstone takes the place of the lost value
		}
		return false, f.readErr
	}
	if w.exact && w.replayWrite().IsRetry(p.Visible(o), w.versionLog()) {
		return false, nil // its first attempt has passed the conditions, and the planner finds that attempt too
	}
	if !w.deletesCurrent() {
		return false, nil
	}
	// A keyed delete is stored even then. Without its receipt, a retry would delete a later value.
	nothingToDelete = len(o.Versions) == 0 && !w.keyed
	return nothingToDelete, w.setDeleteContext(w.ctx, o)
}

// setDeleteContext gives a delete the context of a client that has read o. A merge of o ends with ctx.
func (w *write) setDeleteContext(ctx context.Context, o causal.Object) (err error) {
	var shown Response
	if w.exact {
		shown, o, err = w.c.show(ctx, conflict.PathRead, w.p, o, false)
		if err != nil {
			return err
		}
	}
	return w.c.setReaderContext(w.p, &w.change, o, shown)
}

// setReaderContext gives a write the context of a client that has read o and received shown.
func (c *Coordinator) setReaderContext(p requestPlan, ch *change, o causal.Object, shown Response) (err error) {
	if !ch.exact {
		ch.clientContext = plainToken(causal.Basis{Context: o.Context})
		return nil
	}
	// Sealing and opening the token gives it a nonce and a size limit, as a client's token has.
	ch.Token = c.encodeToken(p, exactToken(p.Visible(o), shown), o)
	ch.clientContext, err = c.decodeToken(p, ch.Token)
	if ch.IdempotencyKey == "" {
		ch.id = ch.clientContext.WriteID("", ch.Value)
	}
	return err
}
