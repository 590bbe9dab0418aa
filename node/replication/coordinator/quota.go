package coordinator

import (
	"errors"

	"dynamo/node/config"
	"dynamo/node/merging/replay"
	"dynamo/node/model/causal"
	"dynamo/node/problem"
)

// checkQuota returns the error for a write in case it makes its value larger. That is nil for a delete, and
// while this node holds at most the keyspace's max_bytes.
func (c *Coordinator) checkQuota(p *requestPlan, req *WriteRequest) error {
	isDelete := req.Value.Deleted && !req.Operation
	if p.Keyspace.MaxBytes == 0 || isDelete {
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
