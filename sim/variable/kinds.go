package variable

import (
	"context"
	"net/http"
	"slices"
	"strconv"
	"time"

	"dynamo/internal/slicesx"
	"dynamo/node/base/jobs"
)

// kind is a kind of write. The writer of a new key can make each of them.
type kind struct {
	name  string
	needs needs
	run   func(c *writer, ctx context.Context)
}

// needs is a set of conditions on the writer.
type needs int

const (
	// needsMajority is for writes that cannot pass on a context.
	needsMajority needs = 1 << iota
	// needsOwnKey is for writes that would affect the other writers of a shared key.
	needsOwnKey
	// needsContext is for PUT and DELETE with a context.
	needsContext
	// needsNoMerge is for a PUT without a context, which must not meet a value unless it wins by its time.
	needsNoMerge
	// These select the keyspace.
	needsRules
	needsFunction
	needsExact
	needsHistory
)

func allKinds() []kind {
	const exclusive = needsMajority | needsOwnKey
	operation := func(e edit) func(*writer, context.Context) {
		return func(c *writer, ctx context.Context) { c.write(ctx, c.newOperation(e)) }
	}
	return []kind{
		{"put", needsContext, withContext((*writer).newPut)},
		{"put-attributes", needsContext | needsOwnKey, withContext((*writer).newPutWithAttributes)},
		{"put-expiring", exclusive, (*writer).putExpiring},
		{"put-no-context", exclusive | needsNoMerge, (*writer).putWithoutContext},
		{"update", needsMajority, (*writer).update},
		{"replace", exclusive, (*writer).replace},
		{"delete", needsContext | needsOwnKey, withContext((*writer).newDelete)},
		{"delete-no-context", exclusive, withoutContext((*writer).newDelete)},

		{"create", exclusive, withoutContext((*writer).newCreate)},
		{"put-if-match", needsMajority, ifMatch((*writer).newPut)},
		{"delete-if-match", exclusive, ifMatch((*writer).newDelete)},
		{"operation-if-match", needsMajority | needsRules, ifMatch((*writer).newAnyOperation)},

		{"sum-add", needsRules, operation(addToSum)},
		{"set-insert", needsRules, operation(insertTag)},
		{"set-remove", needsRules, operation(removeTag)},
		{"max-see", needsRules, operation(seeHigh)},
		{"min-see", needsRules, operation(seeLow)},
		{"list-insert", needsRules, operation(insertLine)},
		{"list-remove", needsRules, operation(removeLine)},
		{"entry-add", needsRules, operation(addToLine)},
		{"entry-patch", needsRules, operation(patchLine)},
		{"several-verbs", needsRules, operation(combineVerbs)},
		{"patch-text", needsRules, operation(patchText)},
		{"patch-whole", needsRules, operation(patchWhole)},
		{"patch-null", needsRules, operation(patchNull)},
		{"operation-attributes", needsRules | needsOwnKey, withoutContext((*writer).newOperationWithAttributes)},
		{"change-document", needsExact, withoutContext((*writer).newChange)},
		{"change-after-recreation", needsExact | needsContext | needsOwnKey, (*writer).changeAfterRecreation},
		{"function-add", needsFunction, operation(addToCart)},
		{"function-take", needsFunction, operation(takeFromCart)},
		{"function-remove", needsFunction, operation(removeFromCart)},

		{"batch-put", needsContext, withContext(inBatch((*writer).newPutWithAttributes))},
		{"batch-delete", needsContext | needsOwnKey, withContext(inBatch((*writer).newDelete))},
		{"batch-update", needsRules, withoutContext(inBatch((*writer).newAnyOperation))},

		{"revert", exclusive | needsHistory, (*writer).revert},
		{"purge", exclusive | needsHistory, (*writer).purge},
		{"retry", needsMajority, (*writer).retry},
	}
}

func (c *writer) canMake(k kind) bool {
	fails := func(n needs, holds bool) bool { return k.needs&n != 0 && !holds }
	// Exact merges order a PUT without a context and a delete by their times.
	followsDelete := mergesExactly(c.keyspace) && !c.current().exists && c.w.opts.ClockError == 0
	switch {
	case fails(needsMajority, c.mode == usesMajorities),
		fails(needsOwnKey, !c.isShared()),
		fails(needsContext, c.mode == usesMajorities || !c.basis.onlyOperations),
		fails(needsNoMerge, c.keyspace == LWW || len(c.states) == 1 || followsDelete),
		fails(needsRules, c.keyspace == Rules),
		fails(needsFunction, c.keyspace == Functions),
		fails(needsExact, mergesExactly(c.keyspace)),
		fails(needsHistory, c.keyspace != Siblings):
		return false
	}
	return c.isAvailable()
}

