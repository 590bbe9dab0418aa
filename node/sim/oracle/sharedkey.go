package oracle

import (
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

	"dynamo/node/jobs"
)

const (
	sharedPrefix = "shared-"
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
	// isClosed ends the calls and the checks. It is set by a violation, by siblings, and by the mark of a lost delete.
	isClosed atomic.Bool
	sharedLedger
}

func isShared(key string) bool { return strings.HasPrefix(key, sharedPrefix) }

// sharedSnapshot is a value of a shared key that a client holds.
type sharedSnapshot struct {
	// entries is empty if the key has no value.
	entries map[int]int
	view
	basis
	// read is the response that had the value. It is zero if the client has written the value itself.
	read Response
}

func (s *sharedSnapshot) found() bool { return len(s.entries) > 0 }

// runSharedKeys lets the users work on one key after another until ctx is cancelled.
func (w *Workload) runSharedKeys(ctx context.Context) {
	var users []*client
	for i := range sharedUsers {
		users = append(users, w.newClient(firstSharedUser+i, w.opts.Mix, w.active))
	}
	for ctx.Err() == nil {
		k := &sharedKey{name: fmt.Sprint(sharedPrefix, len(w.sharedKeys)), began: w.opts.Elapsed()}
		w.sharedKeys = append(w.sharedKeys, k)
		w.count(func(s *Stats) { s.SideKeys++ })
		if users[0].chance(0.6) { // Otherwise the users compete for the creation.
			users[0].createFirstValue(ctx, k)
		}
		var wg sync.WaitGroup
		for _, c := range users {
			wg.Go(func() { c.useSharedKey(ctx, k) })
		}
		wg.Wait()
		users[0].readSharedKey(ctx, k, false)
	}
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
		if s := c.readSharedKey(ctx, k, false); s != nil && c.sleep(ctx, c.w.sharedThink()) {
			c.callSharedKey(ctx, k, s)
		}
	}
}

// readSharedKey is like read, but for a shared key. It also returns nil if the key is closed.
func (c *client) readSharedKey(ctx context.Context, k *sharedKey, converged bool) *sharedSnapshot {
	s, _ := c.tryReadSharedKey(ctx, k, converged)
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
	r := e.response
	k.noteMark(r)
	if r.Status == http.StatusMultipleChoices { // checkResponse decides whether a fault explains that.
		k.isClosed.Store(true)
	}
	if k.isClosed.Load() {
		return nil, r.Status
	}
	if !converged && !w.opts.Healthy() {
		required = nil
	}
	s := &sharedSnapshot{basis: e.nextBasis(), read: r}
	o, err := w.observe(r)
	o.required, o.trustsVotes = required, !w.opts.MayConflict()
	if err == nil {
		s.entries = o.entries
		s.view, err = k.explain(o)
	}
	k.record(fmt.Sprintf("%v %s: %v, attributes %v", &e, r.Inexact, o.entries, o.attributes))
	if err == nil {
		return s, r.Status
	}
	if !k.isClosed.Swap(true) && !w.mayHaveLostMark(k) {
		w.count(func(s *Stats) { s.Wrong++ })
		w.violation(Meant, "%v: %v with the attributes %v: %v", &e, o.entries, o.attributes, err)
	}
	return nil, r.Status
}

// noteMark closes the key if a response says that a delete has been lost.
func (k *sharedKey) noteMark(r Response) {
	if r.Inexact == concurrentDelete {
		k.isClosed.Store(true)
	}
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
		o.attributes[deadlineAttribute] = int(math.Round(float64(r.Expires.Sub(w.opts.Now())) / float64(year)))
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
