package oracle

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"
)

// sideKind selects the requests that a side key gets.
type sideKind int

const (
	// A profile gets PUTs with and without a context, PATCHes and DELETEs.
	profile sideKind = iota
	// A lease has a TTL. PUTs renew it, and PATCHes keep the deadline that they find. In the end
	// the client either makes it permanent or lets it expire.
	lease
	// saves gets only PUTs without a context.
	saves
	// An old key gets operations and late PUTs, from OldKeys instead of a client of Run.
	old
	sideKinds
)

func (k sideKind) String() string { return [...]string{"profile", "lease", "saves", "old"}[k] }

const contextRequired = "context_required"

// takesBlindWrites reports whether a key gets PUTs without a context.
func takesBlindWrites(key string) bool {
	return strings.HasPrefix(key, profile.String()) || strings.HasPrefix(key, saves.String())
}

const (
	// sideKeySteps is the average number of writes after which a client goes on to a new side key.
	sideKeySteps = 30
	// expirySlack covers the difference between the nodes' clocks and the clients'.
	expirySlack = time.Second
	// expiryMargin is how long before its deadline a lease gets its last write, so that few writes
	// arrive after the deadline.
	expiryMargin = 3 * time.Second
)

// sideKey is a key with a single client. Its versions still conflict, because the client keeps
// writing with the contexts of earlier reads, and through different nodes.
type sideKey struct {
	name string
	kind sideKind
	// wrong is set once a read has returned an incorrect value.
	wrong bool
	// began is the time of the run at which the key was first used.
	began time.Duration
	// mayUnite is set once a PUT without a context may be merged without a base, which keeps the larger count: because the
	// resolver was replaced, or because garbage collection had turned the key into an old one that the PUT has missed.
	mayUnite bool
	sideLedger
}

// sideSnapshot is a value of a side key that a client holds, with its context.
type sideSnapshot struct {
	sideDocument
	basis
	found bool
}

// runSideKeys changes one side key after another until ctx is cancelled.
func (c *client) runSideKeys(ctx context.Context, kind sideKind) {
	// The three clients together make about half as many changes as those of the document.
	think := 8 * c.w.opts.Think / time.Duration(c.w.opts.Clients)
	for ctx.Err() == nil {
		k := &sideKey{name: fmt.Sprint(kind, "-", len(c.w.sideKeys[kind])), kind: kind, began: c.w.opts.Elapsed()}
		c.w.sideKeys[kind] = append(c.w.sideKeys[kind], k)
		c.w.count(func(s *Stats) { s.SideKeys++ })
		var held *sideSnapshot
		for steps := sideKeySteps/2 + c.rng.IntN(sideKeySteps); steps > 0 && c.sleep(ctx, think); steps-- {
			if c.skipsStep() {
				held = nil
				continue
			}
			s := c.readSideKey(ctx, k, false)
			if held != nil && c.chance(0.4) {
				s, held = held, s // This write has not seen the previous one.
				c.w.noteReusedContext(k.name)
			} else {
				held = s
			}
			if s != nil && (!s.resolved() || c.w.opts.MayConflict()) {
				c.changeSideKey(ctx, k, s)
			}
		}
		if kind == lease && c.chance(0.8) {
			// This also runs when the workload stops, so that Finish finds the lease.
			if s := c.readSideKey(ctx, k, false); s != nil && s.found && !s.resolved() {
				c.putEntry(ctx, k, s, forever)
			}
		}
	}
}

// changeSideKey makes one write that is based on s.
func (c *client) changeSideKey(ctx context.Context, k *sideKey, s *sideSnapshot) {
	patches := c.mix.Operations > 0
	blind := !c.mix.AlwaysContext
	switch {
	case s.resolved():
		c.putEntry(ctx, k, s, forever)
	case k.goneAfter >= forever: // A resolution or a late PATCH may have made the lease permanent.
	case k.kind == lease && !s.found:
		if k.goneAfter == 0 { // No write has been stored yet.
			s.until = c.w.opts.Elapsed() + c.w.opts.TTL - expiryMargin
			c.putEntry(ctx, k, s, c.w.opts.TTL)
		}
	case blind && k.kind == saves, blind && k.kind == profile && c.chance(0.15):
		c.putBlind(ctx, k)
	case k.kind == profile && s.found && !c.mix.DeletesConflict && c.chance(0.1):
		k.remove(s.numbers(), c.writeSideKey(ctx, k, "delete", s.basis, Request{Method: http.MethodDelete}))
	case patches && len(s.Flags) > 0 && c.chance(0.3):
		n := slices.Sorted(maps.Keys(s.Flags))[c.rng.IntN(len(s.Flags))]
		k.remove([]int{n}, c.patch(ctx, k, s.basis, n, nil))
	case patches && c.chance(0.5):
		b := s.basis
		if k.kind == profile { // On a lease, the context keeps the PATCH off a stale replica.
			b = basis{key: k.name}
		}
		c.patchEntry(ctx, k, b)
	case k.kind == lease:
		c.putEntry(ctx, k, s, c.w.opts.TTL)
	default:
		c.putEntry(ctx, k, s, forever)
	}
}

