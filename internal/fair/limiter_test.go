package fair

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"dynamo/internal/assert"
)

func token(name string) User   { return User{Kind: Token, Group: name} }
func subject(name string) User { return User{Kind: Issuer, Group: "login", Name: name} }

// workload is a number of clients of one user, each of which repeats a request that holds one slot.
type workload struct {
	user    User
	clients int
	hold    time.Duration
}

// runWorkloads runs for a minute of virtual time, and returns the part of the time that each workload got.
func runWorkloads(t *testing.T, o Options, loads []workload) []float64 {
	const duration = time.Minute
	used := make([]atomic.Int64, len(loads))
	synctest.Test(t, func(t *testing.T) {
		o.Now = time.Now
		l := NewLimiter(o)
		end := time.Now().Add(duration)
		var wg sync.WaitGroup
		for i, load := range loads {
			for range load.clients {
				wg.Go(func() {
					for time.Now().Before(end) {
						lease, err := l.Acquire(t.Context(), load.user, 1)
						time.Sleep(load.hold)
						if err == nil && time.Now().Before(end) {
							used[i].Add(int64(load.hold))
						}
						lease.Release()
					}
				})
			}
		}
		wg.Wait()
	})
	parts := make([]float64, len(loads))
	for i := range parts {
		parts[i] = float64(used[i].Load()) / float64(duration) / float64(o.Capacity)
	}
	return parts
}

func TestShares(t *testing.T) {
	const short, long = 20 * time.Millisecond, 400 * time.Millisecond
	for _, c := range []struct {
		name     string
		capacity int64
		loads    []workload
		want     []float64
	}{
		{"a lone user gets everything", 8, []workload{{token("a"), 50, long}}, []float64{1}},
		{"more clients get no more", 8, []workload{{token("a"), 200, long}, {token("b"), 8, long}}, []float64{.5, .5}},
		{"an unused share goes to the others", 8, []workload{{token("a"), 50, long}, {token("b"), 3, long}}, []float64{.65, .35}},
		{"one slot is shared by time", 1, []workload{{token("a"), 9, long}, {token("b"), 9, short}}, []float64{.5, .5}},
		{
			"more users than slots", 2,
			[]workload{{token("a"), 9, long}, {token("b"), 9, long}, {token("c"), 9, short}, {token("d"), 9, short}},
			[]float64{.25, .25, .25, .25},
		},
		{
			"subjects divide the share of their issuer", 12,
			[]workload{{token("a"), 20, long}, {subject("x"), 90, long}, {subject("y"), 9, long}, {subject("z"), 9, long}},
			[]float64{.5, .167, .167, .167},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			got := runWorkloads(t, Options{Capacity: c.capacity, MaxWaiting: 64}, c.loads)
			for i, want := range c.want {
				if got[i] < want-.1 || got[i] > want+.1 {
					t.Fatalf("got the shares %.2f, want %.2f", got, c.want)
				}
			}
		})
	}
}

// At ten times the capacity, the slots must still go to requests that finish before their deadlines.
func TestGoodputUnderOverload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const work, deadline, requests = 10 * time.Millisecond, 100 * time.Millisecond, 5000
		l := NewLimiter(Options{Capacity: 1, MaxWaiting: 1000, Now: time.Now})
		var inTime atomic.Int64
		var wg sync.WaitGroup
		for range requests {
			wg.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), deadline)
				defer cancel()
				lease, err := l.Acquire(ctx, token("a"), 1)
				if err != nil {
					return
				}
				defer lease.Release()
				time.Sleep(work)
				if ctx.Err() == nil {
					inTime.Add(1)
				}
			})
			time.Sleep(work / 10)
		}
		wg.Wait()
		if got := inTime.Load(); got < requests/10*95/100 {
			t.Errorf("%d requests finished in time; the capacity is %d", got, requests/10)
		}
	})
}

// call is a call of Acquire in its own goroutine.
type call struct {
	user   User
	cancel context.CancelFunc
	done   atomic.Bool
	lease  Lease
	err    error
}

// startCall returns when the call has returned or is waiting.
func startCall(l *Limiter, u User, n int64) *call {
	ctx, cancel := context.WithCancel(context.Background())
	c := &call{user: u, cancel: cancel}
	go func() {
		c.lease, c.err = l.Acquire(ctx, u, n)
		c.done.Store(true)
	}()
	synctest.Wait()
	return c
}

func (c *call) granted() bool { return c.done.Load() && c.err == nil }

func (c *call) end() {
	c.cancel()
	synctest.Wait()
	c.lease.Release()
	synctest.Wait()
}

