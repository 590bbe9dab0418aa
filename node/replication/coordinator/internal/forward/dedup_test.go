package forward

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"

	"dynamo/node/model/wire"
	"dynamo/node/problem"
)

// A duplicated forwarded write is applied once. A concurrent duplicate gets the same result. A late
// one gets MaybeStored, never a definite refusal.
func TestDuplicateForwardIsAppliedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var a Dedup
		a.init()
		id, runs, release := ID{"n1", 7}, 0, make(chan struct{})
		failure := errors.New("not W replicas")
		work := func() (wire.Message, error) {
			runs++
			<-release
			return &wire.Ack{}, failure
		}
		results := make(chan error, 3)
		var wg sync.WaitGroup
		defer wg.Wait()
		for range 3 {
			wg.Go(func() {
				_, err := a.Once(t.Context(), id, work)
				results <- err
			})
		}
		synctest.Wait()
		close(release)
		for range 3 {
			if err := <-results; !errors.Is(err, failure) {
				t.Errorf("got %v, want %v", err, failure)
			}
		}
		_, err := a.Once(t.Context(), id, work)
		if e, ok := errors.AsType[*problem.Error](err); !ok || !e.MaybeStored || runs != 1 {
			t.Errorf("late duplicate: got %v after %d runs, want MaybeStored after 1", err, runs)
		}
		for i := range dedupWindow {
			_, _ = a.Once(t.Context(), ID{"n2", uint64(i)}, func() (wire.Message, error) { return &wire.Ack{}, nil })
		}
		if len(a.mu.known) != dedupWindow || len(a.mu.past) != dedupWindow {
			t.Errorf("got %d tracked writes, want %d", len(a.mu.known), dedupWindow)
		}
	})
}

func TestDuplicateForwardHonorsCancellation(t *testing.T) {
	var a Dedup
	a.init()
	a.mu.known[ID{"n1", 1}] = &forwardResult{done: make(chan struct{})}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := a.Once(ctx, ID{"n1", 1}, nil)
	if e, ok := errors.AsType[*problem.Error](err); !ok || !e.MaybeStored {
		t.Errorf("got %v, want an error with MaybeStored", err)
	}
}
