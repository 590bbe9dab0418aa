package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/internal/assert"
	"dynamo/node/assembly"
	"dynamo/node/cluster/peer"
	"dynamo/node/config"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
	"dynamo/node/storage/store"
)

// A write with W=all waits for a paused node and succeeds once that node resumes. The paused node
// acknowledges no writes of its own.
func TestPausedNodeDeliversLate(t *testing.T) {
	simulate(t, newOptions(3, 41, keyspace("notes", config.PolicySiblings)), func(t *testing.T, h *Harness) {
		h.Put(Call{Via: "n1", Keyspace: "notes", Key: "k", Value: "before", Options: writeAll()})
		h.Pause("n2")
		began := time.Now()
		var wg sync.WaitGroup
		var err error
		wg.Go(func() {
			_, err = h.Node("n1").Requests().Write(h.Ctx, coordinator.WriteRequest{
				Keyspace: "notes", Key: []byte("k"), Value: causal.Value{Bytes: []byte("after")},
				Options: coordinator.Options{W: coordinator.QuorumAll, PrimariesOnly: true},
			})
		})
		time.Sleep(400 * time.Millisecond)
		if _, err := h.TryPut(Call{Via: "n2", Keyspace: "notes", Key: "other", Value: "v"}); err == nil {
			t.Error("a paused node acknowledged a write")
		}
		h.Resume("n2")
		wg.Wait()
		if took := time.Since(began); err != nil || took < 400*time.Millisecond {
			t.Errorf("got %v after %v, want success after at least 400ms", err, took)
		}
		eventually(t, 10*time.Second, "n2 accepts writes again", func() error {
			_, err := h.TryPut(Call{Via: "n2", Keyspace: "notes", Key: "other", Value: "v", Options: coordinator.Options{W: coordinator.QuorumAll, PrimariesOnly: true}})
			return err
		})
		h.Pause("n3")
		if err := h.Cluster.Crash(h.Ctx, "n3", 50); err != nil {
			t.Fatal("crash of a paused node:", err)
		}
		h.Start("n3")
	})
}

// A slow link delays only the requests that depend on it.
func TestSlowLink(t *testing.T) {
	simulate(t, newOptions(3, 42, keyspace("notes", config.PolicyLWW)), func(t *testing.T, h *Harness) {
		took := func(id string) time.Duration {
			began := time.Now()
			h.Put(Call{Via: id, Keyspace: "notes", Key: "k", Value: "v", Options: coordinator.Options{W: 2, PrimariesOnly: true}})
			return time.Since(began)
		}
		h.Slow(peer.Faults{MinDelay: 150 * time.Millisecond, MaxDelay: 160 * time.Millisecond}, "n3")
		if fast, slow := took("n1"), took("n3"); fast > 20*time.Millisecond || slow < 300*time.Millisecond {
			t.Errorf("writes took %v via n1 and %v via the slow n3, want at most 20ms and at least 300ms", fast, slow)
		}
		h.ClearSlow()
		if d := took("n3"); d > 20*time.Millisecond {
			t.Errorf("write took %v after the link recovered, want at most 20ms", d)
		}
	})
}

// handlerFunc adapts a function to peer.Handler.
type handlerFunc func(from string) (wire.Message, error)

// Handle implements peer.Handler.
func (f handlerFunc) Handle(_ context.Context, from string, _ wire.Message) (wire.Message, error) {
	return f(from)
}

// Messages can overtake others that were sent much earlier.
func TestReorder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := peer.NewNetwork(peer.NetworkOptions{})
		n.SetLink("a", "b", peer.Faults{Late: 0.5, LateBy: 300 * time.Millisecond})
		ack := handlerFunc(func(string) (wire.Message, error) { return &wire.Ack{}, nil })
		a := n.Attach(func() peer.Hello { return peer.Hello{Cluster: "c", Node: "a"} }, ack, nil)
		b := n.Attach(func() peer.Hello { return peer.Hello{Cluster: "c", Node: "b"} }, ack, nil)
		var wg sync.WaitGroup
		var mu sync.Mutex
		var order []int
		for i := range 20 {
			wg.Go(func() {
				short, cancel := context.WithTimeout(t.Context(), 2*time.Second)
				defer cancel()
				if _, err := a.Call(short, "b", &wire.Ping{}); err != nil {
					t.Error(err)
				}
				mu.Lock()
				defer mu.Unlock()
				order = append(order, i)
			})
			time.Sleep(10 * time.Millisecond)
		}
		wg.Wait()
		if len(order) != 20 || slices.IsSorted(order) {
			t.Errorf("got replies %v, want 20 out of order", order)
		}
		if err := errors.Join(a.Close(), b.Close()); err != nil {
			t.Error(err)
		}
	})
}