// A builder draws a write from the writer's current state.
type builder func(*writer) write

// withoutContext sends a write as it is. The mode passesContext still adds its context.
func withoutContext(build builder) func(*writer, context.Context) {
	return func(c *writer, ctx context.Context) { c.write(ctx, build(c)) }
}

// withContext sends a write with the context of the last answer, or of a new read if that does not serve.
func withContext(build builder) func(*writer, context.Context) {
	return func(c *writer, ctx context.Context) {
		if !c.hasContext() || c.basis.onlyOperations {
			if _, ok := c.read(ctx); !ok {
				return
			}
		}
		wr := build(c)
		wr.Context = c.basis.context
		used := c.basis
		if succeeded(c.write(ctx, wr).Response) && c.keyspace == LWW && wr.ttl != shortTTL && oneIn(c.rng, 2) {
			c.writeStale(ctx, used)
		}
	}
}

// writeStale sends a put or delete with a context from before the last write. Under lww, it must be refused.
func (c *writer) writeStale(ctx context.Context, old basis) {
	if c.mode != usesMajorities || !c.isAvailable() {
		return
	}
	wr := pick(c.rng, (*writer).newPut, (*writer).newDelete)(c)
	wr.Context, wr.refusal, wr.batch = old.context, http.StatusConflict, oneIn(c.rng, 4)
	c.kind, c.basis.received = "stale write", old.received
	c.write(ctx, wr)
}

// ifMatch sends a write with the ETag of a new read, or sometimes with one that must not match.
func ifMatch(build builder) func(*writer, context.Context) {
	return func(c *writer, ctx context.Context) {
		a, ok := c.read(ctx)
		if !ok {
			return
		}
		wr := build(c)
		switch {
		case a.Status == http.StatusNotFound:
			wr.IfMatch, wr.refusal = "*", http.StatusPreconditionFailed
		case c.replacedETag != "" && oneIn(c.rng, 3):
			wr.IfMatch, wr.refusal = c.replacedETag, http.StatusPreconditionFailed
		default:
			wr.IfMatch = a.ETag
		}
		if succeeded(c.write(ctx, wr).Response) {
			c.replacedETag = a.ETag
		}
	}
}

func inBatch(build builder) builder {
	return func(c *writer) write {
		wr := build(c)
		wr.batch = true
		return wr
	}
}

// createValue writes the first value, which has something for each kind of removal.
func (c *writer) createValue(ctx context.Context) {
	c.kind = "first put"
	withContext(func(c *writer) write {
		wr := c.newPutWithAttributes()
		if c.keyspace != Functions {
			for _, e := range []edit{insertTag, insertTag, insertLine, insertLine, patchText, patchWhole} {
				e(&wr.next.document, c.rng)
			}
		}
		wr.Body = c.value(wr.next.document)
		return wr
	})(c, ctx)
}

func (c *writer) newPut() (wr write) {
	wr.next = state{exists: true, document: c.current().document.clone()}
	wr.next.document.rewrite(c.rng, c.keyspace)
	wr.Method, wr.Body = http.MethodPut, c.value(wr.next.document)
	return wr
}

// drawTTL returns a TTL that outlasts the run, and differs from the others by more than any clock error.
func (c *writer) drawTTL() time.Duration {
	return time.Duration(drawNumber(c.rng)) * 365 * 24 * time.Hour
}

func (c *writer) drawMeta() map[string]string {
	return map[string]string{drawElement(c.rng): drawElement(c.rng)}
}

func (c *writer) newPutWithAttributes() write {
	wr := c.newPut()
	if !c.isShared() {
		wr.ttl, wr.Meta = c.drawTTL(), c.drawMeta()
		wr.next.meta = wr.Meta
	}
	return wr
}

func (c *writer) newDelete() (wr write) {
	wr.Method = http.MethodDelete
	return wr
}

func (c *writer) newCreate() write {
	wr := c.newPutWithAttributes()
	wr.IfNoneMatch = "*"
	if c.current().exists {
		wr.refusal = http.StatusPreconditionFailed
	}
	return wr
}