func TestLightUsersBesideAFlood(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := NewLimiter(Options{Capacity: 8, Burst: 2, Reserve: 1, MaxWaiting: 4, MaxWait: time.Second, Now: time.Now})
		var flood []*call
		for range 12 {
			flood = append(flood, startCall(l, subject("heavy"), 1))
		}
		if !l.Full(subject("heavy"), 1) || l.Full(token("b"), 1) {
			t.Error("the queue must be full for the heavy user only")
		}
		if c := startCall(l, subject("heavy"), 1); !errors.Is(c.err, ErrFull) {
			t.Errorf("the heavy user got %v, want ErrFull", c.err)
		}
		for _, u := range []User{subject("light"), token("b"), {Kind: Admin}} {
			if !startCall(l, u, 1).granted() {
				t.Errorf("%v had to wait", u)
			}
		}

		second := startCall(l, token("b"), 1)
		if second.done.Load() || !errors.Is(flood[11].err, ErrFull) {
			t.Fatal("with the burst used up, a light user must displace the newest waiter")
		}
		flood[0].end()
		flood[1].end()
		if !second.granted() || flood[8].done.Load() {
			t.Error("the light user was not served first")
		}
		time.Sleep(time.Second)
		synctest.Wait()
		if !errors.Is(flood[8].err, ErrTimeout) {
			t.Errorf("after MaxWait: got %v, want ErrTimeout", flood[8].err)
		}
	})
}

func TestExpectedWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := NewLimiter(Options{Capacity: 1, MaxWaiting: 100, Now: time.Now})
		var calls []*call
		for range 41 {
			calls = append(calls, startCall(l, token("a"), 1))
		}
		serve := func(n int, hold time.Duration) {
			for _, c := range calls[:n] {
				time.Sleep(hold)
				c.end()
			}
			calls = calls[n:]
		}
		want := func(situation string, u User, low, high time.Duration) {
			t.Helper()
			if got := l.ExpectedWait(u); got < low || got > high {
				t.Errorf("%s: got %v, want %v to %v", situation, got, low, high)
			}
		}

		serve(1, 300*time.Millisecond)
		want("one slow lease", token("a"), 0, 0)
		serve(19, 100*time.Millisecond)
		want("20 waiters at 100ms each", token("a"), 1600*time.Millisecond, 2*time.Second)
		want("a user without waiters", token("b"), 0, 0)

		serve(20, 100*time.Millisecond)
		for range 20 {
			calls = append(calls, startCall(l, token("a"), 1))
		}
		want("a new backlog", token("a"), 0, 0)
		serve(len(calls), 0)
	})
}

// A caller that refuses requests by ExpectedWait keeps the queue at about MaxWait. The others must then be served
// in time, and the slot must not be idle.
func TestAdmittedRequestsDoNotTimeOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const work, timeout, requests = 10 * time.Millisecond, 2 * time.Second, 6000
		l := NewLimiter(Options{Capacity: 1, MaxWaiting: requests, Now: time.Now})
		var served, timedOut atomic.Int64
		var wg sync.WaitGroup
		for i := range requests {
			wg.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				defer cancel()
				if l.ExpectedWait(token("a")) > MaxWait(ctx) {
					return
				}
				lease, err := l.Acquire(ctx, token("a"), 1)
				if err != nil {
					timedOut.Add(1)
					return
				}
				time.Sleep(work + time.Duration(i%7-3)*work/10) // varies by 30 %
				lease.Release()
				served.Add(1)
			})
			time.Sleep(work / 3)
		}
		wg.Wait()
		if timedOut.Load() > 0 || served.Load() < requests/3*95/100 {
			t.Errorf("%d requests were served and %d timed out; want %d and 0", served.Load(), timedOut.Load(), requests/3)
		}
	})
}

func TestLargeAmounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := NewLimiter(Options{Capacity: 100, MaxWaiting: 4, Now: time.Now})
		if c := startCall(l, token("a"), 101); !errors.Is(c.err, ErrTooLarge) {
			t.Errorf("got %v, want ErrTooLarge", c.err)
		}
		first := startCall(l, token("a"), 60)
		large := startCall(l, token("b"), 90)
		small := startCall(l, token("a"), 10)
		if small.done.Load() {
			t.Error("a small amount passed a waiter with a better claim")
		}
		if !first.lease.TryGrow(40) || first.lease.TryGrow(1) {
			t.Error("a lease must grow up to the capacity, and no further")
		}
		first.lease.Shrink(90)
		synctest.Wait()
		if !large.granted() || small.done.Load() {
			t.Error("the large amount was not served first")
		}
		large.end()
		if !small.granted() {
			t.Error("the small amount was not served")
		}
	})
}

