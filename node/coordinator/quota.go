package coordinator

// A node checks a keyspace's max_bytes when it is about to create a new version for a client: in planLocal
// and in the commit group. That is after the search for an earlier attempt, because a refusal would tell the
// client that its stored write was not stored.
//
// The refusal is final. If the write went on to the next node, fallbacks would take it as a hint, and the
// limit would have no effect.

// quotaFormat is the storage format of the option max_bytes. Release 0.4 would ignore the option.
const quotaFormat = 5

// checkQuota refuses a write other than a delete if this node holds more than the keyspace's max_bytes.
func (c *Coordinator) checkQuota(p *plan, req *WriteRequest) error {
	isDelete := req.Value.Deleted && !req.Operation
	if p.keyspace.MaxBytes == 0 || isDelete {
		return nil
	}
	return c.settings.CheckQuota(p.keyspace)
}

// checkPutQuota is like checkQuota for an exact put, which passes if it is a retry.
func (g *commitGroup) checkPutQuota(e *queueEntry) error {
	err := g.c.checkQuota(&g.p, &e.WriteRequest)
	if err == nil || e.replayed {
		return nil
	}
	// The search may ask other nodes, so it comes last.
	if e.plannerInput.IsRetry(g.p.visible(g.snapshot), g.versionLog()) {
		return nil
	}
	return err
}