func (c *writer) newOperation(e edit) (wr write) {
	wr.next = c.current()
	wr.next.document = wr.next.document.clone()
	op := e(&wr.next.document, c.rng)
	wr.next.exists = wr.next.exists || !op.onlyRemoves
	if op.invalid {
		wr.refusal = http.StatusUnprocessableEntity
	}
	if op.patch != nil {
		wr.Method, wr.ContentType, wr.Body = http.MethodPatch, "application/merge-patch+json", encode(object{c.name: op.patch})
		return wr
	}
	if c.keyspace == Rules {
		for verb, argument := range op.verbs {
			op.verbs[verb] = object{c.name: argument}
		}
	}
	wr.Method, wr.Body = http.MethodPost, encode(op.verbs)
	return wr
}

func (c *writer) newAnyOperation() write { return c.newOperation(anyOperation) }

func (c *writer) newOperationWithAttributes() write {
	wr := c.newAnyOperation()
	switch c.rng.IntN(3) {
	case 0:
		wr.ttl = c.drawTTL()
	case 1:
		wr.TTL, wr.next.deadline = "0", interval{}
	default:
		wr.Meta = c.drawMeta()
		if wr.next.exists {
			wr.next.meta = wr.Meta
		}
	}
	return wr
}

// newChange returns a change document whose base is the copy.
func (c *writer) newChange() write { return c.asChange(c.newPut()) }

// newRemovingChange returns a change document that only removes an item, and so makes no value of a tombstone. It asks
// for the result, and during a fault for no majority.
func (c *writer) newRemovingChange() write {
	wr := write{next: state{exists: true, document: c.current().document.clone()}, prefersSloppy: true}
	removeFromCart(&wr.next.document, c.rng)
	wr.Body, wr.parameter = c.value(wr.next.document), returnValue
	return c.asChange(wr)
}

// asChange turns a write of the whole value into a change document.
func (c *writer) asChange(wr write) write {
	base := c.current()
	wr.next.meta, wr.next.deadline = base.meta, base.deadline
	change := object{"value_base64": wr.Body, "content_type": "application/json"}
	if base.exists || c.isShared() {
		change["base_base64"] = c.value(base.document)
	}
	wr.Method, wr.ContentType, wr.Body = http.MethodPost, "application/vnd.dynamo.change+json", encode(change)
	return wr
}

// maxDeletedTime is how long changeAfterRecreation leaves its key deleted. A fault that begins meanwhile leaves the
// tombstone on some replicas.
const maxDeletedTime = time.Second

// changeAfterRecreation deletes the key with a context, creates it again, reads and writes it, and sends a change
// document. No replica's tombstone may show in the answer to that.
func (c *writer) changeAfterRecreation(ctx context.Context) {
	step := func(name string, n needs, run func(*writer, context.Context)) bool {
		k := kind{name, n, run}
		return c.canMake(k) && c.step(ctx, k)
	}
	if !step("delete", needsContext, withContext((*writer).newDelete)) {
		return
	}
	jobs.Pause(ctx, time.Duration(c.rng.Int64N(int64(maxDeletedTime))))
	if !step("recreation", needsContext, withContext((*writer).newPut)) || !c.isAvailable() {
		return
	}
	c.read(ctx)
	if step("put", needsContext, withContext((*writer).newPut)) && c.current().exists {
		step("change-after-recreation", 0, withoutContext((*writer).newRemovingChange))
	}
}

// putWithoutContext sends a PUT that is concurrent with all other writes. With exact merges, a second copy of it
// is therefore merged with the earlier and later values. The clients do not repeat such a PUT.
func (c *writer) putWithoutContext(ctx context.Context) {
	a := c.write(ctx, c.newPut())
	if mergesExactly(c.keyspace) && (a.undecided || a.Inexact != "") {
		c.excuse(knowsNothing)
	}
}

// shortTTL is the TTL of the values that expire during a run.
const shortTTL = 500 * time.Millisecond

// putExpiring writes a value, and lets the writer rest until it has expired.
func (c *writer) putExpiring(ctx context.Context) {
	before := len(c.states)
	withContext(func(c *writer) write {
		wr := c.newPut()
		wr.ttl = shortTTL
		return wr
	})(c, ctx)
	switch {
	case len(c.states) == before:
	case c.w.opts.ClockError > 0, c.mayHaveDuplicates():
		c.excuse(knowsNothing) // The time of the expiry is unknown, or a sibling may outlive it.
	default:
		c.restsUntil = c.current().deadline.latest
		c.states = append(c.states, state{since: c.restsUntil})
		c.basis, c.historyFrom = basis{}, len(c.states)
		c.hasExpired = true
	}
}

