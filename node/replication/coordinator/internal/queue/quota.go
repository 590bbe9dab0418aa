package queue

import (
	"errors"

	"dynamo/node/merging/replay"
	"dynamo/node/model/causal"
	"dynamo/node/model/kv"
	"dynamo/node/problem"
)

// checkPutQuota is like CheckQuota for an exact put, which passes if it is a retry.
func (g *commitGroup) checkPutQuota(e *Entry) error {
	err := g.qs.Gate.CheckQuota(&g.p, &e.Write)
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
func (g *commitGroup) checkResultQuota(req *kv.Write, current, result causal.Value) error {
	if replay.Size(result) <= replay.Size(current) {
		return nil
	}
	return g.qs.Gate.CheckQuota(&g.p, req)
}

func isOverQuota(err error) bool {
	e, ok := errors.AsType[*problem.Error](err)
	return ok && e.Code == problem.QuotaExceeded
}
