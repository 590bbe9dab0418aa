package fair

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"time"
)

// Errors of Limiter.Acquire. The caller holds nothing.
var (
	// ErrFull means that the queue is full, and that no user has more waiters in it than the caller's.
	ErrFull = errors.New("fair: the queue is full")
	// ErrTimeout means that Options.MaxWait has passed, or that the context has ended.
	ErrTimeout = errors.New("fair: timed out in the queue")
	// ErrTooLarge means that the amount exceeds Options.Capacity.
	ErrTooLarge = errors.New("fair: the amount exceeds the capacity")
)

// Options configure a Limiter. Amounts have the caller's unit, such as slots or bytes. The total that is held
// never exceeds the sum of Capacity, Burst, and one Reserve for each group of kind Admin.
type Options struct {
	// Capacity is the amount that a lone user can hold.
	Capacity int64
	// Burst is an additional amount for users that hold less than their share. With 0, such a user has to wait
	// until a heavier one releases something.
	Burst int64
	// Reserve is the amount that a group of kind Admin can hold, whatever the others hold.
	Reserve int64
	// MaxWaiting is the number of callers that may wait.
	MaxWaiting int
	// MaxWait limits each wait. With 0, only the caller's context does. It must be set if callers wait while
	// they hold another resource, unless all of them acquire the two in the same order.
	MaxWait time.Duration
	// Now measures how long leases are held. Timeouts use the runtime's timers, as contexts do.
	Now func() time.Time
}

// Limiter is a weighted semaphore that serves its waiters fairly. It is safe for concurrent use.
//
// The next lease goes to the user who holds the least. Users that always have waiters therefore hold equal
// amounts, and get equal time however long their leases last. If there are more users than slots, most of them
// hold nothing, and the one who has recently used the least time goes first.
//
// Example: the capacity is 8 and the burst 1. A holds 8, and has filled the queue. B's first request starts at
// once, from the burst. B's second one takes the place of A's newest waiter, and gets the next slot that A
// releases. If B keeps asking, both end up with 4.
type Limiter struct {
	opts    Options
	created time.Time
	mu      struct {
		sync.Mutex
		*ledger
	}
}

// waiter is a blocked call of Acquire.
type waiter struct {
	account *account
	amount  int64
	// lateAt is the time from which newer waiters go first; see LateAfter.
	lateAt time.Duration
	// finished and err are set, under the limiter's lock, before done is closed.
	finished bool
	err      error
	done     chan struct{}
}

// NewLimiter returns a Limiter of which nothing is held.
func NewLimiter(o Options) *Limiter {
	l := &Limiter{opts: o, created: o.Now()}
	l.mu.ledger = newLedger()
	return l
}

func (l *Limiter) now() time.Duration { return l.opts.Now().Sub(l.created) }

// Acquire waits for a lease of n, which the caller must release. If it does not have to wait, it does not call
// ctx.Done, and allocates only for a new user.
func (l *Limiter) Acquire(ctx context.Context, u User, n int64) (Lease, error) {
	if n > l.opts.Capacity {
		return Lease{}, ErrTooLarge
	}
	now := l.now()
	l.mu.Lock()
	a := l.mu.account(u)
	if l.admitsLocked(a, n, now) {
		a.add(n, 0)
		l.mu.Unlock()
		return Lease{limiter: l, account: a, amount: n, start: now}, nil
	}
	w := l.enqueueLocked(ctx, a, n, now)
	l.mu.Unlock()
	if w == nil {
		return Lease{}, ErrFull
	}
	if err := l.wait(ctx, w); err != nil {
		return Lease{}, err
	}
	lease := Lease{limiter: l, account: a, amount: n, start: l.now()}
	if ctx.Err() != nil {
		lease.Release()
		return Lease{}, ErrTimeout
	}
	return lease, nil
}

// TryAcquire is like Acquire, but reports false instead of waiting.
func (l *Limiter) TryAcquire(u User, n int64) (Lease, bool) {
	now := l.now()
	l.mu.Lock()
	defer l.mu.Unlock()
	a := l.mu.account(u)
	if n > 0 && !l.admitsLocked(a, n, now) {
		return Lease{}, false
	}
	a.add(n, 0)
	return Lease{limiter: l, account: a, amount: n, start: now}, true
}

