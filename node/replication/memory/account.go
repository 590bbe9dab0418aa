package memory

import (
	"context"
	"errors"
	"sync"

	"dynamo/internal/fair"
)

// Account is the memory of one request. It is safe for concurrent use, and must not be copied after Open.
type Account struct {
	budget *Budget
	user   fair.User

	// mu also guards the account's reservations.
	mu struct {
		sync.Mutex
		// total is the sum of the reservations. Once it exceeds FreeBytes, all of it is covered by the budget.
		total int
		// covered is the sum of leases and excess.
		covered int
		leases  []fair.Lease
		// excess is the part of covered that is beyond the budget. It is 0 exactly if kind is noExcess.
		excess int
		kind   excessKind
		closed bool
		// waiters interrupts the calls of await that are waiting.
		waiters map[*context.CancelFunc]struct{}
	}
}

// Open makes a zero Account ready for use. It is not a constructor, so that a request can embed its account.
func (a *Account) Open(b *Budget, u fair.User) {
	a.budget = b
	a.user = u
}

// NewReservation returns an empty reservation, or nil if a is nil.
func (a *Account) NewReservation() *Reservation {
	if a == nil {
		return nil
	}
	return &Reservation{account: a}
}

// Attach makes the zero Reservation r one of a. Unlike NewReservation, it does not allocate.
func (a *Account) Attach(r *Reservation) { r.account = a }

// HoldsBudget reports whether the account has taken anything from the budget, and so must be closed.
func (a *Account) HoldsBudget() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.mu.covered > 0
}

// Close releases all reservations, which cannot grow afterwards. It implements io.Closer, and never fails.
func (a *Account) Close() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.mu.closed = true
	a.trimLocked()
	return nil
}

// neededLocked returns how much of the budget must cover a total.
func (a *Account) neededLocked(total int) int {
	if total <= FreeBytes || a.mu.closed {
		return 0
	}
	return total
}

// changeLocked adds n to the total, and reports whether that was possible without waiting. n may be negative.
func (a *Account) changeLocked(n int, force bool) bool {
	if n > 0 && a.mu.closed {
		return false
	}
	missing := a.neededLocked(a.mu.total+n) - a.mu.covered
	if n > 0 && missing > 0 && !a.coverLocked(missing, force) {
		return false
	}
	a.mu.total += n
	a.trimLocked()
	return true
}

// coverLocked gets n more bytes: from the limiter, or else as excess.
func (a *Account) coverLocked(n int, force bool) bool {
	inDebt := a.budget.isInDebt(a.user)
	if !inDebt && a.tryLeaseLocked(n) {
		a.addCoveredLocked(n)
		return true
	}
	switch {
	case a.mu.kind == overdraft:
	case a.mu.kind == noExcess && !inDebt && a.mayOverdrawLocked(n) && a.budget.takeOverdraft():
		a.mu.kind = overdraft
		a.wakeLocked()
	case !force:
		return false
	case a.mu.kind == noExcess:
		a.mu.kind = debt
		a.budget.addDebtor(a.user)
	}
	a.addCoveredLocked(n)
	a.mu.excess += n
	a.budget.excessBytes.Add(int64(n))
	return true
}

func (a *Account) addCoveredLocked(n int) {
	if a.mu.covered == 0 {
		a.wakeLocked()
	}
	a.mu.covered += n
}

// wakeLocked makes the account's waiters try again, because it has got the overdraft or may now take it. One
// line of a batch could otherwise wait for memory that only the end of that batch would free.
func (a *Account) wakeLocked() {
	for interrupt := range a.mu.waiters {
		(*interrupt)()
	}
}

// mayOverdrawLocked reports whether waiting for n more bytes might never end. Other requests leave the overdraft
// to those that need it.
func (a *Account) mayOverdrawLocked(n int) bool {
	return a.mu.covered > 0 || int64(n) > a.budget.limit
}

func (a *Account) tryLeaseLocked(n int) bool {
	if len(a.mu.leases) > 0 {
		return a.mu.leases[0].TryGrow(int64(n))
	}
	lease, ok := a.budget.limiter.TryAcquire(a.user, int64(n))
	if ok {
		a.mu.leases = append(a.mu.leases, lease)
	}
	return ok
}

// trimLocked gives back what the total no longer needs, the excess first.
func (a *Account) trimLocked() {
	surplus := a.mu.covered - a.neededLocked(a.mu.total)
	if surplus <= 0 {
		return
	}
	a.mu.covered -= surplus
	if a.mu.excess > 0 {
		repaid := min(surplus, a.mu.excess)
		surplus -= repaid
		// If the budget has room by now, the rest moves there, so that another request can have the overdraft.
		if rest := a.mu.excess - repaid; rest > 0 && a.tryLeaseLocked(rest) {
			repaid += rest
		}
		a.repayLocked(repaid)
	}
	for surplus > 0 {
		last := &a.mu.leases[len(a.mu.leases)-1]
		n := min(surplus, int(last.Size()))
		last.Shrink(int64(n))
		surplus -= n
		if last.Size() == 0 {
			a.mu.leases = a.mu.leases[:len(a.mu.leases)-1]
		}
	}
}

func (a *Account) repayLocked(n int) {
	a.mu.excess -= n
	a.budget.excessBytes.Add(-int64(n))
	if a.mu.excess == 0 {
		a.budget.repay(a.user, a.mu.kind)
		a.mu.kind = noExcess
	}
}

// await adds n to the total, and waits for the memory until ctx ends.
func (a *Account) await(ctx context.Context, n int) error {
	for ctx.Err() == nil {
		done, err := a.awaitOnce(ctx, n)
		if done || err != nil {
			return err
		}
	}
	return ctx.Err()
}

// awaitOnce is like await, but also returns if the overdraft or the end of a debt is worth another attempt.
func (a *Account) awaitOnce(ctx context.Context, n int) (done bool, err error) {
	ctx, interrupt := context.WithCancel(ctx)
	defer interrupt()
	repaid := a.budget.nextRepayment() // before the attempt, so that no repayment is missed

	a.mu.Lock()
	done = a.changeLocked(n, false)
	closed := a.mu.closed
	missing := a.neededLocked(a.mu.total+n) - a.mu.covered
	mayOverdraw := a.mayOverdrawLocked(missing)
	if a.mu.waiters == nil {
		a.mu.waiters = make(map[*context.CancelFunc]struct{})
	}
	a.mu.waiters[&interrupt] = struct{}{}
	a.mu.Unlock()
	defer func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		delete(a.mu.waiters, &interrupt)
	}()
	if done {
		return true, nil
	}
	if closed {
		return false, ErrExhausted
	}

	inDebt := a.budget.isInDebt(a.user)
	if mayOverdraw || inDebt { // the others keep their place in the limiter's queue
		stop := context.AfterFunc(repaid, interrupt)
		defer stop()
	}
	if inDebt || int64(missing) > a.budget.limit {
		<-ctx.Done()
		return false, nil
	}
	lease, err := a.budget.limiter.Acquire(ctx, a.user, int64(missing))
	switch {
	case errors.Is(err, fair.ErrTimeout):
		return false, nil
	case err != nil:
		return false, err
	}
	a.addLease(lease, n)
	return true, nil
}

// addLease adds n to the total, for which lease was acquired. If other reservations have grown meanwhile, up to
// FreeBytes may stay uncovered until the next one grows.
func (a *Account) addLease(lease fair.Lease, n int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.mu.leases = append(a.mu.leases, lease)
	a.addCoveredLocked(int(lease.Size()))
	a.mu.total += n
	a.trimLocked()
}
