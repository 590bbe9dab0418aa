package accept

import (
	"dynamo/node/cluster"
	"dynamo/node/config"
	"dynamo/node/merging/replay"
	"dynamo/node/model/causal"
	"dynamo/node/model/kv"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator/internal/learn"
	"dynamo/node/replication/coordinator/internal/plan"
)

// checkShortage limits a client's write with a signed token by the disks of the key's primaries; see package quota.
func (a *Gate) checkShortage(w *learn.State) error {
	if !w.IsSigned || w.IsDelete() {
		return nil
	}
	worst := cluster.NoShortage
	for _, node := range w.Plan.Primaries() {
		if node == a.Peers.Self {
			worst = max(worst, a.Shortage())
		} else if shortage := w.Plan.View.Shortage(node); shortage > worst && a.Peers.Members.Reachable(node) {
			worst = shortage
		}
	}
	if worst >= cluster.OnlyDeletes {
		return reserveReached()
	}
	w.MustNotGrow = worst == cluster.NoGrowth
	return nil
}

func reserveReached() error {
	return &problem.Error{
		Code:   problem.QuotaExceeded,
		Detail: "the users of signed tokens have used up their share of the disks; delete keys, or ask the operator to add space",
	}
}

// CheckQuota returns the error for a write in case it makes its value larger. That is nil for a delete, and while this
// node holds at most the keyspace's max_bytes, unless checkShortage has limited the write.
func (a *Gate) CheckQuota(p *plan.Request, req *kv.Write) error {
	switch {
	case req.IsDelete():
		return nil
	case req.MustNotGrow:
		return reserveReached()
	case p.Keyspace.MaxBytes == 0:
		return nil
	}
	return a.CheckMaxBytes(p.Keyspace)
}

// CheckPlainQuota checks a put that is not exact. It must be no larger than the siblings that it replaces,
// among those of this node's copy and of fetched.
func (a *Gate) CheckPlainQuota(w *learn.State, fetched causal.Object) error {
	quotaErr := a.CheckQuota(&w.Plan, &w.Write)
	if quotaErr == nil {
		return nil
	}
	own, err := a.Learner.ReadLocalCopy(w)
	if err != nil {
		return err
	}
	seen := w.ClientContext.Seen.All()
	replacedBytes := 0
	for _, v := range w.Plan.Shown(own.Object.Join(fetched)).Versions {
		if w.Plan.Policy.Conflict == config.PolicyLWW || v.Live.SubsetOf(seen) {
			replacedBytes += replay.Size(v.Value)
		}
	}
	if replay.Size(w.Value) > replacedBytes {
		return quotaErr
	}
	return nil
}
