package store

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"dynamo/internal/assert"
	"dynamo/node/storage/disk"
)

// Power fails at a random moment during concurrent writes. Acknowledged writes must survive, and
// the next boot must use a higher incarnation.
func TestCrashUnderVirtualTime(t *testing.T) {
	for _, unsynced := range []int{0, 50, 100} {
		t.Run(fmt.Sprintf("%d percent of the unsynced data survives", unsynced), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				rng := rand.New(rand.NewPCG(uint64(unsynced), 1))
				fs := vfs.NewCrashableMem()
				var noDelay atomic.Bool
				s := mustOpen(t, testOptions(slowLog(fs, &noDelay), 1))
				was := s.Identity()
				actor, err := s.NewActor()
				assert.OK(t, err)

				// acked[i] is the highest value known to be durable under key i.
				var acked [8]atomic.Int64
				var wg sync.WaitGroup
				ctx, stop := context.WithCancel(t.Context())
				for i := range acked {
					wg.Go(func() {
						for n := int64(1); ctx.Err() == nil; n++ {
							d := Durability(n % 2) // every other write is Sync
							_, err := s.Update(context.Background(), own(0, 1, numberedKey(i)), d, write(fmt.Sprint(n)))
							if err != nil {
								t.Error(err)
								return
							}
							if d == Sync {
								acked[i].Store(n)
							}
						}
					})
				}
				// Crash at a random point within a sync.
				time.Sleep(50*syncTime + time.Duration(rng.Int64N(int64(syncTime))))
				var ackedAtCrash [8]int64
				for i := range acked {
					ackedAtCrash[i] = acked[i].Load()
				}
				crashed := fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: unsynced, RNG: rng})
				stop()
				wg.Wait()
				noDelay.Store(true)

				after := mustOpen(t, testOptions(crashed, 2))
				id := after.Identity()
				if id.Node != was.Node || id.Incarnation <= was.Incarnation || id.Boot != was.Boot+1 || after.CleanBoot() || after.Owns(actor) {
					t.Errorf("identity %+v after %+v, clean %t", id, was, after.CleanBoot())
				}
				for i := range ackedAtCrash {
					n, err := strconv.ParseInt(valueOf(t, after, own(0, 1, numberedKey(i))), 10, 64)
					if err != nil || n < ackedAtCrash[i] || ackedAtCrash[i] < 20 {
						t.Errorf("key %d is at %d, %d was acknowledged (%v)", i, n, ackedAtCrash[i], err)
					}
				}
			})
		})
	}
}

const syncTime = time.Millisecond

// slowLog delays each sync of the write-ahead log until noDelay is set. Set it before Close, which
// syncs while holding a pebble mutex: a goroutine blocked on that mutex stops virtual time.
func slowLog(fs FS, noDelay *atomic.Bool) FS {
	return errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if isLogSync(op) && !noDelay.Load() {
			time.Sleep(syncTime)
		}
		return nil
	}))
}

func isLogSync(op errorfs.Op) bool {
	switch op.Kind {
	case errorfs.OpFileSync, errorfs.OpFileSyncData, errorfs.OpFileSyncTo:
		return strings.HasSuffix(op.Path, ".log")
	}
	return false
}

func TestBufferedWriteIsDurableAfterSync(t *testing.T) {
	survives := func(fs *vfs.MemFS, ref Ref) bool {
		return valueOf(t, mustOpen(t, testOptions(fs.CrashClone(vfs.CrashCloneCfg{}), 2)), ref) != ""
	}
	fs := vfs.NewCrashableMem()
	s := mustOpen(t, testOptions(fs, 1))
	ref := own(0, 1, "k")
	mustUpdate(t, s, ref, Buffered, write("v"))
	if survives(fs, ref) {
		t.Fatal("test setup: a buffered write was synced")
	}
	// Another replica sends the same object and wants it durable.
	syncs := s.Stats().Syncs
	mustUpdate(t, s, ref, Sync, noChange)
	if !survives(fs, ref) {
		t.Error("a write acknowledged as durable was lost")
	}
	if got := s.Stats().Syncs - syncs; got != 1 {
		t.Errorf("%d syncs, want 1", got)
	}
	// A record that is already durable needs no further sync.
	mustUpdate(t, s, ref, Sync, noChange)
	if got := s.Stats().Syncs - syncs; got != 1 {
		t.Errorf("after repeating a durable write: got %d syncs in total, want 1", got)
	}
	// The same holds for a removal.
	mustUpdate(t, s, ref, Buffered, func(Record) (Record, error) { return Record{}, nil })
	if !survives(fs, ref) {
		t.Fatal("test setup: a buffered removal was synced")
	}
	mustUpdate(t, s, ref, Sync, noChange)
	if survives(fs, ref) {
		t.Error("a durably removed record reappeared")
	}
}

