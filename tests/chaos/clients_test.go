package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"time"

	"dynamo/client"
	"dynamo/sim/history"
)

const (
	setClients, plainClients, newestClients = 6, 6, 1
	// operationInterval is the minimum time between two operations of a client.
	operationInterval = 20 * time.Millisecond
	// requestTimeout is how long a client waits for a response.
	requestTimeout = 4 * time.Second
	// Clients write to activeSets sets at a time, and move on from a set once it has about
	// setElements elements.
	setElements, activeSets = 120, 8
	// A plainWriter works on plainKeys keys at a time, with plainOperations operations on each.
	plainKeys, plainOperations = 12, 12
)

// operationLog records the operations on all keys.
type operationLog struct {
	mu struct {
		sync.Mutex
		keys map[keyName][]history.Operation
		// invalid lists responses that no fault can justify.
		invalid []string
		// elements counts the puts to each set.
		elements map[string]int
	}
}

func newOperationLog() *operationLog {
	b := &operationLog{}
	b.mu.keys, b.mu.elements = map[keyName][]history.Operation{}, map[string]int{}
	return b
}

func (b *operationLog) add(k keyName, o history.Operation, invalid string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.keys[k] = append(b.mu.keys[k], o)
	if invalid != "" {
		b.mu.invalid = append(b.mu.invalid, fmt.Sprintf("%s/%s: %s: %s", k.keyspace, k.key, o, invalid))
	}
	if k.keyspace == sets && o.Kind == history.Put {
		b.mu.elements[k.key]++
	}
}

// full reports whether a set has reached its target size.
func (b *operationLog) full(set string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.mu.elements[set] >= setElements
}

func (b *operationLog) names() []keyName {
	b.mu.Lock()
	defer b.mu.Unlock()
	var out []keyName
	for k := range b.mu.keys {
		out = append(out, k)
	}
	slices.SortFunc(out, func(a, b keyName) int {
		if a.keyspace != b.keyspace {
			return compare(a.keyspace, b.keyspace)
		}
		return compare(a.key, b.key)
	})
	return out
}

func compare(a, b string) int {
	if a < b {
		return -1
	}
	return 1
}

func (b *operationLog) history(k keyName) []history.Operation {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.mu.keys[k])
}

// user is one client.
type user struct {
	run *run
	id  string
	r   *rand.Rand
	seq int
}

// work calls step repeatedly until ctx is done.
func (u *user) work(ctx context.Context, step func(context.Context)) {
	tick := time.NewTicker(operationInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		u.run.gate.RLock()
		step(ctx)
		u.run.gate.RUnlock()
	}
}

func (u *user) randomServer() *server { return u.run.c.randomMember(u.r) }

// call sends one request to a random node and records it. The request has its own timeout and is not
// cancelled when the storm ends.
func (u *user) call(k keyName, o history.Operation, f func(context.Context, *client.Client) (context string, values []string, err error)) history.Operation {
	s := u.randomServer()
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	o.Client, o.Node, o.At = u.id, s.ID, u.run.since()
	token, values, err := f(ctx, s.once)
	o.Took = u.run.since() - o.At
	if token != "" {
		o.Context = token[max(0, len(token)-8):]
	}
	if o.Kind == history.Get {
		o.Values = values
	}
	var invalid string
	o.Outcome, o.Answer, invalid = classify(err)
	u.run.operationLog.add(k, o, invalid)
	return o
}

// classify maps a request's error to an outcome. invalid is set if no fault can justify the
// response.
func classify(err error) (o history.Outcome, answer, invalid string) {
	if err == nil {
		return history.Acked, "ok", ""
	}
	if e, ok := errors.AsType[*client.Error](err); ok {
		answer = e.Error()
		if e.MaybeStored {
			answer += " (maybe stored)"
		}
		switch {
		case e.Status == 409 && e.Code == "too_many_siblings":
		case e.Status == 503 && e.Code != "":
		default:
			invalid = "unexpected error response"
		}
		if e.MaybeStored {
			return history.Unknown, answer, invalid
		}
		return history.Refused, answer, invalid
	}
	if e, ok := errors.AsType[*net.OpError](err); ok && e.Op == "dial" {
		return history.Refused, "no connection", ""
	}
	return history.Unknown, err.Error(), ""
}

// get reads a key. ok is false if the read failed or returned unmerged sets, which are the store's to merge.
func (u *user) get(k keyName) (values []string, token string, ok bool) {
	unmerged := false
	o := u.call(k, history.Operation{Kind: history.Get}, func(ctx context.Context, c *client.Client) (string, []string, error) {
		v, err := c.Get(ctx, k.keyspace, k.key, client.CallOptions{})
		token, unmerged = v.Context, k.keyspace == sets && len(v.Siblings) > 0
		return v.Context, valuesOf(k.keyspace, v), err
	})
	return o.Values, token, o.Outcome == history.Acked && !unmerged
}

