package oracle

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"dynamo/node/base/jobs"
)

const (
	sharedPrefix  = "shared-"
	orderedPrefix = sharedPrefix + "ordered-"
	// Each shared key has sharedUsers clients, which take sharedSteps steps each. Its history is short, so that the
	// report of a violation can be read.
	sharedUsers, sharedSteps = 3, 4
	// firstSharedUser is the id of the first of these clients.
	firstSharedUser = 1000
)

// sharedKey is a key that several users create, change, replace, delete and revert at once. Its value is a
// sideDocument, whose Stock has the entries and whose Count is their sum.
type sharedKey struct {
	name string
	// began is the time of the run at which the key was first used.
	began time.Duration
	// first, if not nil, is a creation that was the key's only call at the time firstAt. Reverts return to it.
	first   *call
	firstAt time.Time
	// isClosed ends the calls and the checks. It is set by a violation, by siblings, and for an ordered key by a fault.
	isClosed atomic.Bool
	// isCrowded selects one of the two kinds of library keys.
	isCrowded bool
	sharedLedger
}

func isShared(key string) bool { return strings.HasPrefix(key, sharedPrefix) }

func isOrdered(key string) bool { return strings.HasPrefix(key, orderedPrefix) }

// sharedSnapshot is a value of a shared key that a client holds.
type sharedSnapshot struct {
	// entries is empty if the key has no value.
	entries map[int]int
	view
	basis
	// read is the response that had the value. It is zero if the client has written the value itself.
	read Response
	// isExcused means that the value may be wrong because a change has survived a delete. It has no view.
	isExcused bool
}

func (s *sharedSnapshot) found() bool { return len(s.entries) > 0 }

// runSharedKeys lets the users work on one key after another until ctx is cancelled.
func (w *Workload) runSharedKeys(ctx context.Context) {
	var users []*client
	for i := range libraryUsers {
		users = append(users, w.newClient(firstSharedUser+i, w.opts.Mix, w.active))
	}
	for ctx.Err() == nil {
		prefix, mix := sharedPrefix, w.opts.Mix
		if w.opts.Healthy() && !w.opts.FewPrimaries && users[0].chance(mix.OrderedKeys) {
			prefix, mix = orderedPrefix, Mix{Batches: mix.Batches} // Without a fault, the clients repeat no request.
		}
		for _, c := range users {
			c.mix = mix
		}
		k := &sharedKey{name: fmt.Sprint(prefix, len(w.sharedKeys)), began: w.opts.Elapsed()}
		w.sharedKeys = append(w.sharedKeys, k)
		w.mu.Lock()
		w.mu.sharedByName[k.name] = k
		w.mu.Unlock()
		w.count(func(s *Stats) { s.SideKeys++ })
		if !isOrdered(k.name) && w.opts.Connect != nil && users[0].chance(mix.LibraryKeys) {
			w.runLibraryKey(ctx, k, users)
		} else {
			w.runSharedKey(ctx, k, users[:sharedUsers])
		}
		users[0].readSharedKey(ctx, k, false)
	}
}

// runSharedKey lets the users send their own requests.
func (w *Workload) runSharedKey(ctx context.Context, k *sharedKey, users []*client) {
	if !isOrdered(k.name) && users[0].chance(0.6) { // Otherwise the users compete for the creation.
		users[0].createFirstValue(ctx, k)
	}
	var wg sync.WaitGroup
	for _, c := range users {
		wg.Go(func() { c.useSharedKey(ctx, k) })
	}
	wg.Wait()
}

// sharedThink is the longest pause of a user, whose pace does not depend on the number of the document's clients.
func (w *Workload) sharedThink() time.Duration {
	return 2 * w.opts.Think / time.Duration(w.opts.Clients)
}

// createFirstValue creates the key, and notes a time at which it has just that value.
func (c *client) createFirstValue(ctx context.Context, k *sharedKey) {
	s := c.readSharedKey(ctx, k, false)
	if s == nil {
		return
	}
	first, _ := c.create(ctx, k, s)
	// Without a vote, a revert might not find the value.
	if first.isVoted && jobs.Pause(ctx, stampSlack) {
		k.first, k.firstAt = first, c.w.opts.Now()
		jobs.Pause(ctx, 2*stampSlack) // Each revert adds some milliseconds to the time.
	}
}

func (c *client) useSharedKey(ctx context.Context, k *sharedKey) {
	for steps := sharedSteps; steps > 0 && !k.isClosed.Load() && c.sleep(ctx, c.w.sharedThink()/2); {
		if c.skipsStep() {
			continue
		}
		steps--
		switch s := c.readSharedKey(ctx, k, false); {
		case s == nil:
		case isOrdered(k.name):
			c.callOrderedKey(ctx, k, s)
		case c.sleep(ctx, c.w.sharedThink()):
			c.callSharedKey(ctx, k, s)
		}
	}
}

// readSharedKey is like read, but for a shared key. It also returns nil if the key is closed, or if it has
// reacted to a mark.
func (c *client) readSharedKey(ctx context.Context, k *sharedKey, converged bool) *sharedSnapshot {
	s, _ := c.tryReadSharedKey(ctx, k, converged)
	if s != nil && s.isExcused {
		c.reactToMark(ctx, k)
		return nil
	}
	return s
}