func (c *client) writeSideKey(ctx context.Context, k *sideKey, label string, b basis, q Request) writeResult {
	q.Context = b.context
	r := c.write(ctx, b.key+" "+label, b, q)
	k.log = append(k.log, r.log...)
	if b.until > 0 && r.outcome != refused {
		k.checkLapse(b.until+expiryMargin, c.w.opts.Elapsed(), q.Method == http.MethodPatch)
	}
	if r.outcome == acknowledged {
		c.w.count(func(s *Stats) { s.SideWrites++ })
	}
	return r
}

// putEntry writes s with a new entry. On a lease, it sets a new deadline.
func (c *client) putEntry(ctx context.Context, k *sideKey, s *sideSnapshot, ttl time.Duration) {
	e, next, b := &entry{}, s.sideDocument, s.basis
	n := k.add(e)
	next.Stock = union(next.Stock, map[int]int{n: 1})
	if k.kind == old {
		next.Count = len(next.Stock)
	}
	q := Request{Method: http.MethodPut, Body: encode(next)}
	if k.kind == lease {
		e.deadline, q.TTL = c.w.opts.Elapsed()+ttl, ttl.String()
		if ttl == forever {
			q.TTL = "0"
		}
	}
	if s.resolved() {
		b.until = 0 // The conflict must end even if the lease is about to expire.
	}
	r := c.writeSideKey(ctx, k, fmt.Sprint("+", n), b, q)
	e.added = r.outcome
	if s.resolved() {
		k.resolved, k.lapsed = true, k.lapsed || (s.until > 0 && c.w.opts.Elapsed() > s.until)
	}
	if k.kind == lease {
		// An attempt without an answer may still be running.
		k.renew(r.outcome, e.deadline, c.w.opts.Elapsed()+expiryMargin+ttl)
	}
}

// putBlind writes a value that has only a new entry, without a context. Merge rules refuse it if the key has a value.
// A node that lacks the value stores it, as a change from nothing.
func (c *client) putBlind(ctx context.Context, k *sideKey) {
	hadValue := k.kind == saves && slices.ContainsFunc(k.entries, func(e *entry) bool { return e.added == acknowledged })
	e := &entry{blind: true}
	n := k.add(e)
	d := sideDocument{Flags: map[int]int{n: 1}}
	if k.kind == saves {
		d.Count = n
	}
	r := c.writeSideKey(ctx, k, fmt.Sprint("+", n, " without context"), basis{key: k.name}, Request{Method: http.MethodPut, Body: encode(d)})
	e.added = r.outcome
	mayBeCollected := c.w.opts.Elapsed()-k.began >= c.w.opts.ContextLifetime
	k.mayUnite = k.mayUnite || (r.outcome != refused && (mayBeCollected || c.w.opts.ChangesResolver || c.w.opts.MayConflict()))
	mayHaveValue := slices.ContainsFunc(k.entries, func(e *entry) bool { return e.added != refused })
	switch {
	case hadValue && c.w.opts.Healthy() && r.outcome == acknowledged:
		c.w.violation(ExactlyOnce, "%v", k.errorf(n, "was stored without a context, although the key had a value"))
	case r.last.Code == contextRequired && !mayHaveValue:
		c.w.violation(Available, "%v", k.errorf(n, "needs a context, although the key has never had a value"))
	}
}

// patchEntry adds an entry with a PATCH.
func (c *client) patchEntry(ctx context.Context, k *sideKey, b basis) writeResult {
	e := &entry{}
	r := c.patch(ctx, k, b, k.add(e), 1)
	e.added = r.outcome
	return r
}

// patch sets a flag, or removes it if value is nil.
func (c *client) patch(ctx context.Context, k *sideKey, b basis, number int, value any) writeResult {
	return c.writeSideKey(ctx, k, fmt.Sprint(number, "=", value), b, Request{
		Method: http.MethodPatch, ContentType: "application/merge-patch+json", IdempotencyKey: c.idempotencyKey(),
		Body: encode(map[string]map[int]any{"flags": {number: value}}),
	})
}