func TestDeletedHintStaysDeleted(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := mustOpen(t, testOptions(fs, 1))
	ref := hintFor("n2", 0, 1, "k")
	r := mustUpdate(t, s, ref, Sync, write("v"))
	if ok, err := deleteOneHint(s, ref, r.Object.Hash()); !ok || err != nil {
		t.Fatal(ok, err)
	}
	after := mustOpen(t, testOptions(fs.CrashClone(vfs.CrashCloneCfg{}), 2))
	wantValue(t, after, ref, "")
	if st := after.HintStats(); len(st) != 0 {
		t.Errorf("stats %v", st)
	}
}

// syncGate blocks or fails the syncs of the write-ahead log.
type syncGate struct {
	closed atomic.Bool
	fail   atomic.Bool
	opened chan struct{}
}

func newSyncGate() *syncGate { return &syncGate{opened: make(chan struct{})} }

func (g *syncGate) inject(op errorfs.Op) error {
	if !isLogSync(op) {
		return nil
	}
	if g.closed.Load() {
		<-g.opened
	}
	if g.fail.Load() {
		return syscall.EIO
	}
	return nil
}

func TestUpdateWaitsForPendingSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newSyncGate()
		s := mustOpen(t, testOptions(errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(g.inject)), 1))
		ref := own(0, 1, "k")
		g.closed.Store(true)
		var first, second, unchanged atomic.Bool
		go func() {
			mustUpdate(t, s, ref, Sync, write("a"))
			first.Store(true)
		}()
		synctest.Wait()
		// The key is not locked during the sync, and the unsynced write is visible.
		wantValue(t, s, ref, "a")
		go func() {
			mustUpdate(t, s, ref, Sync, noChange)
			unchanged.Store(true)
		}()
		go func() {
			mustUpdate(t, s, ref, Sync, write("b"))
			second.Store(true)
		}()
		synctest.Wait()
		wantValue(t, s, ref, "b")
		if first.Load() || second.Load() || unchanged.Load() {
			t.Errorf("returned before the sync: first %t, second %t, unchanged %t", first.Load(), second.Load(), unchanged.Load())
		}
		mustUpdate(t, s, ref, Buffered, noChange)

		// The deadline ends the wait but does not undo the write.
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		r, err := s.Update(ctx, own(0, 1, "other"), Sync, write("c"))
		if !errors.Is(err, context.DeadlineExceeded) || len(r.Object.Versions) != 1 {
			t.Errorf("got %v, %v; want one version and DeadlineExceeded", r, err)
		}
		wantValue(t, s, own(0, 1, "other"), "c")

		g.closed.Store(false)
		close(g.opened)
		synctest.Wait()
		if !first.Load() || !second.Load() || !unchanged.Load() {
			t.Errorf("still blocked after the sync: first %t, second %t, unchanged %t", first.Load(), second.Load(), unchanged.Load())
		}
	})
}

func TestFailedSyncStopsTheStore(t *testing.T) {
	for _, d := range []Durability{Sync, Buffered} {
		t.Run(fmt.Sprintf("durability %d", d), func(t *testing.T) {
			g := newSyncGate()
			mem := vfs.NewCrashableMem()
			o := testOptions(errorfs.Wrap(mem, errorfs.InjectorFunc(g.inject)), 1)
			o.Logger = slog.New(slog.NewTextHandler(io.Discard, nil))
			fatal := make(chan error, 9)
			var s *Store
			o.OnFatal = func(err error) {
				fatal <- err
				if err := s.Close(); !errors.Is(err, ErrFailed) {
					t.Errorf("Close from OnFatal: got %v, want ErrFailed", err)
				}
			}
			s, err := Open(o)
			assert.OK(t, err)
			mustUpdate(t, s, own(0, 1, "before"), Sync, write("v"))
			g.fail.Store(true)
			if d == Sync {
				_, err := s.Update(t.Context(), own(0, 1, "k"), Sync, write("v"))
				if !errors.Is(err, ErrFailed) || !errors.Is(err, syscall.EIO) {
					t.Errorf("update: got %v, want ErrFailed and syscall.EIO", err)
				}
			} else {
				mustUpdate(t, s, own(0, 1, "k"), Buffered, write("v"))
				if err := s.Close(); !errors.Is(err, ErrFailed) {
					t.Errorf("close: got %v, want ErrFailed", err)
				}
			}
			if err := <-fatal; !errors.Is(err, syscall.EIO) {
				t.Errorf("fatal: got %v, want syscall.EIO", err)
			}
			g.fail.Store(false) // the disk recovers, but the store must stay failed
			if _, err := s.Get(own(0, 1, "before")); !errors.Is(err, ErrFailed) && !errors.Is(err, ErrClosed) {
				t.Errorf("get: %v", err)
			}
			if err := s.Close(); !errors.Is(err, ErrFailed) {
				t.Errorf("close: got %v, want ErrFailed", err)
			}
			if len(fatal) != 0 {
				t.Errorf("OnFatal was called again: %v", <-fatal)
			}
			after := mustOpen(t, testOptions(mem.CrashClone(vfs.CrashCloneCfg{}), 2))
			if after.CleanBoot() || after.Identity().Incarnation < 2 {
				t.Errorf("%+v, clean %t", after.Identity(), after.CleanBoot())
			}
			wantValue(t, after, own(0, 1, "before"), "v")
		})
	}
}

