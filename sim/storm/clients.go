package storm

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"dynamo/node/model/causal"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
	"dynamo/sim/history"
	"dynamo/sim/plan"
)

// client simulates one application. It has its own random source, so its choices are independent of
// other clients.
type client struct {
	*run
	id  string
	rng *rand.Rand
	seq int
	// opCounts counts the operations on each key slot.
	opCounts map[keyName]int
	// pending holds writes with an unknown outcome, which are retried until it is known.
	pending map[keyName]func() history.Operation
	// ownCounts holds this client's entries in each counter.
	ownCounts map[keyName]counter
	// savedReads holds earlier reads, for writes with stale or expired contexts.
	savedReads map[keyName]reading
}

// startClients runs the clients until ctx is done. Each has three workloads and picks one at random
// for every step.
func (r *run) startClients(ctx context.Context, wg *sync.WaitGroup) {
	if r.orders != nil {
		wg.Go(func() { r.orders.Run(ctx) })
	}
	if r.conditions != nil {
		wg.Go(func() { r.conditions.Run(ctx) })
	}
	if r.variables != nil {
		wg.Go(func() { r.variables.Run(ctx) })
	}
	workloads := slices.DeleteFunc(slices.Clone(r.workloads), func(w workload) bool { return w.step == nil })
	wg.Go(func() { r.listPeriodically(ctx, r.workloads[0].keyspace) })
	for i := range r.plan.Clients {
		c := &client{
			run: r, id: fmt.Sprintf("c%d", i+1), rng: rand.New(rand.NewPCG(r.plan.Seed, uint64(i)+1)),
			opCounts: map[keyName]int{}, pending: map[keyName]func() history.Operation{}, ownCounts: map[keyName]counter{}, savedReads: map[keyName]reading{},
		}
		var turns []func(*client, context.Context)
		for j := range min(3, len(workloads)) {
			turns = append(turns, workloads[(i+j*(len(workloads)/3))%len(workloads)].step)
		}
		wg.Go(func() {
			for c.pause(ctx) {
				if r.slow.Load() && c.rng.IntN(stepSlowdown) > 0 {
					continue
				}
				turns[c.rng.IntN(len(turns))](c, ctx)
			}
		})
	}
}

// pause sleeps for a random time and reports whether the client should continue.
func (c *client) pause(ctx context.Context) bool {
	select {
	case <-ctx.Done():
	case <-time.After(time.Duration(1 + c.rng.Int64N(int64(c.plan.Pause)))):
	}
	return ctx.Err() == nil
}

// request is one call of the store.
type request func(context.Context, *coordinator.Coordinator) (coordinator.Response, error)

// call performs and records one operation.
func (c *client) call(ctx context.Context, k keyName, o history.Operation, f request) (history.Operation, coordinator.Response) {
	ops := []history.Operation{o}
	answers := c.callMany(ctx, []keyName{k}, ops, func(ctx context.Context, at *coordinator.Coordinator) []coordinator.Result {
		a, err := f(ctx, at)
		return []coordinator.Result{{Answer: a, Err: err}}
	})
	return ops[0], answers[0]
}

// callMany performs and records one operation per key, in a single request.
func (c *client) callMany(
	ctx context.Context, keys []keyName, ops []history.Operation, f func(context.Context, *coordinator.Coordinator) []coordinator.Result,
) []coordinator.Response {
	<-c.gate
	defer func() { c.gate <- struct{}{} }()
	ids := c.memberIDs()
	node, at := ids[c.rng.IntN(len(ids))], c.elapsed()
	results := make([]coordinator.Result, len(keys))
	n := c.c.Node(node)
	calls := make([]call, len(keys))
	if n != nil {
		for i, k := range keys {
			calls[i] = c.beginCall(call{via: node, name: k, isWrite: ops[i].Kind != history.Get, isConditional: ops[i].Guarded})
		}
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 3*time.Second)
		results = f(ctx, n.Requests().Coordinator)
		cancel()
	}
	answers := make([]coordinator.Response, len(keys))
	for i, k := range keys {
		o := &ops[i]
		o.Client, o.Node, o.At, o.Took = c.id, node, at, c.elapsed()-at
		answers[i] = results[i].Answer
		if n == nil {
			o.Outcome, o.Answer = history.Refused, "no connection"
		} else {
			o.Outcome, o.Answer = c.classify(k, *o, results[i].Err)
			c.endCall(calls[i], results[i].Err)
			if c.c.Node(node) != n { // the node stopped, so a real client would not get the response
				o.Outcome, o.Answer = history.Unknown, "the connection broke"
			}
		}
		c.record(k, o, answers[i])
	}
	return answers
}

