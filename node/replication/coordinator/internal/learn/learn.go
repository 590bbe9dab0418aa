package learn

// A put or delete that is not always queued learns by itself what it needs (needs.go), before it is stored. queue/groupread.go
// does the same for a commit group.

import (
	"errors"
	"time"

	"dynamo/node/config"
	"dynamo/node/model/causal"
	"dynamo/node/model/quorum"
	"dynamo/node/model/record"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator/internal/classify"
	"dynamo/node/replication/coordinator/internal/replicas"
)

// LocalNeeds returns the needs of a put or delete on this node.
func (l *Learner) LocalNeeds(w *State) Needs {
	if w.Exact || !w.RequiredVersions().IsZero() {
		_ = l.RefreshCopy(w) // an unreadable copy counts as empty, and storing the write reports it
	}
	return l.Needs(w, w.Known)
}

// Learn gathers what a put or delete needs, and brings this node's copy up to date with that.
func (l *Learner) Learn(w *State) (Findings, error) {
	if f, found := l.findLocalAttempt(w); found {
		return f, nil
	}
	p, n := w.Plan, l.LocalNeeds(w)
	// The queue fetches the versions for a busy key, once for all its writes.
	fetchesVersions := !n.Versions.Empty() && !w.Busy
	if !fetchesVersions && len(n.Receipts) == 0 && !n.Majority && n.Quorum == classify.QuorumUnneeded {
		return Findings{}, nil
	}

	patience := l.Patience(&p)
	switch {
	case n.Quorum == classify.QuorumRequired:
		patience = time.Until(l.Peers.Deadline(w.Ctx))
	case p.W < quorum.Majority(p.Keyspace.N) && (w.HasExactContext() || !w.Keyed):
		p.Sloppy = true // the step must not need more nodes than the write
	}
	f, err := l.Gather(w.Ctx, &p, n, patience)
	if err == nil && f.Partial && n.requiresMajority(&p) && p.LacksMajority(f.Answers) {
		err = &problem.Error{Code: problem.QuorumUnmet, Detail: "too few primaries could read the key before the write, and sloppy=false", Retryable: true}
	}
	if err != nil {
		return f, err
	}
	w.Partial = w.Partial || f.Partial
	l.CatchUp(w, f.Object)
	return f, nil
}

// CatchUp adds the versions of other replicas to w.known and to this node's copy.
func (l *Learner) CatchUp(w *State, o causal.Object) {
	w.HasFreshCopy = false
	if o.IsZero() {
		return
	}
	_ = l.RefreshCopy(w) // as in LocalNeeds
	isBehind := !w.Known.Context.Covers(o.Context)
	w.Known = w.Known.JoinTraced(o)
	// Under lww, the write replaces these versions.
	if isBehind && w.Plan.Policy.Conflict != config.PolicyLWW {
		if err := l.Local.Apply(w.Ctx, w.Plan.Target, o, w.HintFor, w.Plan.Durability()); err != nil {
			l.Logger.Debug("failed to store the versions of other replicas", "keyspace", w.Plan.Keyspace.Name, "err", err)
		}
	}
}

// RefreshCopy joins this node's copy into w.known, unless the write has not waited since it last did so.
func (l *Learner) RefreshCopy(w *State) error {
	if w.HasFreshCopy {
		return nil
	}
	own, err := l.ReadLocalCopy(w)
	if err != nil {
		return err
	}
	o := own.Object
	if !o.Context.Covers(w.Known.Context) {
		o = o.JoinTraced(w.Known)
	}
	w.Known = o
	w.HasFreshCopy = true
	return nil
}

// localCopy is what this node has stored of a key.
type localCopy struct {
	Object causal.Object
	Hash   causal.Hash
	IsLost bool
}

// ReadLocalCopy returns this node's replica of the key, or its hints if it is a fallback. It is not an
// error if all copies of the value are lost, because writing the key again is the remedy for that.
func (l *Learner) ReadLocalCopy(w *State) (localCopy, error) {
	o, hash, err := l.Local.ReadHashed(w.Plan.Target, w.HintFor != "")
	if errors.Is(err, record.ErrLost) {
		return localCopy{IsLost: true}, nil
	}
	return localCopy{Object: o, Hash: hash}, err
}

// VersionLog returns the key's earlier versions, as far as any reachable node has logged them.
func (l *Learner) VersionLog(w *State) *replicas.Log { return l.Replicas.NewLog(w.Ctx, &w.Plan.Plan) }

// findLocalAttempt returns this node's receipt of the write and its copy of the key, if that includes the attempt.
// Such a retry needs no other node, unless sloppy=false asks for a lookup on a majority, or its mark depends on
// the other replicas.
func (l *Learner) findLocalAttempt(w *State) (_ Findings, found bool) {
	needsMajority := w.DeletesCurrent || (!w.Plan.Sloppy && !w.HasExactContext())
	if !w.Keyed || needsMajority {
		return Findings{}, false
	}
	reply, err := l.Local.Receipts(&wire.Receipts{Target: w.Plan.Target, IDs: w.ReceiptIDs()})
	if err != nil || len(reply.Receipts) == 0 {
		return Findings{}, false
	}
	w.HasFreshCopy = false // the attempt may have arrived since
	first := reply.Receipts[0]
	o, err := causal.DecodeObject(reply.Object)
	f := Findings{Findings: replicas.Findings{Object: o, Receipts: classify.ReceiptsByID{first.ID: first}}}
	return f, err == nil && o.Context.Contains(first.Dot)
}
