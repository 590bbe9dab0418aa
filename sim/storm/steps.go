package storm

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"dynamo/node/model/kv"
	"dynamo/node/replication/coordinator"
	"dynamo/sim/history"
)

// retryPending retries the key's pending write, if any. It returns false if the outcome is still
// unknown.
func (c *client) retryPending(k keyName) bool {
	again := c.pending[k]
	if again != nil && again().Outcome == history.Unknown {
		return false
	}
	delete(c.pending, k)
	return true
}

// addElement adds an element to a set, by read-modify-write or sometimes by a blind write.
func (c *client) addElement(ctx context.Context, keyspace string) {
	k, e := c.sharedKey(keyspace), c.uniqueValue()
	if c.rng.IntN(4) == 0 {
		c.putBlind(ctx, k, e, c.marshal(k, []string{e}))
		return
	}
	if r, ok := c.get(ctx, k); ok {
		c.put(ctx, k, e, c.marshal(k, append(slices.Clone(r.values), e)), r)
	}
}

// workBasket adds an element to a set or removes one, sometimes with an old context or none.
func (c *client) workBasket(ctx context.Context) {
	const writes = 12 // per client and key
	turn := keyName{baskets, fmt.Sprint(c.rng.IntN(c.plan.Keys))}
	k := keyName{baskets, fmt.Sprintf("%s-%d", turn.key, c.opCounts[turn]/writes)}
	c.opCounts[turn]++
	if c.rng.IntN(8) == 0 {
		e := c.uniqueValue()
		c.putBlind(ctx, k, e, c.marshal(k, []string{e}))
		return
	}
	r, kept := c.savedReads[k]
	if !kept || c.elapsed()-r.began > c.limits.ContextLifetime/2 || c.rng.IntN(3) > 0 {
		var ok bool
		if r, ok = c.get(ctx, k); !ok || !r.single() {
			return
		}
		c.savedReads[k] = r
	}
	if len(r.values) > 0 && c.rng.IntN(2) == 0 {
		gone := r.values[c.rng.IntN(len(r.values))]
		rest := slices.DeleteFunc(slices.Clone(r.values), func(e string) bool { return e == gone })
		o, token := c.write(ctx, k, history.Operation{Kind: history.Delete, Covers: []string{gone}, Seen: r.began}, c.marshal(k, append([]string{}, rest...)), r.a.Token)
		c.saveWriteContext(k, o, token, rest)
		return
	}
	e := c.uniqueValue()
	all := append(slices.Clone(r.values), e)
	o, token := c.put(ctx, k, e, c.marshal(k, all), r)
	c.saveWriteContext(k, o, token, all)
}

// saveWriteContext sometimes saves the result of a write, for the next write to use instead of a
// read.
func (c *client) saveWriteContext(k keyName, o history.Operation, token string, values []string) {
	if o.Outcome == history.Acked && c.rng.IntN(2) == 0 {
		c.savedReads[k] = reading{a: coordinator.Response{Result: kv.Result{Token: token}}, values: values, began: o.At, ended: o.At + o.Took}
	} else {
		delete(c.savedReads, k)
	}
}

// workPlain writes and deletes keys that have no other writer, so that the values covered by each
// write are known.
func (c *client) workPlain(ctx context.Context, keyspace string) {
	const operations = 12
	slot := c.rng.IntN(c.plan.Keys)
	turn := keyName{keyspace, fmt.Sprint(slot)}
	k := keyName{keyspace, fmt.Sprintf("%s-%d-%d", c.id, slot, c.opCounts[turn]/operations)}
	c.opCounts[turn]++
	last := c.opCounts[turn]%operations == 0 // leave most keys deleted
	if !c.retryPending(k) {
		return
	}
	if c.rng.IntN(8) == 0 {
		v := c.uniqueValue()
		c.putBlind(ctx, k, v, c.plainBody(v))
		return
	}
	r, ok := c.get(ctx, k)
	if !ok {
		return
	}
	if c.tryExpiredContext(ctx, k, r) {
		return
	}
	if len(r.values) > 0 && (c.rng.IntN(3) == 0 || (last && c.rng.IntN(4) > 0)) {
		erase := func() history.Operation {
			o, _ := c.write(ctx, k, history.Operation{Kind: history.Delete, Covers: r.values, Seen: r.began}, nil, r.a.Token)
			return o
		}
		if erase().Outcome == history.Unknown {
			c.pending[k] = erase
		}
		return
	}
	v := c.uniqueValue()
	if c.rng.IntN(6) == 0 {
		c.putConditional(ctx, k, v, r)
		return
	}
	o, answered := c.put(ctx, k, v, c.plainBody(v), r)
	if slot%4 == 0 && o.Outcome == history.Acked && c.rng.IntN(4) == 0 {
		// Chain a write on the returned context, which covers the previous write and its context.
		// This weakens the check, so only some keys do it.
		next := c.uniqueValue()
		follow := history.Operation{Kind: history.Put, Values: []string{next}, Covers: r.values, Follows: v, Seen: o.At}
		c.write(ctx, k, follow, c.plainBody(next), answered)
	}
}