// record adds an operation to the history and the log.
func (c *client) record(k keyName, o *history.Operation, a coordinator.Response) {
	if o.Kind == history.Get && o.Outcome == history.Acked {
		o.Values = c.checkRead(k, a)
	}
	o.Context = a.Token[max(0, len(a.Token)-8):]
	c.recorder.add(k, *o)
	c.run.log.Lock()
	defer c.run.log.Unlock()
	c.run.emitLocked(k.String() + " " + o.String())
}

// classify returns the outcome of a request. An error that the plan does not explain is a
// violation.
func (c *client) classify(k keyName, o history.Operation, err error) (history.Outcome, string) {
	if err == nil {
		return history.Acked, "ok"
	}
	e, ok := errors.AsType[*problem.Error](err)
	if !ok {
		return history.Unknown, err.Error()
	}
	expected := false
	switch e.Code {
	case problem.TooManySiblings, problem.Overloaded, problem.QuorumUnmet, problem.NotReady, problem.DiskFull:
		expected = true
	case problem.BadContext:
		expected = c.elapsed()-o.Seen >= c.limits.ContextLifetime-clockSlack || !c.plan.MajorityClocksCorrect() || c.wrongClocksSince(o.Seen)
	case problem.StaleContext:
		expired := c.elapsed()-o.Seen >= c.limits.ContextLifetime-clockSlack
		expected = c.hasAncestors(k.keyspace) && (c.mayConflict(k.keyspace) || (c.faulty.Load() && expired)) && !e.MaybeStored
	case problem.HistoryUnreachable:
		expected = c.hasAncestors(k.keyspace) && c.faulty.Load() && !e.MaybeStored
	case problem.PreconditionFailed:
		expected = o.Guarded
	case problem.KeyspaceUnknown:
		expected = k.keyspace == fleeting
	case problem.Internal: // MaybeStored still gives the outcome
		expected = c.plan.Has(plan.FlipTables, plan.ReadError, plan.HangAll)
	}
	if !expected {
		c.violation("errors have a cause", k.String(), "unexpected error: %v", e)
	}
	if e.MaybeStored {
		return history.Unknown, e.Error() + " (maybe stored)"
	}
	return history.Refused, e.Error()
}

// checkRead checks the invariants of a read response and returns its values.
func (r *run) checkRead(k keyName, a coordinator.Response) []string {
	values, err := r.valuesOf(k.keyspace, a)
	if err != nil {
		r.violation("reads return only written values", k.String(), "%v", err)
	}
	if promise, detail := r.recorder.checkResponse(k, a); promise != "" {
		r.violation(promise, k.String(), "%s", detail)
	}
	return values
}

// reading is a client's result of reading a key.
type reading struct {
	a      coordinator.Response
	values []string
	// The context was issued between began and ended.
	began, ended time.Duration
}

// single reports whether the response has no siblings. A node that lacks the resolver returns
// siblings.
func (r reading) single() bool { return len(r.a.Siblings) == 0 }

// bodyOr returns the value, or fallback if there is none.
func (r reading) bodyOr(fallback string) []byte {
	if r.a.Value == nil {
		return []byte(fallback)
	}
	return r.a.Value.Bytes
}

func (c *client) get(ctx context.Context, k keyName) (reading, bool) {
	o, a := c.call(ctx, k, history.Operation{Kind: history.Get}, func(ctx context.Context, at *coordinator.Coordinator) (coordinator.Response, error) {
		req := coordinator.ReadRequest{Keyspace: k.keyspace, Key: []byte(k.key), Options: coordinator.Options{PrimariesOnly: k.usesOnlyPrimaries()}}
		if c.seq%4 == 1 { // as a line of a batch
			if r := at.GetMany(ctx, []coordinator.ReadRequest{req}, coordinator.BatchOptions{}); !r[0].Alone {
				return r[0].Answer, r[0].Err
			}
		}
		return at.Get(ctx, req)
	})
	return reading{a, o.Values, o.At, o.At + o.Took}, o.Outcome == history.Acked
}

