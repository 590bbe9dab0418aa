package coordinator

// A put or delete that is not always queued learns by itself what it needs (needs.go), before it is stored. groupread.go
// does the same for a commit group.

import (
	"errors"
	"time"

	"dynamo/node/config"
	"dynamo/node/model/causal"
	"dynamo/node/model/quorum"
	"dynamo/node/model/record"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator/internal/replicas"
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

// refreshCopy joins this node's copy into w.known, unless the write has not waited since it last did so.
func (w *write) refreshCopy() error {
	if w.hasFreshCopy {
		return nil
	}
	own, err := w.readLocalCopy()
	if err != nil {
		return err
	}
	o := own.object
	if !o.Context.Covers(w.known.Context) {
		o = o.JoinTraced(w.known)
	}
	w.known = o
	w.hasFreshCopy = true
	return nil
}

// localCopy is what this node has stored of a key.
type localCopy struct {
	object causal.Object
	hash   causal.Hash
	isLost bool
}

// readLocalCopy returns this node's replica of the key, or its hints if it is a fallback. It is not an
// error if all copies of the value are lost, because writing the key again is the remedy for that.
func (w *write) readLocalCopy() (localCopy, error) {
	o, hash, err := w.c.settings.Local.ReadHashed(w.p.Target, w.hintFor != "")
	if errors.Is(err, record.ErrLost) {
		return localCopy{isLost: true}, nil
	}
	return localCopy{object: o, hash: hash}, err
}

// versionLog returns the key's earlier versions, as far as any reachable node has logged them.
func (w *write) versionLog() *replicas.Log { return w.c.replicas.NewLog(w.ctx, &w.p.Plan) }