// After any sequence of calls, the accounts match the leases, the bounds hold, and nobody waits in vain.
func TestLimiterProperties(t *testing.T) {
	users := []User{token("a"), token("b"), subject("x"), subject("y"), subject("z"), {Kind: Admin}}
	rapid.Check(t, func(t *rapid.T) {
		rapid.SyncTest(t, func(t *rapid.T) {
			o := Options{
				Capacity: rapid.Int64Range(1, 10).Draw(t, "capacity"), Burst: rapid.Int64Range(0, 3).Draw(t, "burst"),
				Reserve: rapid.Int64Range(0, 2).Draw(t, "reserve"), MaxWaiting: rapid.IntRange(0, 6).Draw(t, "maxWaiting"),
				MaxWait: time.Second, Now: time.Now,
			}
			l := NewLimiter(o)
			var calls []*call
			defer func() {
				for _, c := range calls {
					c.end()
				}
			}()
			amounts := rapid.Int64Range(1, o.Capacity)
			for range rapid.IntRange(1, 60).Draw(t, "steps") {
				step := rapid.IntRange(0, 7).Draw(t, "step")
				if step < 4 || len(calls) == 0 {
					u, n := rapid.SampledFrom(users).Draw(t, "user"), amounts.Draw(t, "amount")
					wasFull := l.Full(u, n)
					c := startCall(l, u, n)
					calls = append(calls, c)
					if refused := c.done.Load() && errors.Is(c.err, ErrFull); refused != wasFull {
						t.Fatalf("Full returned %v, but Acquire returned %v", wasFull, c.err)
					}
				} else {
					c := calls[rapid.IntRange(0, len(calls)-1).Draw(t, "call")]
					switch {
					case step == 4:
						time.Sleep(300 * time.Millisecond)
					case step == 5 && c.granted():
						c.lease.TryGrow(amounts.Draw(t, "growth"))
					default:
						c.end()
					}
					synctest.Wait()
				}
				checkLimiter(t, l, calls)
			}
		})
	})
}

func checkLimiter(t *rapid.T, l *Limiter, calls []*call) {
	heldBy := map[User]int64{}
	var held int64
	waiting := 0
	for _, c := range calls {
		if !c.done.Load() {
			waiting++
			continue
		}
		heldBy[c.user] += c.lease.Size()
		held += c.lease.Size()
	}
	heldByAdmin := heldBy[User{Kind: Admin}]
	if gotHeld, gotWaiting := l.Load(); gotHeld != held || gotWaiting != waiting {
		t.Fatalf("Load returned %d, %d; want %d, %d", gotHeld, gotWaiting, held, waiting)
	}
	o := l.opts
	if held-min(heldByAdmin, o.Reserve) > o.Capacity+o.Burst || waiting > o.MaxWaiting {
		t.Fatalf("%d are held and %d wait", held, waiting)
	}
	if waiting > 0 && held == 0 {
		t.Fatal("callers wait although nothing is held")
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	for u, a := range l.mu.users {
		if a.held != heldBy[u] || a.waiting != len(a.waiters) || (a.waiting > 0) != slices.Contains(a.parent.waitingChildren, a) {
			t.Fatalf("the account of %v is inconsistent: %+v", u, a)
		}
	}
	if waiting == 0 {
		return
	}
	next := l.nextLocked(l.now()).account
	for _, a := range l.mu.users {
		own, other := siblingAccounts(next, a)
		if a.waiting > 0 && l.heldBeyondReserve(other) < l.heldBeyondReserve(own) {
			t.Fatalf("%v is next, although %v holds less", next.user, a.user)
		}
	}
}

func TestAccountsAreBounded(t *testing.T) {
	l := NewLimiter(Options{Capacity: 2, Now: time.Now})
	kept, err := l.Acquire(t.Context(), subject("kept"), 1)
	assert.OK(t, err)
	for i := range 10 * minSweep {
		lease, err := l.Acquire(t.Context(), User{Kind: Keyspace, Group: fmt.Sprint(i)}, 1)
		assert.OK(t, err)
		lease.Release()
	}
	if len(l.mu.users) > minSweep || len(l.mu.groups) > minSweep {
		t.Errorf("%d users and %d groups have accounts", len(l.mu.users), len(l.mu.groups))
	}
	if l.mu.users[subject("kept")] != kept.account {
		t.Error("the account of a holder was deleted")
	}
}

func TestUncontendedPathDoesNotAllocate(t *testing.T) {
	l := NewLimiter(Options{Capacity: 1, Now: time.Now})
	ctx := &Context{Context: t.Context(), User: subject("x")}
	allocs := testing.AllocsPerRun(100, func() {
		lease, _ := l.Acquire(ctx, UserOf(ctx, "carts"), 1)
		lease.Release()
	})
	if allocs != 0 {
		t.Errorf("got %v allocations, want 0", allocs)
	}
}

func BenchmarkUncontended(b *testing.B) {
	l := NewLimiter(Options{Capacity: 1, Now: time.Now})
	for b.Loop() {
		lease, _ := l.Acquire(context.Background(), token("shop"), 1)
		lease.Release()
	}
}
