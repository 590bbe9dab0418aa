package measure

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// memoryStore is a store and its only connection. Each request takes 10 ms.
type memoryStore struct {
	busyUntil         time.Time // it uses a whole core until then
	ignoresConditions bool
	repeatsWrites     bool // it applies a write, but reports a conflict once
	starts, batches   int

	mu        sync.Mutex
	values    map[string][]byte
	revisions map[string]uint64
}

func (m *memoryStore) start(context.Context, string) error {
	m.starts++
	m.values, m.revisions = map[string][]byte{}, map[string]uint64{}
	return nil
}

func (m *memoryStore) dial(context.Context, int) (conn, error) { return m, nil }
func (m *memoryStore) stop()                                   {}
func (m *memoryStore) close()                                  {}

func (m *memoryStore) usage() (usage, error) {
	return usage{cpu: -max(0, time.Until(m.busyUntil))}, nil
}

func (m *memoryStore) put(_ context.Context, e entry) error {
	time.Sleep(10 * time.Millisecond)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.values[e.key] = e.value
	return nil
}

func (m *memoryStore) putAll(ctx context.Context, batch []entry) error {
	m.mu.Lock()
	m.batches++
	for _, e := range batch {
		m.values[e.key] = e.value
	}
	m.mu.Unlock()
	return m.put(ctx, batch[0])
}

func (m *memoryStore) get(ctx context.Context, key string) error {
	if value, _, _ := m.read(ctx, key); value == nil {
		return fmt.Errorf("%w: no key %s", errWrong, key)
	}
	return nil
}

func (m *memoryStore) read(_ context.Context, key string) ([]byte, version, error) {
	time.Sleep(10 * time.Millisecond)
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.values[key], version{revision: m.revisions[key]}, nil
}

func (m *memoryStore) replace(_ context.Context, e entry, old version) (version, error) {
	time.Sleep(10 * time.Millisecond)
	m.mu.Lock()
	defer m.mu.Unlock()
	if old.revision != m.revisions[e.key] && !m.ignoresConditions {
		return version{}, errConflict
	}
	m.values[e.key] = e.value
	m.revisions[e.key]++
	if m.repeatsWrites {
		m.repeatsWrites = false
		return version{}, errConflict
	}
	return version{revision: m.revisions[e.key]}, nil
}

// runModes runs one round of the named modes on m, whether they support it or not.
func runModes(t *testing.T, m *memoryStore, names string) *bench {
	return runModesOn(t, names, m)
}

// runModesOn is like runModes for several stores of one group.
func runModesOn(t *testing.T, names string, stores ...store) *bench {
	o, err := parse(strings.Fields("-rounds 1 -duration 2s -clients 16 -keys 1000 -large-keys 2000 -value-bytes 200 -modes "+names), io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	chosen := o.chosenModes()
	for i := range chosen {
		chosen[i].supports = anyStore
	}
	b := &bench{settings: o.settings, data: t.TempDir(), progress: io.Discard}
	var rows []contender
	for i, s := range stores {
		rows = append(rows, contender{name: fmt.Sprint("memory", i), group: synced, open: func() store { return s }})
	}
	b.measure(t.Context(), chosen, rows)
	return b
}

func TestModesShareAStoreAndItsKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &memoryStore{}
		b := runModes(t, m, "mixed,paced,ycsb-a,ycsb-c,read-one,cas,cart,cart-op,counter,large")
		if len(b.failures) > 0 || m.starts != 2 || m.batches != 1+2 {
			t.Errorf("%d starts and %d batches, want 2 and 3; failures: %v", m.starts, m.batches, b.failures)
		}
		if got := b.results[0].Medians[opsPerSecond]; got != 1600 {
			t.Errorf("mixed: %v operations a second, want 1600", got)
		}
	})
}

func TestBatchDurationLengthensTheBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		usual, longer := &memoryStore{}, &memoryStore{}
		runModes(t, usual, "batch")
		b := runModes(t, longer, "batch -batch-duration 5s")
		if got := longer.batches - usual.batches; got != 300 {
			t.Errorf("%d more batches in 3 s more, want 300", got)
		}
		if got, want := b.describe("batch"), "1 × 5 s (2 s for single PUTs)"; !strings.Contains(got, want) {
			t.Errorf("description = %q, want it to contain %q", got, want)
		}
	})
}

func TestWrongResultsFailTheRound(t *testing.T) {
	for _, name := range []string{"ycsb-f", "update", "cas", "cart", "cart-op", "counter"} {
		for fault, m := range map[string]*memoryStore{"none": {}, "lost": {ignoresConditions: true}, "doubled": {repeatsWrites: true}} {
			if name == "cas" && fault == "doubled" {
				continue // it does not repeat a write
			}
			if name == "update" && fault == "lost" {
				continue // its writes never conflict
			}
			t.Run(name+"/"+fault, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					b := runModes(t, m, name+",batch")
					failed := len(b.failures) == 1 && strings.Contains(b.failures[0].Error, errWrong.Error())
					if failed != (fault != "none") || b.results[0].complete() == failed {
						t.Errorf("failures = %v, rounds = %v", b.failures, b.results[0].Rounds)
					}
					if !b.results[1].complete() || m.starts != 1+len(b.failures) {
						t.Errorf("the next mode has rounds %v after %d starts; want a result, and a restart after a failure", b.results[1].Rounds, m.starts)
					}
				})
			})
		}
	}
}

func TestFailedIncrementMayHaveTakenEffect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLedger(counterDocument(), 1)
		for _, outcome := range []error{nil, nil, errConflict, context.DeadlineExceeded} {
			_ = l.record(0, 0, outcome)
		}
		for value, wrong := range map[string]bool{"": true, "1": true, "2": false, "3": false, "4": true, "two": true} {
			m := &memoryStore{values: map[string][]byte{l.key(0): []byte(value)}}
			if err := l.check(t.Context(), clientsOf(m)); errors.Is(err, errWrong) != wrong {
				t.Errorf("check of %q = %v", value, err)
			}
		}
	})
}

func TestSettleWaitsForIdleServers(t *testing.T) {
	for _, c := range []struct {
		busy, limit time.Duration
		want        float64
	}{{0, time.Minute, 0.5}, {3 * time.Second, time.Minute, 3.5}, {time.Hour, 10 * time.Second, 10}, {time.Hour, 0, 0}} {
		synctest.Test(t, func(t *testing.T) {
			s := session{settings: settings{Settle: c.limit}, store: &memoryStore{busyUntil: time.Now().Add(c.busy)}, progress: io.Discard}
			if waited, err := s.settle(t.Context()); err != nil || waited.Seconds() != c.want {
				t.Errorf("busy for %v, limit %v: waited %v, %v; want %v s", c.busy, c.limit, waited, err, c.want)
			}
		})
	}
}

func TestRecordsHaveTheSizeOfAValue(t *testing.T) {
	d, rnd := newDataset(1, 1024), rand.New(rand.NewPCG(1, 2))
	first := d.record(0, rnd)
	second, err := d.recordDocument("r").increment(first, 0, rnd)
	if err != nil || len(first) > 1024 || len(first) <= 1024-recordFields || len(second) != len(first) {
		t.Errorf("record of %d bytes, and %d after an update, %v; want almost 1024", len(first), len(second), err)
	}
}