// write puts body, or deletes the key if body is nil. guard may add a precondition.
func (c *client) write(ctx context.Context, k keyName, o history.Operation, body []byte, token string, guard ...func(*coordinator.WriteRequest)) (history.Operation, string) {
	o.Guarded = len(guard) > 0
	o, a := c.call(ctx, k, o, func(ctx context.Context, at *coordinator.Coordinator) (coordinator.Response, error) {
		w := coordinator.WriteRequest{
			Keyspace: k.keyspace, Key: []byte(k.key), Token: token, Options: coordinator.Options{PrimariesOnly: k.usesOnlyPrimaries()},
			Value: causal.Value{Bytes: body, ContentType: "application/json", Deleted: body == nil},
		}
		c.expireInsteadOfDelete(&w)
		for _, f := range guard {
			f(&w)
		}
		if c.seq%4 == 0 { // as a line of a batch
			if r := at.WriteMany(ctx, []coordinator.WriteRequest{w}, coordinator.BatchOptions{}); !r[0].Alone {
				return r[0].Answer, r[0].Err
			}
		}
		return at.Write(ctx, w)
	})
	return o, a.Token
}

// put writes a value with the context of r.
func (c *client) put(ctx context.Context, k keyName, value string, body []byte, r reading) (history.Operation, string) {
	return c.write(ctx, k, history.Operation{Kind: history.Put, Values: []string{value}, Covers: r.values, Seen: r.began}, body, r.a.Token)
}

// batch writes a new value to each key in one call, without contexts. As in the HTTP API, writes
// that the node cannot batch are sent individually.
func (c *client) batch(ctx context.Context, keys []keyName) {
	ops, writes := make([]history.Operation, len(keys)), make([]coordinator.WriteRequest, len(keys))
	for i, k := range keys {
		v := c.uniqueValue()
		ops[i] = history.Operation{Kind: history.Put, Values: []string{v}}
		writes[i] = coordinator.WriteRequest{
			Keyspace: k.keyspace, Key: []byte(k.key), Value: causal.Value{Bytes: c.plainBody(v), ContentType: "application/json"},
		}
	}
	keyed := c.seq%2 == 0
	if keyed {
		for i := range writes {
			writes[i].IdempotencyKey = ops[i].Values[0]
		}
	}
	c.callMany(ctx, keys, ops, func(ctx context.Context, at *coordinator.Coordinator) []coordinator.Result {
		results := writeBatch(ctx, at, writes)
		if keyed {
			c.retryBatch(ctx, keys, writes, results)
		}
		return results
	})
}

func writeBatch(ctx context.Context, at *coordinator.Coordinator, writes []coordinator.WriteRequest) []coordinator.Result {
	out := at.WriteMany(ctx, writes, coordinator.BatchOptions{})
	var alone sync.WaitGroup
	for i := range out {
		if out[i].Alone {
			alone.Go(func() { out[i].Answer, out[i].Err = at.Write(ctx, writes[i]) })
		}
	}
	alone.Wait()
	return out
}

// retryBatch repeats a batch with idempotency keys through another member, and updates the results of the
// first attempt. Without faults, each write must be recognized. With faults, a retry may be stored again, even
// after it has failed, so the write's outcome is then unknown.
func (c *client) retryBatch(ctx context.Context, keys []keyName, writes []coordinator.WriteRequest, results []coordinator.Result) {
	ids := c.memberIDs()
	via := ids[c.seq/2%len(ids)]
	n := c.c.Node(via)
	if n == nil {
		return
	}
	findsReceipts := n.Cluster().Info().Format.Active >= 4 && !c.distant
	for i, retry := range writeBatch(ctx, n.Requests().Coordinator, writes) {
		first := &results[i]
		refusal, isProblem := errors.AsType[*problem.Error](retry.Err)
		bothSucceeded := first.Err == nil && retry.Err == nil
		switch {
		case isProblem && !refusal.MaybeStored, bothSucceeded && retry.Answer.Replayed:
			// The retry has stored nothing.
		case bothSucceeded && findsReceipts && !c.faulty.Load():
			c.violation(history.NoResurrection, keys[i].String(), "the retry of a batch via %s was stored again", via)
		default:
			first.Err = errors.New("a retry may have been stored again")
		}
	}
}

// putBlind writes a value without a context.
func (c *client) putBlind(ctx context.Context, k keyName, value string, body []byte) {
	c.put(ctx, k, value, body, reading{})
}

func (c *client) uniqueValue() string {
	c.seq++
	return fmt.Sprintf("%s-%d", c.id, c.seq)
}

// sharedKey picks a key that all clients use. The keys change every ten seconds of the plan, so
// that ever-growing values do not dominate the run time.
func (c *client) sharedKey(keyspace string) keyName {
	return keyName{keyspace, fmt.Sprintf("%d-%d", c.rng.IntN(c.plan.Keys), int(c.planTime()/(10*time.Second)))}
}

func (c *client) marshal(k keyName, v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		c.violation("errors have a cause", k.String(), "encode value: %v", err)
	}
	return b
}
