package client

// A node orders the writes of a key within one request. This file does so across the requests of a call. The TypeScript
// and Python clients do the same.
//
// Example: the first request inserts a tag, and the second removes it. The insertion fails, and the caller repeats the
// call with its idempotency key. If the removal has been stored meanwhile, it is now replayed, and the tag is back.
//
//   - If the insertion has failed for a transient reason, the removal is not sent. The repetition stores both, in order.
//   - If it was refused, the caller may never repeat it, so the removal is sent. A repetition that does store the
//     insertion marks it, when it finds the removal replayed.

import "cmp"

// inexactOutOfOrder marks a write that may have been stored after a later write of its key.
const inexactOutOfOrder = "out-of-order"

// keyOrder has what the finished parts of a batch have done to each key. The zero value is ready for use.
type keyOrder struct {
	// failed has the keys of the writes that have failed for a transient reason.
	failed map[string]bool
	// stored has the results of the writes that this call may have been the first to store, and has not marked yet.
	stored map[string][]*BatchResult
	// succeeded has the successful writes that have an idempotency key of their own.
	succeeded map[namedWrite]bool
}

type namedWrite struct{ key, idempotencyKey string }

// holdBack keeps a part from sending the writes that would overtake the repetition of an earlier one.
func (o *keyOrder) holdBack(p *batchPart) {
	for i, item := range p.items {
		if item.Op != BatchGet && o.failed[item.Key] {
			p.results[i].Err = notWrittenError{ErrBatchStopped}
			p.pending[i] = false
			p.held++
		}
	}
}

// record takes note of a finished part, and marks the writes of earlier parts that its replayed writes have overtaken.
func (o *keyOrder) record(p *batchPart) {
	if o.failed == nil {
		*o = keyOrder{failed: map[string]bool{}, stored: map[string][]*BatchResult{}, succeeded: map[namedWrite]bool{}}
	}
	var stored []int
	for i, item := range p.items {
		r := p.results[i]
		if item.Op == BatchGet {
			continue
		}
		if isUnavailable(r.Err) {
			o.failed[item.Key] = true
		}
		if r.Err != nil {
			continue
		}
		// A replay shows an earlier call only if the caller has named the write, and this call has not made it before.
		isNamed := p.batch.options.IdempotencyKey != ""
		if item.IdempotencyKey != "" {
			w := namedWrite{item.Key, item.IdempotencyKey}
			isNamed = !o.succeeded[w]
			o.succeeded[w] = true
		}
		if r.Replayed && isNamed {
			o.markOvertaken(item.Key)
		}
		if !r.Replayed || p.isRetried[i] {
			stored = append(stored, i)
		}
	}
	for _, i := range stored {
		key := p.items[i].Key
		o.stored[key] = append(o.stored[key], &p.results[i])
	}
}

func (o *keyOrder) markOvertaken(key string) {
	for _, r := range o.stored[key] {
		r.Value.Inexact = cmp.Or(r.Value.Inexact, inexactOutOfOrder)
	}
	delete(o.stored, key)
}