// Full reports whether Acquire of n would now return ErrFull.
func (l *Limiter) Full(u User, n int64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.total.waiting < l.opts.MaxWaiting {
		return false
	}
	a := l.mu.account(u)
	return !l.admitsLocked(a, n, l.now()) && l.displacedByLocked(a) == nil
}

// ExpectedWait estimates how long it takes to serve the current waiters of u. A caller can use it to refuse a
// request before it does any work for it. It is 0 until u has had waiters for half a second without a break.
func (l *Limiter) ExpectedWait(u User) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	a := l.mu.users[u]
	if a == nil || a.waiting == 0 {
		return 0
	}
	return a.rate.timeToServe(a.waiting, l.now())
}

// Load returns the amount that is held, and the number of waiters.
func (l *Limiter) Load() (held int64, waiting int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.total.held, l.mu.total.waiting
}

// admitsLocked reports whether a can have n now, without passing a waiter that has a better claim.
func (l *Limiter) admitsLocked(a *account, n int64, now time.Duration) bool {
	if !l.fitsLocked(a, n) {
		return false
	}
	if l.mu.total.waiting == 0 {
		return true
	}
	own, next := siblingAccounts(a, l.nextLocked(now).account)
	return l.compareClaims(own, next, now) < 0
}

// fitsLocked reports whether there is room for a to hold n more.
func (l *Limiter) fitsLocked(a *account, n int64) bool {
	group := a.parent
	excess := l.mu.total.held + n - l.opts.Capacity
	switch {
	case excess <= 0:
		return true
	case group.user.Kind == Admin && group.held+n <= l.opts.Reserve:
		return true
	case group.held+n <= group.share(l.opts.Capacity):
		return excess <= l.opts.Burst
	case a.held+n <= a.share(group.held):
		// A light user in a heavy group. A group can have any number of those, so they leave half of the burst
		// to the other groups.
		return excess <= (l.opts.Burst+1)/2
	}
	return false
}

// compareClaims orders two users of a group, or two groups. The smaller one is served first.
func (l *Limiter) compareClaims(a, b *account, now time.Duration) int {
	if order := cmp.Compare(l.heldBeyondReserve(a), l.heldBeyondReserve(b)); order != 0 {
		return order
	}
	return cmp.Compare(a.recentUsage(now), b.recentUsage(now))
}

func (l *Limiter) heldBeyondReserve(a *account) int64 {
	if a.user.Kind == Admin {
		return a.held - l.opts.Reserve
	}
	return a.held
}

// nextLocked returns the waiter to be served next. There must be one.
func (l *Limiter) nextLocked(now time.Duration) *waiter {
	byClaim := func(a, b *account) int { return l.compareClaims(a, b, now) }
	group := slices.MinFunc(l.mu.total.waitingChildren, byClaim)
	user := slices.MinFunc(group.waitingChildren, byClaim)
	if oldest := user.waiters[0]; now < oldest.lateAt {
		return oldest
	}
	// Under lasting overload, the oldest waiter is always about to time out. Serving in order of arrival would
	// spend the whole resource on work that ends too late. So the waiter with the most time left goes first.
	return slices.MaxFunc(user.waiters, func(a, b *waiter) int { return cmp.Compare(a.lateAt, b.lateAt) })
}

// enqueueLocked adds a waiter. It returns nil if the queue has no room for it.
func (l *Limiter) enqueueLocked(ctx context.Context, a *account, n int64, now time.Duration) *waiter {
	if l.mu.total.waiting >= l.opts.MaxWaiting {
		displaced := l.displacedByLocked(a)
		if displaced == nil {
			return nil
		}
		displaced.finish(ErrFull)
	}
	w := &waiter{account: a, amount: n, lateAt: math.MaxInt64, done: make(chan struct{})}
	if deadline, ok := ctx.Deadline(); ok {
		w.lateAt = now + LateAfter(time.Until(deadline))
	}
	if a.waiting == 0 {
		a.rate = serviceRate{start: now}
	}
	a.waiters = append(a.waiters, w)
	a.add(0, 1)
	l.dispatchLocked(now)
	return w
}