// Writes have the cluster's time, also if a clock goes wrong just as its node is cut off.
func TestLWWWithSmallClockSkew(t *testing.T) {
	simulate(t, newOptions(3, 44, keyspace("notes", config.PolicyLWW)), func(t *testing.T, h *Harness) {
		h.SetClock("n1", 1800*time.Millisecond, 0)
		h.Cut([]string{"n1"}, []string{"n2", "n3"})
		h.Put(Call{Via: "n1", Keyspace: "notes", Key: "k", Value: "early", Options: coordinator.Options{W: 1}})
		time.Sleep(10 * time.Millisecond)
		h.Put(Call{Via: "n2", Keyspace: "notes", Key: "k", Value: "late", Options: coordinator.Options{W: 1}})
		h.Heal()
		time.Sleep(5 * time.Second)
		if a := h.Get(Call{Via: "n3", Keyspace: "notes", Key: "k", Options: coordinator.Options{R: coordinator.QuorumAll}}); a.Value == nil || string(a.Value.Bytes) != "late" {
			t.Errorf("got %+v, want the later write", a)
		}
		h.SetClock("n1", 0, 0.1)
		time.Sleep(10 * time.Second)
		if off := time.Until(h.clocks["n1"].now().Round(0)); off < 900*time.Millisecond || off > 1100*time.Millisecond {
			t.Errorf("clock drifted by %v in 10s, want about 1s", off)
		}
	})
}

// Setting the wall clock does not affect the monotonic clock.
func TestReading(t *testing.T) {
	real := time.Now().Round(0)
	before := reading(real, time.Second)
	for _, d := range []time.Duration{0, 1, -time.Second, time.Hour + 999999999, -5 * time.Minute} {
		got := reading(real.Add(d), 3*time.Second)
		if got.Round(0) != real.Add(d) || got.Sub(before) != 2*time.Second || got.Add(time.Minute).Sub(before) != 62*time.Second {
			t.Errorf("%v shifted by %v: got %v, want only the wall clock shifted", real, d, got)
		}
	}
}

// After a restart with an earlier clock, a node's writes must not appear to predate the garbage collection
// fence. With a new disk they do, and the node must recover once its peers report that.
func TestClockSetBackIsNotFencedOff(t *testing.T) {
	o := newOptions(3, 46, keyspace("notes", config.PolicySiblings))
	fastGC(&o.Config.Limits)
	o.Interceptable = true
	simulate(t, o, func(t *testing.T, h *Harness) {
		// The peers answer like release 0.9, so the node cannot learn the fence at its start.
		h.Intercept(func(_ context.Context, r Request) (wire.Message, error) {
			if r.Message.Kind() == wire.KindFenceGet {
				return nil, &problem.Error{Code: problem.BadRequest}
			}
			return r.Send()
		})
		all := coordinator.Options{W: coordinator.QuorumAll, PrimariesOnly: true}
		writeAndCollect := func() {
			h.Put(Call{Via: "n1", Keyspace: "notes", Key: "k", Value: "v", Options: all})
			h.Put(Call{Via: "n1", Keyspace: "notes", Key: "k", Value: "", Options: all})
			within(t, 10*time.Minute, "the tombstone is still there", func() bool { return countCopies(h, "notes") == 0 })
		}
		writeAndCollect()
		for _, offset := range []time.Duration{-time.Hour, -time.Hour, time.Hour, 0} {
			h.Stop("n1")
			h.SetClock("n1", offset, 0)
			h.Start("n1")
			writeAndCollect()
		}
		h.Stop("n1")
		h.Wipe("n1")
		h.SetClock("n1", -time.Hour, 0)
		h.Start("n1")
		within(t, 10*time.Second, "peers still reject the writes of n1", func() bool {
			_, err := h.TryPut(Call{Via: "n1", Keyspace: "notes", Key: "k", Value: "w", Options: all})
			return err == nil
		})
	})
}