// readSideKey is like read, but for a side key. It also returns nil if the value is wrong.
func (c *client) readSideKey(ctx context.Context, k *sideKey, converged bool) *sideSnapshot {
	e := c.newExchange(k.name, basis{key: k.name}, Request{Method: http.MethodGet})
	c.active <- struct{}{}
	c.w.do(ctx, &e)
	<-c.active
	if !e.succeeded() {
		return nil
	}
	s := &sideSnapshot{basis: e.nextBasis(), found: e.response.Status != http.StatusNotFound}
	var err error
	if s.sideDocument, err = k.decode(e.response); err == nil && (converged || c.w.opts.Healthy()) {
		mayBeGone := k.kind == lease && c.w.opts.Elapsed() > k.aliveUntil-expirySlack
		k.resolved = k.resolved || s.resolved()
		if s.found || !mayBeGone {
			err = k.checkComplete(s.sideDocument)
		}
	}
	if err != nil {
		k.wrong = true
		c.w.count(func(s *Stats) { s.Wrong++ })
		c.w.violation(ExactlyOnce, "%v: %v; the value is %s", &e, err, encode(s.sideDocument))
		return nil
	}
	if k.kind == lease && s.found {
		if e.at > k.goneAfter+expirySlack {
			c.w.violation(Expires, "%v: the last deadline was before %.3fs", &e, k.goneAfter.Seconds())
		}
		s.until = max(k.deadline(s.sideDocument)-expiryMargin, 1)
	}
	return s
}

// decode returns the value of a successful read, or the union of its siblings, and checks the entries.
func (k *sideKey) decode(r Response) (all sideDocument, err error) {
	var bodies [][]byte
	if r.Status == http.StatusOK {
		bodies = append(bodies, r.Body)
	}
	for _, s := range r.Siblings {
		if !s.Deleted {
			bodies = append(bodies, s.Value)
		}
	}
	for _, body := range bodies {
		var d sideDocument
		if err := json.Unmarshal(body, &d); err != nil {
			return all, err
		}
		if err := k.checkEntries(d); err != nil {
			return all, err
		}
		if k.kind == saves {
			want, largest := k.sumOfSaves(d)
			if d.Count != want && (!k.mayUnite || d.Count < largest || d.Count > want) {
				return all, fmt.Errorf("count is %d, want %d, the sum of the first puts", d.Count, want)
			}
		}
		// Only a 300 can show a bundle, whose count is not exact.
		if k.kind == old && r.Status == http.StatusOK && d.Count != len(d.Stock) {
			return all, fmt.Errorf("count is %d for %d entries", d.Count, len(d.Stock))
		}
		all = sideDocument{union(all.Stock, d.Stock), union(all.Flags, d.Flags), max(all.Count, d.Count)}
	}
	if k.kind == saves {
		all.Count, _ = k.sumOfSaves(all)
	}
	return all, nil
}

// sumOfSaves returns the sum and the largest of the numbers in d that PUTs without a context wrote.
func (k *sideKey) sumOfSaves(d sideDocument) (sum, largest int) {
	for n := range d.Flags {
		if k.entry(n).blind {
			sum, largest = sum+n, max(largest, n)
		}
	}
	return sum, largest
}

// UnmergedSideKeys returns the side keys and shared keys for which a host returns siblings. Like Verify, it checks
// the values, and needs stopped clients and converged replicas.
func (w *Workload) UnmergedSideKeys(ctx context.Context, host string) (names []string) {
	w.verifier.pinned = host
	for _, k := range slices.Concat(w.sideKeys[:]...) {
		if s := w.awaitSideKey(ctx, k); s != nil && s.resolved() {
			names = append(names, k.name)
		}
	}
	for _, k := range w.sharedKeys {
		if w.verifySharedKey(ctx, k, host) {
			names = append(names, k.name)
		}
	}
	for _, k := range slices.Concat(w.editedKeys[:]...) {
		if w.opts.MayConflict() && w.verifyEditedKey(ctx, k, []string{host}) {
			names = append(names, k.name)
		}
	}
	return names
}

func (w *Workload) awaitSideKey(ctx context.Context, k *sideKey) (s *sideSnapshot) {
	w.await(ctx, func() bool {
		s = w.verifier.readSideKey(ctx, k, true)
		return s != nil || k.wrong
	})
	return s
}

// finishSideKey checks that a side key has one exact value on every host and accepts a PATCH.
func (w *Workload) finishSideKey(ctx context.Context, k *sideKey, hosts []string) {
	c := w.verifier
	for _, host := range hosts {
		c.pinned = host
		s := w.awaitSideKey(ctx, k)
		for round := 0; round < resolveRounds && s != nil && s.resolved() && w.canResolve(); round++ {
			c.putEntry(ctx, k, s, forever)
			s = w.awaitSideKey(ctx, k)
		}
		if s == nil {
			return
		}
		if s.resolved() {
			if w.canResolve() || !w.opts.MayConflict() {
				w.violation(Heals, "%s has siblings via %s after the faults have ended: %s", k.name, c.pinned, s.conflict)
			}
			return
		}
	}
	if r := c.patchEntry(ctx, k, basis{key: k.name}); r.outcome != acknowledged {
		w.violation(Available, "a PATCH of %s via %s failed: %v", k.name, c.pinned, r.last)
	}
}
