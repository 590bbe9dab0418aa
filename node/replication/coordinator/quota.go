package coordinator

import (
	"errors"

	"dynamo/node/cluster"
	"dynamo/node/config"
	"dynamo/node/merging/replay"
	"dynamo/node/model/causal"
	"dynamo/node/problem"
)

func (r *WriteRequest) isDelete() bool { return r.Value.Deleted && !r.Operation }

// checkShortage limits a client's write with a signed token by the disks of the key's primaries; see package quota.
func (w *write) checkShortage() error {
	if !w.IsSigned || w.isDelete() {
		return nil
	}
	s, worst := &w.c.settings, cluster.NoShortage
	for _, node := range w.p.Primaries() {
		if node == s.Self {
			worst = max(worst, s.Shortage())
		} else if shortage := w.p.View.Shortage(node); shortage > worst && s.Members.Reachable(node) {
			worst = shortage
		}
	}
	if worst >= cluster.OnlyDeletes {
		return reserveReached()
	}
	w.mustNotGrow = worst == cluster.NoGrowth
	return nil
}

func reserveReached() error {
	return &problem.Error{
		Code:   problem.QuotaExceeded,
		Detail: "the users of signed tokens have used up their share of the disks; delete keys, or ask the operator to add space",
	}
}

// checkQuota returns the error for a write in case it makes its value larger. That is nil for a delete, and while this
// node holds at most the keyspace's max_bytes, unless checkShortage has limited the write.
func (c *Coordinator) checkQuota(p *requestPlan, req *WriteRequest) error {
	switch {
	case req.isDelete():
		return nil
	case req.mustNotGrow:
		return reserveReached()
	case p.Keyspace.MaxBytes == 0:
		return nil
	}
	return c.settings.CheckQuota(p.Keyspace)
}

// checkPutQuota is like checkQuota for an exact put, which passes if it is a retry.
func (g *commitGroup) checkPutQuota(e *queueEntry) error {
	err := g.c.checkQuota(&g.p, &e.WriteRequest)
	if err == nil || e.replayed {
		return nil
	}
	// The search may ask other nodes, so it comes last.
	if e.plannerInput.IsRetry(g.p.Visible(g.snapshot), g.versionLog()) {
		return nil
	}
	return err
}

// checkResultQuota checks an operation that turns current into result.
func (g *commitGroup) checkResultQuota(req *WriteRequest, current, result causal.Value) error {
	if replay.Size(result) <= replay.Size(current) {
		return nil
	}
	return g.c.checkQuota(&g.p, req)
}

// checkPlainQuota checks a put that is not exact. It must be no larger than the siblings that it replaces,
// among those of this node's copy and of fetched.
func (w *write) checkPlainQuota(fetched causal.Object) error {
	quotaErr := w.c.checkQuota(&w.p, &w.WriteRequest)
	if quotaErr == nil {
		return nil
	}
	own, err := w.readLocalCopy()
	if err != nil {
		return err
	}
	seen := w.clientContext.Seen.All()
	replacedBytes := 0
	for _, v := range w.p.Visible(own.object.Join(fetched)).Versions {
		if w.p.Policy.Conflict == config.PolicyLWW || v.Live.SubsetOf(seen) {
			replacedBytes += replay.Size(v.Value)
		}
	}
	if replay.Size(w.Value) > replacedBytes {
		return quotaErr
	}
	return nil
}

func isOverQuota(err error) bool {
	e, ok := errors.AsType[*problem.Error](err)
	return ok && e.Code == problem.QuotaExceeded
}