// If the write-ahead log fails, the store reports a fatal error and does not acknowledge the write.
// It can be reopened once the disk has recovered.
func TestWALFailure(t *testing.T) {
	for _, f := range []DiskFault{FailSync, NoSpace} {
		t.Run(fmt.Sprint(f), func(t *testing.T) {
			d := newDrive(vfs.NewCrashableMem())
			fatal := make(chan error, 9)
			open := func() (*store.Store, error) {
				return store.Open(store.Options{Dir: "/n1", FS: d, Rand: &lockedReader{r: rand.NewChaCha8([32]byte{1})}, Now: time.Now, OnFatal: func(err error) { fatal <- err }})
			}
			s, err := open()
			assert.OK(t, err)
			d.setFault(f)
			if err := s.PutMeta("name", []byte("value")); !errors.Is(err, store.ErrFailed) || d.faults() == 0 {
				t.Errorf("got %v after %d injected faults, want ErrFailed after at least one", err, d.faults())
			}
			if err := s.Close(); !errors.Is(err, store.ErrFailed) {
				t.Error(err)
			}
			<-fatal
			d = d.withContent(d.CrashClone(vfs.CrashCloneCfg{}))
			if _, err := open(); f == NoSpace && err == nil {
				t.Error("Open succeeded on a full disk")
			}
			d = d.withContent(d.CrashClone(vfs.CrashCloneCfg{}))
			d.setFault(Healthy)
			if s, err = open(); err != nil {
				t.Fatal(err)
			}
			if err := s.Close(); err != nil {
				t.Error(err)
			}
		})
	}
}

// Pebble repeats the first scan of its tables without a pause, for as long as a read fails.
func TestFailingReadsLetTimePass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDrive(vfs.NewCrashableMem())
		f, err := d.Create("1.sst", vfs.WriteCategoryUnspecified)
		assert.OK(t, err)
		d.setFault(FailRead)
		began := time.Now()
		for range 10_000 {
			if _, err := f.ReadAt(make([]byte, 1), 0); !errors.Is(err, ErrDisk) {
				t.Fatalf("got %v, want ErrDisk", err)
			}
		}
		if time.Since(began) == 0 {
			t.Error("no time has passed")
		}
	})
}

// After a fatal error, the simulated drive is cut off from the node's database. Closing the database
// must still succeed.
func TestStopWithHealthyDatabase(t *testing.T) {
	simulate(t, newOptions(3, 43, keyspace("notes", config.PolicySiblings)), func(t *testing.T, h *Harness) {
		h.Put(Call{Via: "n1", Keyspace: "notes", Key: "k", Value: "v"})
		time.Sleep(time.Second)
		h.disks["n1"].die() // as after a full disk while the identity was renewed
		ctx, cancel := context.WithTimeout(h.Ctx, 5*time.Minute)
		defer cancel()
		assert.OK(t, h.Cluster.Stop(ctx, "n1"))
		assert.OK(t, h.Cluster.Start(ctx, "n1"))
	})
}

// Pebble syncs its WAL under a mutex when it closes. If that sync slept while another goroutine waited for the
// mutex, virtual time would stop for good.
func TestStopDoesNotWaitForSlowDisk(t *testing.T) {
	simulate(t, newOptions(3, 44, keyspace("notes", config.PolicySiblings)), func(t *testing.T, h *Harness) {
		const syncTime = 10 * time.Second
		h.SlowDisk("n1", syncTime)
		h.Put(Call{Via: "n2", Keyspace: "notes", Key: "k", Value: "v"})
		h.Wait(time.Second) // n1 is now in the middle of a sync
		began := time.Now()
		h.PowerCut("n1")
		if took := time.Since(began); took >= syncTime/2 {
			t.Errorf("the stop took %v, so it has waited for a sync", took)
		}
	})
}

// A wiped node that has not finished anti-entropy is still recovering after a graceful restart.
func TestRecoveringStateSurvivesRestart(t *testing.T) {
	simulate(t, newOptions(3, 47, keyspace("notes", config.PolicySiblings)), func(t *testing.T, h *Harness) {
		h.Put(Call{Via: "n2", Keyspace: "notes", Key: "k", Value: "v"})
		stop := func() {
			t.Helper()
			h.Stop("n1")
		}
		start := func(boot func(context.Context, string) error, clean bool) {
			t.Helper()
			assert.OK(t, boot(h.Ctx, "n1"))
			if got := h.Node("n1").Disk().CleanBoot(); got != clean {
				t.Errorf("CleanBoot() = %t, want %t", got, clean)
			}
		}
		stop()
		h.Wipe("n1")
		h.Cut([]string{"n1"}, []string{"n2", "n3"})
		start(h.Cluster.Boot, false)
		time.Sleep(time.Second)
		stop()
		h.Heal()
		start(h.Cluster.Start, false)
		within(t, time.Minute, "n1 is still recovering", func() bool { return !h.Node("n1").Recovering() })
		stop()
		start(h.Cluster.Start, true)
	})
}