// plainBody returns the body for value v, occasionally padded to a large size.
func (c *client) plainBody(v string) []byte {
	if c.rng.IntN(40) == 0 {
		return pad(v, 1+c.rng.IntN(maxValueBytes))
	}
	return pad(v, 0)
}

// putConditional writes only if the key is unchanged since r. A failed precondition must store
// nothing.
func (c *client) putConditional(ctx context.Context, k keyName, v string, r reading) {
	c.write(ctx, k, history.Operation{Kind: history.Put, Values: []string{v}, Covers: r.values, Seen: r.began}, c.plainBody(v), r.a.Token,
		func(w *coordinator.WriteRequest) {
			if r.a.Found() {
				w.IfMatch = r.a.ETag
			} else {
				w.IfNoneMatch = true
			}
		})
}

// tryExpiredContext occasionally saves a read, and writes with its context after that has expired.
// The write must be refused, whatever the state of the key. It reports whether it sent a write.
func (c *client) tryExpiredContext(ctx context.Context, k keyName, r reading) bool {
	was, kept := c.savedReads[k]
	if !kept && r.a.Token != "" && c.rng.IntN(8) == 0 {
		c.savedReads[k] = r
	}
	if !kept || c.elapsed()-was.ended < c.limits.ContextLifetime+clockSlack+c.plan.Skew() {
		return false
	}
	delete(c.savedReads, k)
	if c.wrongClocksSince(was.began) {
		return false // The context may look younger than it is.
	}
	v := c.uniqueValue()
	if o, _ := c.put(ctx, k, v, pad(v, 0), was); o.Outcome == history.Acked {
		c.violation("expired contexts are refused", k.String(), "%s was acknowledged with a context %v old", v, o.At-was.ended)
	}
	return true
}

// workLWW reads or writes last-write-wins keys.
func (c *client) workLWW(ctx context.Context) {
	k := keyName{newest, fmt.Sprintf("%s-%d", c.id, c.rng.IntN(c.plan.Keys))}
	if c.rng.IntN(3) == 0 {
		c.get(ctx, k)
		return
	}
	if c.rng.IntN(4) == 0 {
		all := make([]keyName, 2+c.rng.IntN(maxBatch-1))
		for i := range all {
			all[i] = keyName{newest, fmt.Sprintf("%s-%d", c.id, i)}
		}
		c.batch(ctx, all)
		return
	}
	v := c.uniqueValue()
	c.putBlind(ctx, k, v, pad(v, 0))
}

// maxBatch is the maximum number of keys in a batch.
const maxBatch = 16

// workCart changes the count of a SKU in a cart. A count of 0 removes it.
func (c *client) workCart(ctx context.Context) {
	k, v := c.sharedKey(carts), c.uniqueValue()
	sku, n := fmt.Sprint("sku", c.rng.IntN(5)), max(0, c.rng.IntN(6)-1)
	if c.rng.IntN(6) == 0 {
		change := cart{map[string]int{sku: n, markPrefix + v: 1}}
		c.recorder.addCart(k, v, change.Items)
		c.putBlind(ctx, k, v, c.marshal(k, change))
		return
	}
	r, ok := c.get(ctx, k)
	if !ok || !r.single() {
		return
	}
	var now cart
	if err := json.Unmarshal(r.bodyOr(`{"items":{}}`), &now); err != nil {
		return // checkRead has reported it
	}
	for _, w := range now.writes() {
		delete(now.Items, markPrefix+w)
	}
	now.Items[sku], now.Items[markPrefix+v] = n, 1
	c.recorder.addCart(k, v, now.Items)
	c.put(ctx, k, v, c.marshal(k, now), r)
}

