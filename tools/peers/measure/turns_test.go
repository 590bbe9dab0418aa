package measure

import (
	"context"
	"math"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// turnOrder returns the jobs in the order of their turns. Job i takes turns[i] turns.
func turnOrder(seed uint64, turns ...int) (order []int) {
	takeTurns(len(turns), seed, func(i int, yield func()) {
		for range turns[i] {
			order = append(order, i)
			yield()
		}
	})
	return order
}

func TestTakeTurnsUntilTheLastJobEnds(t *testing.T) {
	if got, want := turnOrder(0, 2, 0, 4), []int{0, 2, 0, 2, 2, 2}; !slices.Equal(got, want) {
		t.Errorf("turns = %v, want %v", got, want)
	}
}

func TestEachJobFollowsEachOtherEquallyOften(t *testing.T) {
	const cycles = 3000
	for jobs := 2; jobs <= 5; jobs++ {
		order := turnOrder(uint64(jobs), slices.Repeat([]int{cycles}, jobs)...)
		for cycle := range slices.Chunk(order, jobs) {
			if distinct := slices.Compact(slices.Sorted(slices.Values(cycle))); len(distinct) != jobs {
				t.Fatalf("a cycle has the turns %v, want one of each of %d jobs", cycle, jobs)
			}
		}
		follows := map[[2]int]int{}
		for i := 1; i < len(order); i++ {
			follows[[2]int{order[i], order[i-1]}]++
		}
		want := cycles / (jobs - 1)
		for pair, got := range follows {
			if pair[0] == pair[1] || got < want*9/10 || got > want*11/10 {
				t.Errorf("of %d jobs, %d follows %d in %d turns; want about %d for each other job", jobs, pair[0], pair[1], got, want)
			}
		}
	}
}

// driftingStore runs on a machine that has a third of its speed in every other period of 20 s.
type driftingStore struct {
	memoryStore
	begin time.Time
}

func (d *driftingStore) dial(context.Context, int) (conn, error) { return d, nil }

func (d *driftingStore) slowDown() {
	if period := time.Since(d.begin) / (20 * time.Second); period%2 == 1 {
		time.Sleep(20 * time.Millisecond)
	}
}

func (d *driftingStore) get(ctx context.Context, key string) error {
	d.slowDown()
	return d.memoryStore.get(ctx, key)
}

func (d *driftingStore) put(ctx context.Context, e entry) error {
	d.slowDown()
	return d.memoryStore.put(ctx, e)
}

func TestEqualStoresAreLevelOnADriftingMachine(t *testing.T) {
	for _, args := range []string{"mixed -duration 20s", "large -large-together -duration 5s"} {
		t.Run(args, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := runModesOn(t, args+" -brief -rounds 3 -clients 1", &driftingStore{begin: time.Now()}, &driftingStore{begin: time.Now()})
				if got := b.results[1].Spreads[opsPerSecond]; len(b.failures) > 0 || got.Min < 0.9 || got.Max > 1.1 {
					t.Errorf("ratios = %+v, want 0.9 to 1.1; failures: %v", got, b.failures)
				}
			})
		})
	}
}

// sharedCores delays all requests while background work occupies every core.
type sharedCores struct{ busyUntil atomic.Int64 } // in Unix nanoseconds

func (c *sharedCores) waitUntilFree() { time.Sleep(time.Until(time.Unix(0, c.busyUntil.Load()))) }

// deferringStore occupies all cores for the given time, 200 ms after the last request of a turn. It looks idle until
// then, so that work falls into the turn of the next store. It supports one client.
type deferringStore struct {
	memoryStore
	cores *sharedCores
	work  time.Duration
	cpu   atomic.Int64
	timer *time.Timer
}

func (d *deferringStore) dial(context.Context, int) (conn, error) { return d, nil }

func (d *deferringStore) usage() (usage, error) {
	return usage{cpu: time.Duration(d.cpu.Load())}, nil
}

func (d *deferringStore) get(ctx context.Context, key string) error {
	if d.timer != nil {
		d.timer.Stop()
	}
	d.cores.waitUntilFree()
	err := d.memoryStore.get(ctx, key)
	if d.work > 0 {
		d.timer = time.AfterFunc(200*time.Millisecond, func() {
			d.cpu.Add(int64(d.work) * int64(runtime.NumCPU()))
			d.cores.busyUntil.Store(time.Now().Add(d.work).UnixNano())
		})
	}
	return err
}

func TestWorkBetweenTurnsLowersOnlyItsStoresRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const work = turnLength / 4
		cores := &sharedCores{}
		b := runModesOn(t, "ycsb-c -clients 1 -duration 100s", &deferringStore{cores: cores, work: work}, &deferringStore{cores: cores})
		deferring, prompt := b.results[0].Medians, b.results[1].Medians
		// One request of a turn may begin just as the work does, and is then not delayed.
		if math.Round(deferring[opsPerSecond]) != 80 || math.Abs(prompt[opsPerSecond]-100) > 1.4 {
			t.Errorf("%v and %v reads a second, want 80 and 100; failures: %v", deferring[opsPerSecond], prompt[opsPerSecond], b.failures)
		}
		want := micros(work) * float64(runtime.NumCPU()) / 100
		if got := deferring[cpuPerOp]; math.Abs(got/want-1) > 0.02 {
			t.Errorf("%v µs of CPU time for a read, want %v", got, want)
		}
	})
}

func TestFailureOfOneStoreLeavesTheOtherRunning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broken, sound := &memoryStore{ignoresConditions: true}, &memoryStore{}
		b := runModesOn(t, "cas,batch", broken, sound)
		if len(b.failures) != 1 || broken.starts != 2 || sound.starts != 1 {
			t.Errorf("%d and %d starts, want 2 and 1; failures: %v", broken.starts, sound.starts, b.failures)
		}
		for i, r := range b.results {
			if r.complete() != (i > 0) {
				t.Errorf("%s, %s: rounds = %v; want only the first result to be missing", r.Mode, r.Store, r.Rounds)
			}
		}
	})
}
