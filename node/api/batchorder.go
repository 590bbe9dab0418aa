package api

import (
	"slices"

	"github.com/valyala/fasthttp"

	"dynamo/node/api/batch"
	"dynamo/node/schema"
)

// markOutOfOrder marks each write that only the repetition of its batch has stored, although an earlier attempt had
// stored a later write of its key. The write cannot be refused instead: a failure leaves no receipt, so a node cannot
// tell a write that the resolver has refused from one that lacked a quorum, and that the client wants to have counted.
func (b *batchRun) markOutOfOrder(lines []batch.Line) {
	mayBeRepetition := b.keyName != "" || b.shared.Repeated
	if !mayBeRepetition || !slices.ContainsFunc(b.results, func(r lineResult) bool { return r.Replayed }) {
		return
	}
	type write struct{ key, idempotencyKey string }
	seen := make(map[write]bool)
	stored := make(map[string][]*lineResult)
	for _, l := range lines {
		if !l.IsWrite {
			continue
		}
		r, w := &b.results[l.Index], write{string(l.Key), b.writes[l.Index].IdempotencyKey}
		// A line that repeats an earlier one of the same request shows no other attempt.
		if r.Status != fasthttp.StatusNoContent || w.idempotencyKey == "" || seen[w] {
			continue
		}
		seen[w] = true
		if !r.Replayed {
			stored[w.key] = append(stored[w.key], r)
			continue
		}
		for _, earlier := range stored[w.key] {
			if earlier.Inexact == "" {
				earlier.Inexact = schema.MarkOutOfOrder
			}
		}
		delete(stored, w.key)
	}
}