// update sends the requests of the clients' update, which keeps the deadline and the metadata.
func (c *writer) update(ctx context.Context) {
	a, ok := c.read(ctx)
	if !ok {
		return
	}
	wr := c.newPut()
	wr.Context = a.Context
	if a.Status == http.StatusOK {
		wr.Meta, wr.Keep = a.Meta, "meta, ttl"
		if !a.Expires.IsZero() {
			wr.Keep += "=" + strconv.FormatInt(a.Expires.Unix(), 10)
		}
		wr.next.meta, wr.next.deadline = c.current().meta, c.current().deadline
	}
	c.write(ctx, wr)
}

// replace sends the requests of the clients' put with the option replace.
func (c *writer) replace(ctx context.Context) {
	read, ok := c.read(ctx)
	if !ok {
		return
	}
	plain := c.newPut()
	plain.Context = read.Context
	if !mergesExactly(c.keyspace) {
		plain.Replace = true
		c.write(ctx, plain)
		return
	}
	conditional := plain
	conditional.hasAlternative = c.quorums() == defaultQuorums
	switch {
	case read.Status == http.StatusNotFound:
		conditional.IfNoneMatch = "*"
	case oneIn(c.rng, 2):
		conditional.IfMatch = read.ETag
	default: // as after a 412
		conditional.IfMatch, conditional.Context = "*", ""
	}
	a := c.write(ctx, conditional)
	if conditional.hasAlternative && a.Status == http.StatusServiceUnavailable && !a.undecided {
		c.write(ctx, plain)
	}
}

// revertMargin is the least distance of a revert's time from the writes before and after it.
const revertMargin = 20 * time.Millisecond

// revert restores an earlier state, or the current one if there is no other.
func (c *writer) revert(ctx context.Context) {
	if c.historyFrom == len(c.states) {
		withContext((*writer).newPut)(c, ctx)
	}
	if !c.isAvailable() || !jobs.Pause(ctx, 3*revertMargin) {
		return
	}
	c.states[len(c.states)-1].until = c.w.opts.Now()
	targets := slicesx.Filter(c.states[c.historyFrom:], func(s state) bool {
		// A second revert to the same time would count as a retry.
		isUsed := slices.ContainsFunc(c.revertedTo, s.until.Equal)
		// If the next write had the context of a tombstone that was collected, the store cannot tell when the key was deleted.
		mayBeCollected := !s.exists && s.until.Sub(s.since) > c.w.opts.Retention
		return !isUsed && !mayBeCollected && s.until.Sub(s.since) > 2*revertMargin && c.w.since(s.until) < c.w.opts.Retention/2
	})
	if len(targets) == 0 {
		return
	}
	wr := write{next: targets[c.rng.IntN(max(1, len(targets)-1))]}
	c.revertedTo = append(c.revertedTo, wr.next.until)
	wr.Method, wr.history = http.MethodPost, true
	wr.parameter = "revert_to=" + wr.next.until.Add(-revertMargin).UTC().Format(time.RFC3339Nano)
	if a := c.write(ctx, wr); succeeded(a.Response) && c.w.opts.ClockError > 0 {
		c.excuse(knowsAttributes) // The time may stand for another state.
	}
}

// purge erases the key, and often sends a late PUT, which must not bring the value back.
func (c *writer) purge(ctx context.Context) {
	late := c.newPut()
	late.Context, late.refusal = c.basis.context, http.StatusConflict
	canSendLate := c.keyspace != Siblings && c.current().exists && c.hasContext() && !c.basis.onlyOperations
	received := c.basis.received

	wr := c.newDelete()
	wr.history = true
	if !succeeded(c.write(ctx, wr).Response) {
		return
	}
	c.historyFrom = len(c.states)
	if canSendLate {
		c.kind, c.basis.received = "put from before the purge", received
		c.write(ctx, late)
	}
}

// retry repeats a write that was acknowledged, usually before others. That must change nothing.
func (c *writer) retry(ctx context.Context) {
	c.acknowledged = slices.DeleteFunc(c.acknowledged, func(s sentWrite) bool { return c.w.since(s.sent) > c.w.opts.Retention/3 })
	if len(c.acknowledged) == 0 {
		withContext((*writer).newPut)(c, ctx)
	}
	if len(c.acknowledged) == 0 || !c.isAvailable() {
		return
	}
	c.sent++
	first := pick(c.rng, c.acknowledged...)
	first.label = "retry of " + first.label
	a := c.send(ctx, first.request)
	c.checkMarks(first.request, a)
	mayMissReceipt := a.Inexact == partial || (a.undecided && first.quorums == defaultQuorums)
	if mayMissReceipt && !mergesExactly(c.keyspace) {
		c.excuse(knowsNothing)
		return
	}
	c.read(ctx)
}
