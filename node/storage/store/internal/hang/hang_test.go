package hang

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestOneStuckOperationAmongFastOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		calls := 0
		w := &Watch{OnOverdue: func() { calls++ }}
		work := func(d time.Duration) {
			for range d / time.Millisecond {
				began := w.Begin()
				time.Sleep(time.Millisecond)
				if !w.End(began) {
					t.Fatal("a fast operation was overdue")
				}
			}
		}
		work(3 * After)
		stuck := w.Begin()
		work(After * 8 / 10)
		if w.Hangs() {
			t.Error("it hangs too early")
		}
		work(After * 3 / 10)
		if !w.Hangs() {
			t.Error("it does not hang")
		}
		work(3 * After)
		if w.End(stuck) || w.Hangs() || calls != 1 {
			t.Errorf("after the operation: hangs=%t, %d calls of OnOverdue", w.Hangs(), calls)
		}
	})
}

func TestExcusedTimeDoesNotCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		excusedUntil := time.Now().Add(time.Minute)
		w := &Watch{IsExcused: func() bool { return time.Now().Before(excusedUntil) }}
		defer w.End(w.Begin())
		time.Sleep(time.Minute + After/2)
		if w.Hangs() {
			t.Error("it hangs too early")
		}
		time.Sleep(After)
		if !w.Hangs() {
			t.Error("it does not hang")
		}
	})
}