// displacedByLocked returns the waiter that must give its place in a full queue to a, or nil. That is the newest
// one of the user with the most waiters.
func (l *Limiter) displacedByLocked(a *account) *waiter {
	if l.mu.total.waiting == 0 {
		return nil
	}
	byWaiting := func(a, b *account) int { return cmp.Compare(a.waiting, b.waiting) }
	// A difference of one is not enough, because the two would only swap roles.
	group := slices.MaxFunc(l.mu.total.waitingChildren, byWaiting)
	if group.waiting <= a.parent.waiting+1 {
		group = a.parent
	}
	if group.waiting == 0 {
		return nil
	}
	user := slices.MaxFunc(group.waitingChildren, byWaiting)
	if group == a.parent && user.waiting <= a.waiting+1 {
		return nil
	}
	return user.waiters[len(user.waiters)-1]
}

// dispatchLocked serves waiters until the next one does not fit. Smaller ones do not pass it, or it might never
// be served.
func (l *Limiter) dispatchLocked(now time.Duration) {
	for l.mu.total.waiting > 0 {
		w := l.nextLocked(now)
		if !l.fitsLocked(w.account, w.amount) {
			return
		}
		w.account.add(w.amount, 0)
		w.account.rate.count(now)
		w.finish(nil)
		// Users with equal claims take turns.
		for a := w.account; a.parent != nil; a = a.parent {
			if a.waiting > 0 {
				a.parent.waitingChildren = append(remove(a.parent.waitingChildren, a), a)
			}
		}
	}
}

// wait blocks until w is finished, and returns its error.
func (l *Limiter) wait(ctx context.Context, w *waiter) error {
	var timeout <-chan time.Time
	if l.opts.MaxWait > 0 {
		timer := time.NewTimer(l.opts.MaxWait)
		defer timer.Stop()
		timeout = timer.C
	}
	select {
	case <-w.done:
		return w.err
	case <-timeout:
	case <-ctx.Done():
	}
	now := l.now()
	l.mu.Lock()
	defer l.mu.Unlock()
	if !w.finished {
		w.finish(ErrTimeout)
		l.dispatchLocked(now) // w may have blocked smaller waiters
	}
	return w.err
}

// finish removes w from the queue and wakes its caller. The limiter's lock must be held.
func (w *waiter) finish(err error) {
	w.account.waiters = remove(w.account.waiters, w)
	w.account.add(0, -1)
	w.finished = true
	w.err = err
	close(w.done)
}

// Lease is an amount that a user holds. The zero Lease holds nothing. A Lease is not safe for concurrent use,
// and only one copy of it may be used.
type Lease struct {
	limiter *Limiter
	account *account
	amount  int64
	start   time.Duration
}

// Size returns the amount that is held.
func (s *Lease) Size() int64 { return s.amount }

// TryGrow adds n to the lease, and reports whether there was room. It may pass waiters, because work that has
// begun must finish to release anything. It never waits, because two holders could then block each other.
func (s *Lease) TryGrow(n int64) bool {
	l := s.limiter
	if l == nil {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if s.amount == 0 {
		s.account = l.mu.account(s.account.user) // the account was idle, and may have been deleted
	}
	if n > 0 && !l.fitsLocked(s.account, n) {
		return false
	}
	s.amount += n
	s.account.add(n, 0)
	if l.mu.total.waiting > 0 {
		l.dispatchLocked(l.now()) // another user may be next now
	}
	return true
}

// Shrink releases n, or the whole amount if that is less. The lease can grow again.
func (s *Lease) Shrink(n int64) {
	n = min(n, s.amount)
	if n <= 0 {
		return
	}
	l := s.limiter
	now := l.now()
	l.mu.Lock()
	defer l.mu.Unlock()
	s.amount -= n
	s.account.add(-n, 0)
	s.account.charge(max(now-s.start, 0), now)
	s.start = now
	l.dispatchLocked(now)
}

// Release releases the whole amount. Further calls do nothing.
func (s *Lease) Release() { s.Shrink(s.amount) }