// A sync of a failed log may never complete, so a store failure must release its waiters.
func TestStoreFailureReleasesWaiters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newSyncGate()
		o := testOptions(errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(g.inject)), 1)
		o.Logger = slog.New(slog.NewTextHandler(io.Discard, nil))
		s, err := Open(o)
		assert.OK(t, err)
		g.closed.Store(true)
		answer := make(chan error, 1)
		go func() { answer <- s.PutMeta("record", []byte("v")) }()
		synctest.Wait()
		_ = s.fail(syscall.ENOSPC)
		select {
		case err := <-answer:
			if !errors.Is(err, ErrFailed) {
				t.Errorf("put of metadata: got %v, want ErrFailed", err)
			}
		case <-time.After(time.Minute):
			t.Error("PutMeta is still blocked after the store failed")
		}
		close(g.opened)
		assert.OK(t, s.db.Close())
	})
}

func TestFailedLogWriteStopsTheStore(t *testing.T) {
	var full atomic.Bool
	fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if full.Load() && strings.HasSuffix(op.Path, ".log") && op.Kind.ReadOrWrite() == errorfs.OpIsWrite {
			return syscall.ENOSPC
		}
		return nil
	}))
	fatal := make(chan error, 9)
	o := testOptions(fs, 1)
	o.OnFatal = func(err error) { fatal <- err }
	s, err := Open(o)
	assert.OK(t, err)
	full.Store(true)
	var wg sync.WaitGroup
	for i := range 8 {
		wg.Go(func() {
			value := strings.Repeat("x", 4096)
			for n := 0; ; n++ {
				ref := own(0, 1, fmt.Sprint(i, " ", n%10))
				if _, err := s.Update(context.Background(), ref, Buffered, write(value)); err != nil {
					if !errors.Is(err, ErrFailed) {
						t.Error(err)
					}
					return
				}
			}
		})
	}
	wg.Wait()
	if err := <-fatal; !errors.Is(err, syscall.ENOSPC) || len(fatal) > 0 {
		t.Errorf("OnFatal got %v, and %d more errors", err, len(fatal))
	}
	if err := s.Close(); !errors.Is(err, ErrFailed) {
		t.Errorf("close: got %v, want ErrFailed", err)
	}
}

func TestIdentityWriteFailureRefusesActors(t *testing.T) {
	var full atomic.Bool
	fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if full.Load() && strings.Contains(op.Path, disk.IdentityName) {
			return syscall.ENOSPC
		}
		return nil
	}))
	s := mustOpen(t, testOptions(fs, 1))
	full.Store(true)
	id := s.Identity()
	if err := s.RenewIdentity(); !errors.Is(err, syscall.ENOSPC) || s.Identity() != id {
		t.Errorf("renew: %v", err)
	}
	n := 0
	var err error
	for ; err == nil && n <= disk.SeqLease; n++ {
		_, err = s.NewActor()
	}
	if !errors.Is(err, syscall.ENOSPC) || n != disk.SeqLease+1 {
		t.Errorf("after %d actors: %v", n, err)
	}
	full.Store(false)
	if a, err := s.NewActor(); err != nil || a.Seq != disk.SeqLease+1 {
		t.Errorf("once there is space again: %v, %v", a, err)
	}
}

// Pebble cannot continue after a MANIFEST write fails, in a background flush or in Close.
func TestFailedManifestStopsTheStore(t *testing.T) {
	for _, when := range []string{"in the background", "in Close"} {
		t.Run(when, func(t *testing.T) {
			var broken atomic.Bool
			mem := vfs.NewCrashableMem()
			fs := errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
				if broken.Load() && strings.Contains(op.Path, "MANIFEST") {
					return syscall.EIO
				}
				return nil
			}))
			fatal := make(chan error, 9)
			o := testOptions(fs, 1)
			o.OnFatal = func(err error) { fatal <- err }
			s, err := Open(o)
			assert.OK(t, err)
			mustUpdate(t, s, own(0, 1, "k"), Sync, write("v"))
			broken.Store(true)
			if when == "in the background" {
				_, err := database(t, s).AsyncFlush()
				assert.OK(t, err)
				<-fatal
				if _, err := s.Update(t.Context(), own(0, 1, "k"), Sync, write("w")); !errors.Is(err, ErrFailed) {
					t.Errorf("update: got %v, want ErrFailed", err)
				}
			}
			if err := s.Close(); !errors.Is(err, ErrFailed) {
				t.Errorf("close: got %v, want ErrFailed", err)
			}
			after := mustOpen(t, testOptions(mem.CrashClone(vfs.CrashCloneCfg{}), 2))
			if after.CleanBoot() {
				t.Error("the shutdown was marked as clean")
			}
			wantValue(t, after, own(0, 1, "k"), "v")
		})
	}
}
