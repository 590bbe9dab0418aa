package api

import "dynamo/node/problem"

// paramRequireReceipts marks a batch as a retry, which must not run unless the cluster recognizes retries.
// Releases before 0.5 reject it as unknown, so a client can repeat a batch without knowing the release of the node.
const paramRequireReceipts = "require_receipts"

// receiptKV is a KV that can recognize the retry of a write by its idempotency key.
type receiptKV interface {
	KeepsReceipts() bool
}

// checkReceipts fails if the cluster does not keep receipts.
func (c *request) checkReceipts() error {
	if kv, ok := c.server.opts.KV.(receiptKV); ok && kv.KeepsReceipts() {
		return nil
	}
	return &problem.Error{
		Code:   problem.Conflict,
		Detail: paramRequireReceipts + ": the cluster does not recognize retries until storage format 4 is available",
	}
}