// Acknowledged writes survive a power loss at any point during startup.
func TestCrashInBoot(t *testing.T) {
	simulate(t, newOptions(3, 45, keyspace("notes", config.PolicySiblings)), func(t *testing.T, h *Harness) {
		h.Put(Call{Via: "n1", Keyspace: "notes", Key: "k", Value: "v", Options: coordinator.Options{W: coordinator.QuorumAll, PrimariesOnly: true}})
		bootCrashes := 0
		for operations := range 24 {
			h.Crash("n2", 50)
			early, err := h.CrashInBoot(h.Ctx, "n2", operations, 100*(operations%2))
			if early {
				bootCrashes++
			} else if err != nil {
				t.Fatal(err)
			}
			if err := h.Cluster.Start(h.Ctx, "n2"); err != nil {
				t.Fatalf("after %d operations: %v", operations, err)
			}
			if keys := h.Node("n2").Keys(); keys != 1 {
				t.Fatalf("crash after %d operations: got %d keys, want 1", operations, keys)
			}
		}
		if bootCrashes < 10 {
			t.Errorf("got %d crashes during startup, want at least 10", bootCrashes)
		}
	})
}

// partitionSums formats the key count and checksum of each partition of a node.
func partitionSums(n *assembly.Node) string {
	var b strings.Builder
	for _, p := range n.Partitions() {
		fmt.Fprintf(&b, "%d: %d %.8s %t, ", p.Partition, p.Count, fmt.Sprint(p.Sum), p.Sound)
	}
	return b.String()
}

// A node refuses to open a database that corruption has made unusable. At the operator's request, it
// moves the database aside and restores its replicas under a new identity.
func TestFlippedBits(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: takes a second or more")
	}
	// Pebble's statistics job may find the damage after Open has returned. The store then fails, and a
	// failed store leaves its database open for the process to exit.
	var failed atomic.Bool
	defer func() {
		if r := recover(); r != nil && !(failed.Load() && strings.Contains(fmt.Sprint(r), "blocked goroutines remain")) {
			panic(r)
		}
	}()
	simulate(t, newOptions(3, 46, keyspace("notes", config.PolicySiblings)), func(t *testing.T, h *Harness) {
		resets := 0
		hasTables := false // a new database gets its first table when it is reopened
		stopped := make(chan error, 10)
		h.opts.Fatal = func(_ string, err error) {
			failed.Store(true)
			stopped <- err
		}
		boot := func() {
			time.Sleep(time.Second) // the name of a discarded database has a timestamp in seconds
			err := h.Cluster.Boot(h.Ctx, "n2")
			if errors.Is(err, store.ErrNeedsRepair) { // the store failed while the node was starting
				t.Log("failed start of n2:", err)
				h.abandon("n2")
				err = h.Cluster.Boot(h.Ctx, "n2")
			}
			hasTables = err == nil
			if errors.Is(err, store.ErrUnusable) {
				resets++
				err = h.BootReset(h.Ctx, "n2")
			}
			assert.OK(t, err)
		}
		for i := range 24 {
			h.Put(Call{Via: "n1", Keyspace: "notes", Key: fmt.Sprint(i), Value: "v", Options: coordinator.Options{W: coordinator.QuorumAll, PrimariesOnly: true}})
			h.Crash("n2", 0)
			if n, err := h.FlipBits("n2", ".sst"); err != nil || (n == 0 && hasTables) {
				t.Fatalf("FlipBits = %d, %v; want at least one flipped bit", n, err)
			}
			boot()
			eventually(t, 2*time.Minute, "n2 restores its replicas", func() error {
				select {
				case err := <-stopped:
					t.Log("fatal error on n2:", err)
					if err := h.Cluster.Crash(h.Ctx, "n2", 0); err != nil {
						t.Log("close after the fatal error:", err)
					}
					boot()
				default:
				}
				mine, theirs := partitionSums(h.Node("n2")), partitionSums(h.Node("n1"))
				if mine != theirs {
					return fmt.Errorf("n2 has %s, n1 has %s", mine, theirs)
				}
				return h.Node("n2").Readiness()
			})
		}
		if resets == 0 {
			t.Error("no flipped bit made the database unusable")
		}
	})
}
