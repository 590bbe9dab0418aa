package admission

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
)

// At ten times its capacity, the gate keeps queue time and concurrency bounded at full throughput.
func TestOverload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := New(Options{Work: 10, Queue: 50, Patience: 100 * time.Millisecond})
		var mu sync.Mutex
		served, full, timeout, maxRunning := 0, 0, 0, 0
		var wg sync.WaitGroup
		// 10 slots at 10 ms each serve 1000 requests per second. 10,000 per second arrive.
		for range 10_000 {
			wg.Go(func() {
				start := time.Now()
				err := g.Enter(t.Context())
				waited := time.Since(start)
				mu.Lock()
				switch {
				case err == nil:
					served++
				case errors.Is(err, ErrFull):
					full++
				case errors.Is(err, ErrQueueTimeout):
					timeout++
				}
				work, _ := g.Load()
				maxRunning = max(maxRunning, work)
				mu.Unlock()
				if waited > 100*time.Millisecond {
					t.Errorf("waited %v", waited)
				}
				if err == nil {
					<-time.After(10 * time.Millisecond)
					g.Leave()
				}
			})
			<-time.After(100 * time.Microsecond)
		}
		wg.Wait()
		if served < 950 || maxRunning > 10 || full == 0 {
			t.Errorf("served %d, rejected %d, late %d, concurrency %d; want at least 950 served, some rejected, concurrency at most 10", served, full, timeout, maxRunning)
		}
		if work, waiting := g.Load(); work != 0 || waiting != 0 {
			t.Errorf("%d running and %d waiting at the end; want 0, 0", work, waiting)
		}
	})
}

// A request whose deadline passes in the queue is not executed.
func TestDeadlineInTheQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := New(Options{Work: 1, Queue: 2, Patience: time.Second})
		assert.OK(t, g.Enter(t.Context()))
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		start := time.Now()
		if err := g.Enter(ctx); !errors.Is(err, ErrQueueTimeout) || time.Since(start) != 50*time.Millisecond {
			t.Errorf("%v after %v; want ErrQueueTimeout, %v", err, time.Since(start), 50*time.Millisecond)
		}
		if err := g.Enter(t.Context()); !errors.Is(err, ErrQueueTimeout) {
			t.Errorf("queue timeout: got %v, want ErrQueueTimeout", err)
		}
		g.Leave()
		if err := g.Enter(ctx); !errors.Is(err, ErrQueueTimeout) {
			t.Errorf("a free slot for a request past its deadline: got %v, want ErrQueueTimeout", err)
		}
		if err := g.Enter(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

func TestNoQueue(t *testing.T) {
	g := New(Options{Work: 1})
	if err := g.Enter(t.Context()); err != nil || !g.Full() {
		t.Fatal(err)
	}
	if err := g.Enter(t.Context()); !errors.Is(err, ErrFull) {
		t.Error(err)
	}
	g.Leave()
	if g.Full() {
		t.Error("the gate is full after the last request left")
	}
}

func TestBudget(t *testing.T) {
	b := NewBudget(100)
	if !b.Take(60) || b.Take(41) || !b.Take(40) || b.Take(1) || !b.Take(0) {
		t.Errorf("%d taken", b.Taken())
	}
	b.Release(100)
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			for range 1000 {
				if b.Take(30) {
					if b.Taken() > 100 {
						t.Error("over the limit")
					}
					b.Release(30)
				}
			}
		})
	}
	wg.Wait()
	if b.Taken() != 0 {
		t.Errorf("%d left, want 0", b.Taken())
	}
}
