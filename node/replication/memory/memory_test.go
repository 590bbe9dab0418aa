package memory

import (
	"errors"
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
	"dynamo/internal/fair"
)

const mib = 1 << 20

func newBudget(limit int64) *Budget {
	return NewBudget(Options{LimitBytes: limit, MaxWaiting: 1000, Now: time.Now})
}

func open(b *Budget, user string) *Account {
	a := &Account{}
	a.Open(b, fair.User{Kind: fair.Token, Group: user})
	return a
}

// hold returns the account of a request that has reserved n bytes.
func hold(t *testing.T, b *Budget, user string, n int) *Account {
	t.Helper()
	a := open(b, user)
	assert.OK(t, a.NewReservation().Reserve(n))
	return a
}

func wantReserved(t *testing.T, b *Budget, want int64) {
	t.Helper()
	if got := b.Reserved(); got != want {
		t.Errorf("got %d bytes reserved, want %d", got, want)
	}
}

func wantExhausted(t *testing.T, err error) {
	t.Helper()
	if !errors.Is(err, ErrExhausted) {
		t.Errorf("got %v, want ErrExhausted", err)
	}
}

func TestSmallRequestsAreFree(t *testing.T) {
	b := newBudget(mib)
	hold(t, b, "a", mib)
	r := open(b, "a").NewReservation()
	if allocs := testing.AllocsPerRun(10, func() { assert.OK(t, r.Reserve(FreeBytes)); r.Clear() }); allocs > 0 {
		t.Errorf("got %v allocations, want none", allocs)
	}
	assert.OK(t, r.Reserve(FreeBytes))
	wantExhausted(t, r.Reserve(1))
	wantExhausted(t, r.Err())
	wantReserved(t, b, mib)
}

func TestOneUserLeavesMemoryForOthers(t *testing.T) {
	b := newBudget(8 * mib)
	for range 8 {
		hold(t, b, "heavy", mib)
	}
	wantExhausted(t, open(b, "heavy").NewReservation().Reserve(mib))
	hold(t, b, "light", mib)
}

func TestOnlyOneRequestExceedsTheBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBudget(mib)
		first := hold(t, b, "a", 10*mib)
		second := open(b, "a").NewReservation()
		wantExhausted(t, second.Await(t.Context(), time.Second, 10*mib))
		time.AfterFunc(time.Second, func() { first.Close() })
		assert.OK(t, second.Await(t.Context(), time.Hour, 10*mib))
		wantReserved(t, b, 10*mib)
	})
}

func TestRunRepeatsTheAttemptWithItsMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBudget(4 * mib)
		other := hold(t, b, "a", 3*mib)
		time.AfterFunc(time.Second, func() { other.Close() })
		r, attempts := open(b, "a").NewReservation(), 0
		assert.OK(t, r.Run(t.Context(), time.Minute, func() error {
			attempts++
			return r.Reserve(2 * mib / attempts) // the value has shrunk meanwhile
		}))
		if attempts != 2 || r.Err() != nil {
			t.Errorf("got %d attempts and %v, want 2 and no error", attempts, r.Err())
		}
		wantReserved(t, b, mib)
	})
}

func TestDebtStopsOnlyItsUser(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBudget(4 * mib)
		hold(t, b, "other", 5*mib) // takes the overdraft
		debtor := open(b, "a")
		debtor.NewReservation().Force(6 * mib)
		wantReserved(t, b, 11*mib)
		r := open(b, "a").NewReservation()
		wantExhausted(t, r.Reserve(mib))
		hold(t, b, "b", mib)
		time.AfterFunc(time.Second, func() { debtor.Close() })
		assert.OK(t, r.Await(t.Context(), time.Minute, mib))
	})
}

func TestClosedAccountGetsNothing(t *testing.T) {
	b := newBudget(mib)
	a := open(b, "a")
	r := a.NewReservation()
	assert.OK(t, r.Reserve(mib))
	assert.OK(t, a.Close())
	wantExhausted(t, r.Reserve(1))
	r.Clear()
	wantReserved(t, b, 0)
}

// Requests grow in steps, as batches do, and together want far more than the budget. All must finish, and at
// most one may be beyond the budget.
func TestGrowingRequestsDoNotDeadlock(t *testing.T) {
	const limit, lanes, steps, maxStep = 4 * mib, 2, 8, mib / 2
	const bound = limit + limit/burstDivisor + lanes*steps*maxStep
	synctest.Test(t, func(t *testing.T) {
		b := newBudget(limit)
		var requests sync.WaitGroup
		for i := range 24 {
			a := open(b, strconv.Itoa(i%3))
			response := a.NewReservation()
			grow := func(random *rand.Rand) {
				for range steps {
					step, n := a.NewReservation(), 1+random.IntN(maxStep)
					if err := step.Await(t.Context(), time.Hour, n); err != nil {
						t.Errorf("request %d: %v", i, err)
						return
					}
					step.MoveTo(response, n)
					time.Sleep(time.Duration(random.IntN(5)) * time.Millisecond)
					if got := b.Reserved(); got > bound {
						t.Errorf("got %d bytes reserved, want at most %d", got, bound)
					}
				}
			}
			requests.Go(func() {
				defer a.Close()
				var wg sync.WaitGroup
				for lane := range uint64(lanes) {
					wg.Go(func() { grow(rand.New(rand.NewPCG(uint64(i), lane))) })
				}
				wg.Wait()
			})
		}
		requests.Wait()
		wantReserved(t, b, 0)
	})
}
