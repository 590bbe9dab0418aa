package store

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"dynamo/internal/assert"
)

// Each callback runs exactly once, even if the sync fails. A write that was reported as durable
// survives a power failure.
func TestCallbacksWhenTheJournalFails(t *testing.T) {
	for _, after := range []time.Duration{0, 3 * syncTime, 7*syncTime + 1} {
		synctest.Test(t, func(t *testing.T) {
			var failing, noDelay atomic.Bool
			mem := vfs.NewCrashableMem()
			o := testOptions(slowLog(errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
				if isLogSync(op) && failing.Load() {
					return syscall.EIO
				}
				return nil
			})), &noDelay), 1)
			o.Logger = slog.New(slog.NewTextHandler(io.Discard, nil))
			s, err := Open(o)
			assert.OK(t, err)
			type callbackResult struct {
				calls atomic.Int32
				err   error
			}
			var started [8][]*callbackResult
			var wg sync.WaitGroup
			for i := range started {
				wg.Go(func() {
					for n := 0; ; n++ {
						w := &callbackResult{}
						err := applyOne(context.Background(), s, own(0, 1, fmt.Sprint(i, "-", n)), Sync, write("v"), func(err error) {
							w.err = err
							w.calls.Add(1)
						})
						if err != nil {
							if !errors.Is(err, ErrFailed) {
								t.Error(err)
							}
							return
						}
						started[i] = append(started[i], w)
						time.Sleep(syncTime / 3)
					}
				})
			}
			time.Sleep(after)
			failing.Store(true)
			wg.Wait()
			time.Sleep(time.Minute)
			crashed := mem.CrashClone(vfs.CrashCloneCfg{})
			noDelay.Store(true)
			next := mustOpen(t, testOptions(crashed, 2))
			durable := 0
			for i, all := range started {
				for n, w := range all {
					if got := w.calls.Load(); got != 1 {
						t.Fatalf("write %d-%d: got %d callbacks, want 1", i, n, got)
					}
					if w.err == nil {
						durable++
						wantValue(t, next, own(0, 1, fmt.Sprint(i, "-", n)), "v")
					} else if !errors.Is(w.err, ErrFailed) {
						t.Errorf("write %d-%d: got %v, want ErrFailed", i, n, w.err)
					}
				}
			}
			if (durable > 0) != (after > syncTime) {
				t.Errorf("%d writes were durable after %v", durable, after)
			}
			failing.Store(false)
			_ = s.db.Close()
		})
	}
}

func TestCloseRunsAllCallbacks(t *testing.T) {
	s := mustOpen(t, testOptions(vfs.NewMem(), 1))
	var callbacks atomic.Int32
	for i := range 500 {
		err := applyOne(context.Background(), s, own(0, 1, numberedKey(i)), Sync, write("v"), func(err error) {
			assert.OK(t, err)
			callbacks.Add(1)
		})
		assert.OK(t, err)
	}
	mustClose(t, s)
	if n := callbacks.Load(); n != 500 {
		t.Errorf("got %d callbacks, want 500", n)
	}
}

// While another writer holds the stripe of one key, a batch applies its other keys, and keeps the order of that key.
func TestBusyStripeDelaysOnlyItsKey(t *testing.T) {
	s := mustOpen(t, testOptions(vfs.NewMem(), 1))
	defer mustClose(t, s)
	const keys = 2 * maxGroupKeys
	busy := own(0, 1, "0100")
	others := make(chan struct{}, keys)
	var order []int
	var mutations []Mutation
	for i := range keys {
		ref := own(0, 1, fmt.Sprintf("%04d", i))
		if i == 100 {
			continue
		}
		mutations = append(mutations, Mutation{Ref: ref, Update: func(r Record) (Record, error) {
			others <- struct{}{}
			return write("v")(r)
		}})
	}
	key, err := busy.Encode()
	assert.OK(t, err)
	s.stripe(key).Lock()
	record := func(turn int) Mutation {
		return Mutation{Ref: busy, Update: func(r Record) (Record, error) {
			order = append(order, turn)
			return write("v")(r)
		}}
	}
	mutations = append(mutations, record(1))
	var wg sync.WaitGroup
	wg.Go(func() { s.Apply(t.Context(), mutations, Buffered, nil) })
	awaitOthers := func(count int) {
		for i := range count {
			select {
			case <-others:
			case <-time.After(time.Minute):
				t.Errorf("only %d of %d other keys were applied", i, count)
				return
			}
		}
	}
	awaitOthers(keys - 1)
	s.stripe(key).Unlock()
	wg.Wait()

	s.stripe(key).Lock()
	mutations = append(mutations[:keys-1], record(2), record(3))
	wg.Go(func() { s.Apply(t.Context(), mutations, Buffered, nil) })
	awaitOthers(100)
	s.stripe(key).Unlock()
	wg.Wait()
	if fmt.Sprint(order) != "[1 2 3]" || len(others) != keys-101 {
		t.Errorf("the busy key had the order %v, and %d later keys were applied", order, len(others))
	}
}