// tryReadSharedKey is like readSharedKey, but also returns the status of a read that has succeeded, or else 0.
func (c *client) tryReadSharedKey(ctx context.Context, k *sharedKey, converged bool) (_ *sharedSnapshot, status int) {
	w := c.w
	e := c.newExchange(k.name, basis{key: k.name}, Request{Method: http.MethodGet})
	c.active <- struct{}{}
	required := k.acknowledged()
	w.do(ctx, &e)
	<-c.active
	if !e.succeeded() {
		return nil, 0
	}
	return w.checkSharedRead(k, &e, required, converged), e.response.Status
}

// checkSharedRead checks a successful read, and returns its value, or nil if the key is closed. Before the first fault,
// or if converged is set, the value must reflect the required calls.
func (w *Workload) checkSharedRead(k *sharedKey, e *exchange, required set, converged bool) *sharedSnapshot {
	r := e.response
	if isOrdered(k.name) && !w.opts.Healthy() {
		k.isClosed.Store(true)
	}
	if r.Status == http.StatusMultipleChoices { // checkResponse decides whether a fault explains that.
		k.isClosed.Store(true)
	}
	if k.isClosed.Load() {
		return nil
	}
	if !converged && !w.opts.Healthy() {
		required = nil
	}
	s := &sharedSnapshot{basis: e.nextBasis(), read: r}
	o, err := w.observe(r)
	o.required, o.trustsVotes = required, !w.opts.MayConflict()
	o.during = interval{e.at, w.opts.Elapsed()}
	o.isDeferred = r.Deferred > 0
	s.entries = o.entries
	if r.Inexact == "" && w.opts.Healthy() {
		k.noteUnmarkedRead(o.during, w.opts.ReplicationDelay)
	}
	switch {
	case w.mayShowLostDelete(k, r):
		s.isExcused, err = true, nil
	case err != nil:
	case isOrdered(k.name):
		err = w.checkOrderedRead(k, o, r.Inexact)
		s.isExcused = r.Inexact == concurrentDelete
	default:
		s.view, err = k.explain(o)
	}
	k.record(fmt.Sprintf("%v %s: %v, attributes %v", e, r.Inexact, o.entries, o.attributes))
	if err == nil {
		return s
	}
	if !k.isClosed.Swap(true) && !w.mayHaveLostMark(k) {
		w.count(func(s *Stats) { s.Wrong++ })
		w.violation(Meant, "%v: %v with the attributes %v: %v\n%s", e, o.entries, o.attributes, err, k.requests())
	}
	return nil
}

// checkOrderedRead checks a read of an ordered key. A mark excuses that read, but no later one.
func (w *Workload) checkOrderedRead(k *sharedKey, o observation, mark string) error {
	isExcused, err := k.checkOrder(o)
	if err != nil && mark != "" {
		isExcused, err = true, nil
	}
	w.count(func(s *Stats) {
		s.OrderedReads++
		if isExcused {
			s.ExcusedReads++
		}
	})
	return err
}

// mayShowLostDelete reports whether the mark of a response excuses it from the ledger's check, because the resolver may
// have failed to merge a delete. A key has only its latest mark, so that of a reused context can hide the other.
func (w *Workload) mayShowLostDelete(k *sharedKey, r Response) bool {
	isMarked := r.Inexact == concurrentDelete || r.Inexact == reusedContext
	return isMarked && w.opts.DeletesConflict && !isOrdered(k.name)
}

// mayHaveLostMark reports whether the key may have had the mark of a lost delete, at a time when nobody read it.
// A mark lasts only until the horizon.
func (w *Workload) mayHaveLostMark(k *sharedKey) bool {
	return w.opts.DeletesConflict && k.hasDeletion() && w.opts.Elapsed()-k.began >= w.opts.ContextLifetime
}

// observe decodes the response to a read that has found one value or none.
func (w *Workload) observe(r Response) (o observation, err error) {
	if r.Status == http.StatusNotFound {
		return o, nil
	}
	var d sideDocument
	if err := json.Unmarshal(r.Body, &d); err != nil {
		return o, err
	}
	o.entries = d.Stock
	// The count reveals what was subtracted twice, because an entry that is removed does not become negative.
	if want := sharedDocument(d.Stock).Count; d.Count != want {
		return o, fmt.Errorf("the count of %s is not the sum of its entries", r.Body)
	}
	if len(d.Stock) == 0 {
		return o, fmt.Errorf("the key has the empty value %s, which no call has written", r.Body)
	}
	if !r.Expires.IsZero() {
		years := int(math.Round(float64(r.Expires.Sub(w.opts.Now())) / float64(year)))
		o.attributes[deadlineAttribute] = cmp.Or(years, shortDeadline)
	}
	if len(r.Meta) > 0 {
		o.attributes[metaAttribute], err = strconv.Atoi(r.Meta[metaName])
	}
	return o, err
}

func sharedDocument(entries map[int]int) sideDocument {
	d := sideDocument{Stock: entries}
	for _, amount := range entries {
		d.Count += amount
	}
	return d
}

// verifySharedKey checks that a host returns the result of all acknowledged calls, and reports whether it returns
// siblings instead. Like Verify, it needs stopped clients and converged replicas.
func (w *Workload) verifySharedKey(ctx context.Context, k *sharedKey, host string) (hasSiblings bool) {
	w.verifier.pinned = host
	var status int
	w.await(ctx, func() bool {
		_, status = w.verifier.tryReadSharedKey(ctx, k, true)
		return status != 0
	})
	return status == http.StatusMultipleChoices
}
