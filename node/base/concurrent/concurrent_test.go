package concurrent

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// Each call takes a second of virtual time, so the duration shows how many have run at a time.
func TestForEach(t *testing.T) {
	for _, tt := range []struct {
		n, limit int
		want     time.Duration
	}{
		{0, 0, 0},
		{0, 4, 0},
		{3, 1, 3 * time.Second},
		{3, 8, time.Second},
		{98, 7, 14 * time.Second},
		{99, 7, 15 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			calls := make([]atomic.Int64, tt.n)
			began := time.Now()
			ForEach(tt.n, tt.limit, func(i int) {
				time.Sleep(time.Second)
				calls[i].Add(1)
			})
			if took := time.Since(began); took != tt.want {
				t.Errorf("%d calls with the limit %d took %v, want %v", tt.n, tt.limit, took, tt.want)
			}
			for i := range calls {
				if got := calls[i].Load(); got != 1 {
					t.Errorf("%d calls with the limit %d: f(%d) was called %d times", tt.n, tt.limit, i, got)
				}
			}
		})
	}
}

func TestTryEachCallsAllItemsWithinLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var sum atomic.Int64
		began := time.Now()
		err := TryEach([]int64{1, 2, 4, 8, 16}, 2, func(item int64) error {
			time.Sleep(time.Second)
			sum.Add(item)
			return nil
		})
		if took := time.Since(began); err != nil || sum.Load() != 31 || took != 3*time.Second {
			t.Errorf("got the sum %d after %v, error %v; want 31 after 3s", sum.Load(), took, err)
		}
	})
}

func TestTryEachStopsAtFirstError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		errEarly, errLate := errors.New("early"), errors.New("late")
		var finished atomic.Int64
		err := TryEach([]error{errLate, errEarly, nil, nil}, 2, func(err error) error {
			defer finished.Add(1)
			time.Sleep(time.Second)
			if err == errLate {
				time.Sleep(time.Second)
			}
			return err
		})
		if err != errEarly || finished.Load() != 2 {
			t.Errorf("got %v after %d calls, want the early error after the 2 calls that had started", err, finished.Load())
		}
	})
}

func TestSignalKeepsOneNotification(t *testing.T) {
	s := NewSignal()
	for range 2 {
		s.Notify()
		s.Notify()
		if len(s) != 1 {
			t.Fatalf("got %d pending notifications, want 1", len(s))
		}
		<-s
	}
}

func TestGroupWaitsForWorkBeforeClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g Group
		began := time.Now()
		if !g.Go(func() { time.Sleep(time.Second) }) || !g.Add() {
			t.Fatal("an open group refused work")
		}
		time.AfterFunc(2*time.Second, g.Done)
		if first, second := g.Close(), g.Close(); !first || second {
			t.Errorf("Close returned %t and then %t, want true and then false", first, second)
		}
		if g.Go(func() { t.Error("a closed group ran a function") }) || g.Add() {
			t.Error("a closed group accepted work")
		}
		g.Wait()
		if took := time.Since(began); took != 2*time.Second {
			t.Errorf("Wait returned after %v, want 2s", took)
		}
	})
}