// valuesOf returns the live values in a response, or their elements if the values are sets.
func valuesOf(keyspace string, v client.Value) []string {
	var raw [][]byte
	if v.Found && len(v.Siblings) == 0 {
		raw = append(raw, v.Bytes)
	}
	for _, s := range v.Siblings {
		if !s.Deleted {
			raw = append(raw, s.Value)
		}
	}
	var out []string
	for _, b := range raw {
		if keyspace == sets {
			out = append(out, elementsOf(b)...)
			continue
		}
		out = append(out, string(b))
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// put writes body and records it as a write of value. token is the context of a read that returned
// the values in covers.
func (u *user) put(k keyName, value string, body []byte, covers []string, token string) (newToken string, o history.Operation) {
	return u.putAfter(k, value, body, covers, token, "")
}

// putAfter is like put, but token may come from the response to the write of the value follows.
func (u *user) putAfter(k keyName, value string, body []byte, covers []string, token, follows string) (newToken string, o history.Operation) {
	o = u.call(k, history.Operation{Kind: history.Put, Values: []string{value}, Covers: covers, Follows: follows}, func(ctx context.Context, c *client.Client) (string, []string, error) {
		var err error
		newToken, err = c.Put(ctx, k.keyspace, k.key, body, client.CallOptions{Context: token, ContentType: "text/plain"})
		return token, nil, err
	})
	return newToken, o
}

func (u *user) del(k keyName, covers []string, token string) history.Operation {
	return u.call(k, history.Operation{Kind: history.Delete, Covers: covers}, func(ctx context.Context, c *client.Client) (string, []string, error) {
		_, err := c.Delete(ctx, k.keyspace, k.key, client.CallOptions{Context: token})
		return token, nil, err
	})
}

// unique returns a globally unique value of elementBytes bytes.
func (u *user) unique() string {
	u.seq++
	return fmt.Sprintf("%s%06d", u.id, u.seq)
}

// addElement adds an element to a random set by read-modify-write, or occasionally by a blind write.
func (u *user) addElement(context.Context) {
	slot := u.r.IntN(activeSets)
	k := keyName{sets, ""}
	for generation := 0; ; generation++ {
		k.key = fmt.Sprintf("set-%d-%d", slot, generation)
		if !u.run.operationLog.full(k.key) {
			break
		}
	}
	e := u.unique()
	if u.r.IntN(5) == 0 {
		u.put(k, e, setOf(e), nil, "")
		return
	}
	if elements, token, ok := u.get(k); ok {
		u.put(k, e, setOf(append(elements, e)...), elements, token)
	}
}

// plainWriter is the only writer of its keys, so the checker knows which values each write covers.
type plainWriter struct {
	*user
	steps map[int]int
	// pendingDeletes holds deletes with an unknown outcome. Each is retried unchanged until its
	// outcome is known, or its context is about to expire.
	pendingDeletes map[keyName]pendingDelete
}

type pendingDelete struct {
	retry func() history.Operation
	// readAt is the start of the read that has returned the context.
	readAt time.Time
}

func (w *plainWriter) step(context.Context) {
	slot := w.r.IntN(plainKeys)
	k := keyName{plain, fmt.Sprintf("%s-%d-%d", w.id, slot, w.steps[slot]/plainOperations)}
	w.steps[slot]++
	if pending, ok := w.pendingDeletes[k]; ok {
		isContextValid := time.Since(pending.readAt)+requestTimeout < contextLifetime
		if isContextValid && pending.retry().Outcome == history.Unknown {
			return
		}
		delete(w.pendingDeletes, k)
	}
	if w.r.IntN(8) == 0 {
		v := w.unique()
		w.put(k, v, []byte(v), nil, "")
		return
	}
	readAt := time.Now()
	values, token, ok := w.get(k)
	if !ok {
		return
	}
	last := w.steps[slot]%plainOperations == 0 // leave most keys deleted
	if len(values) > 0 && (w.r.IntN(3) == 0 || (last && w.r.IntN(4) > 0)) {
		if w.del(k, values, token).Outcome == history.Unknown {
			w.pendingDeletes[k] = pendingDelete{func() history.Operation { return w.del(k, values, token) }, readAt}
		}
		return
	}
	v := w.unique()
	newToken, o := w.put(k, v, []byte(v), values, token)
	if slot%4 == 0 && o.Outcome == history.Acked && w.r.IntN(4) == 0 {
		// The context of a write's response covers that write and everything it replaced. Only some
		// keys use it, because it weakens the check.
		next := w.unique()
		w.putAfter(k, next, []byte(next), values, newToken, v)
	}
}

// overwrite reads or writes a key in the last-write-wins keyspace.
func (u *user) overwrite(context.Context) {
	k := keyName{newest, fmt.Sprintf("%s-%d", u.id, u.r.IntN(20))}
	if u.r.IntN(3) == 0 {
		u.get(k)
		return
	}
	v := u.unique()
	u.put(k, v, []byte(v), nil, "")
}

// startClients starts the clients of a storm.
func (r *run) startClients(ctx context.Context, wg *sync.WaitGroup) {
	id := 0
	add := func(n int, letter string, step func(*user) func(context.Context)) {
		for i := range n {
			id++
			u := &user{run: r, id: fmt.Sprintf("%s%d", letter, i+1), r: rand.New(rand.NewPCG(r.seed, uint64(id)))}
			f := step(u)
			wg.Go(func() { u.work(ctx, f) })
		}
	}
	add(setClients, "s", func(u *user) func(context.Context) { return u.addElement })
	add(plainClients, "p", func(u *user) func(context.Context) {
		w := &plainWriter{user: u, steps: map[int]int{}, pendingDeletes: map[keyName]pendingDelete{}}
		return w.step
	})
	add(newestClients, "l", func(u *user) func(context.Context) { return u.overwrite })
}