// workCounter increments or decrements a counter. The client tracks its own entries, and does not
// change them while the outcome of its last write is unknown.
func (c *client) workCounter(ctx context.Context) {
	k := c.sharedKey(counters)
	if !c.retryPending(k) {
		return
	}
	own, ok := c.ownCounts[k]
	if !ok {
		own = counter{map[string]int{}, map[string]int{}}
		c.ownCounts[k] = own
	}
	counts := own.P
	if c.rng.IntN(3) == 0 {
		counts = own.N
	}
	before := counts[c.id]
	counts[c.id] += 1 + c.rng.IntN(3)
	write := func() history.Operation { return c.writeCount(ctx, k, own) }
	switch write().Outcome {
	case history.Unknown:
		c.pending[k] = write
	case history.Refused:
		counts[c.id] = before
	}
}

// writeCount writes the client's entries, either alone or merged into the value that it reads.
func (c *client) writeCount(ctx context.Context, k keyName, own counter) history.Operation {
	var r reading
	value := own
	if c.rng.IntN(4) > 0 {
		var read counter
		now, ok := c.get(ctx, k)
		if ok && now.single() && json.Unmarshal(now.bodyOr(`{}`), &read) == nil {
			r, value = now, counter{mergeMax(read.P, own.P), mergeMax(read.N, own.N)}
		}
	}
	o := history.Operation{Kind: history.Put, Seen: r.began, Values: []string{
		history.Count(c.id+"/p", own.P[c.id]), history.Count(c.id+"/n", own.N[c.id]),
	}}
	o, _ = c.write(ctx, k, o, c.marshal(k, value), r.a.Token)
	return o
}

// mergeMax returns the maximum of a and b for each key.
func mergeMax(a, b map[string]int) map[string]int {
	out := maps.Clone(a)
	if out == nil {
		out = map[string]int{}
	}
	for k, n := range b {
		out[k] = max(out[k], n)
	}
	return out
}

// workORSet adds an element with a unique tag, or removes the observed tags of an element.
func (c *client) workORSet(ctx context.Context) {
	k, element, t := c.sharedKey(tagged), fmt.Sprint("e", c.rng.IntN(4)), c.uniqueValue()
	if c.rng.IntN(5) == 0 {
		c.putBlind(ctx, k, t, c.marshal(k, taggedSet{map[string][]string{element: {t}}, []string{}}))
		return
	}
	r, ok := c.get(ctx, k)
	if !ok || !r.single() {
		return
	}
	var now taggedSet
	if err := json.Unmarshal(r.bodyOr(`{"adds":{},"removes":[]}`), &now); err != nil {
		return // checkRead has reported it
	}
	if gone := now.Adds[element]; len(gone) > 0 && c.rng.IntN(2) == 0 {
		delete(now.Adds, element)
		now.Removes = append(now.Removes, gone...)
		c.write(ctx, k, history.Operation{Kind: history.Delete, Covers: gone, Seen: r.began}, c.marshal(k, now), r.a.Token)
		return
	}
	now.Adds[element] = append(now.Adds[element], t)
	c.put(ctx, k, t, c.marshal(k, now), r)
}

// workUserResolver writes samples of the user's resolver, and results of earlier merges.
func (c *client) workUserResolver(ctx context.Context) {
	k := c.sharedKey(user)
	body := c.samples[c.rng.IntN(len(c.samples))]
	// Without a context, the library of merge3 would take the newest value instead of the function's result.
	if c.rng.IntN(3) == 0 && !c.opts.ResolverIsMerge3 {
		c.putBlind(ctx, k, digest(body), body)
		return
	}
	r, ok := c.get(ctx, k)
	if !ok {
		return
	}
	if made := r.bodyOr(string(body)); c.rng.IntN(3) == 0 && len(made) <= maxSampleBytes {
		body = made // it may be merged with its own inputs again
	}
	c.put(ctx, k, digest(body), body, r)
}
