package changelog

import (
	"errors"
	"reflect"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/model/causal"
	"dynamo/node/model/record"
)

// savedEpochs is the part of a disk that Remember writes.
type savedEpochs struct {
	sync.Mutex
	bytes  []byte
	writes int
	delay  time.Duration
	err    error
}

func (d *savedEpochs) save(b []byte) error {
	time.Sleep(d.delay)
	d.Lock()
	defer d.Unlock()
	if d.err == nil {
		d.bytes = b
	}
	d.writes++
	return d.err
}

func (d *savedEpochs) snapshot() *savedEpochs {
	d.Lock()
	defer d.Unlock()
	return &savedEpochs{bytes: d.bytes}
}

// start begins a run of a disk whose first epoch is 10.
func (d *savedEpochs) start(t *testing.T, previous, epoch uint64) *Log {
	l := New(nil, 10, epoch, 1<<20)
	t.Cleanup(l.Close)
	assert.OK(t, l.Remember(d.bytes, previous, time.Now, d.save))
	return l
}

// publishChange makes a change, and returns its stamp as a reader gets it.
func publishChange(t *testing.T, l *Log) record.Stamp {
	stamp := l.Begin(record.TreeID{}, 0, nil, causal.Hash{})
	l.End(stamp)
	l.Publish(t.Context(), stamp)
	return stamp
}

func TestHasLost(t *testing.T) {
	// Epoch 20 has shown 5 changes, and release 0.15 has run those before it.
	const stored = "\x01\x0f\x14\x05"
	for _, tc := range []struct {
		name, stored   string
		previous       uint64
		epoch, counter uint64
		want           bool
	}{
		{"the beginning", stored, 20, 0, 0, false},
		{"the end of a run", stored, 20, 20, 5, false},
		{"beyond the end of a run", stored, 20, 20, 6, true},
		{"a run after the snapshot", stored, 20, 25, 0, true},
		{"this run", stored, 20, 30, 0, false},
		{"beyond this run", stored, 20, 30, 1, true},
		{"a later run, under a wrong clock", stored, 20, 31, 0, true},
		{"a run of 0.15", stored, 20, 15, 99, false},
		{"a first watch after the snapshot", stored, 20, 9, 1, true},
		{"a directory of 0.15", "", 20, 20, 99, false},
		{"a run after a snapshot of 0.15", "", 20, 25, 0, true},
		{"a run during a downgrade", stored, 25, 25, 99, false},
		{"damaged epochs", stored[:3], 20, 20, 99, false},
	} {
		l := (&savedEpochs{bytes: []byte(tc.stored)}).start(t, tc.previous, 30)
		if got := l.HasLost(record.Stamp{Epoch: tc.epoch, Counter: tc.counter}); got != tc.want {
			t.Errorf("%s: got %v, want %v", tc.name, got, tc.want)
		}
	}
}

func TestForgottenEpochsStayValid(t *testing.T) {
	var disk savedEpochs
	first := publishChange(t, disk.start(t, 0, 10))
	for epoch := uint64(11); epoch < 10+3*maxEpochs; epoch++ {
		if disk.start(t, epoch-1, epoch).HasLost(first) || len(disk.bytes) > 4*maxEpochs {
			t.Fatalf("epoch %d has lost the first one, or stores %d bytes", epoch, len(disk.bytes))
		}
	}
}

func TestBoundFollowsChanges(t *testing.T) {
	for _, interval := range []time.Duration{time.Second, 50 * time.Millisecond, time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			const duration = 5 * time.Second
			disk := &savedEpochs{delay: 2 * time.Millisecond}
			l := disk.start(t, 0, 10)
			afterCrash := func() *Log { return disk.snapshot().start(t, 10, 11) }
			for end := time.Now().Add(duration); time.Now().Before(end); time.Sleep(interval) {
				stamp := publishChange(t, l)
				muchLater := record.Stamp{Epoch: 10, Counter: stamp.Counter + 1 + uint64(5*boundInterval/interval)}
				if next := afterCrash(); next.HasLost(stamp) || !next.HasLost(muchLater) {
					t.Fatalf("with a change every %v, the disk has %q at %v", interval, disk.snapshot().bytes, stamp)
				}
			}
			time.Sleep(time.Second)
			snapshot := afterCrash()
			if !snapshot.HasLost(publishChange(t, l)) {
				t.Errorf("with a change every %v, the bound stays ahead of an idle disk", interval)
			}
			if limit := 2 * int(duration/boundInterval); disk.writes > limit {
				t.Errorf("with a change every %v, the bound was written %d times", interval, disk.writes)
			}
		})
	}
}

func TestFailingDiskHoldsUpNoReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var disk savedEpochs
		l, began := disk.start(t, 0, 10), time.Now()
		disk.err = errors.New("the disk is full")
		publishChange(t, l)
		disk.err, disk.delay = nil, time.Minute
		stamp := publishChange(t, l)
		if waited := time.Since(began); waited != maxBoundWait {
			t.Errorf("the readers have waited for %v", waited)
		}
		time.Sleep(time.Hour)
		if disk.snapshot().start(t, 10, 11).HasLost(stamp) {
			t.Error("the bound was not written")
		}
	})
}

func FuzzDecodeEpochs(f *testing.F) {
	f.Add(epochs{}.begin(3, 4).endingAt(5).begin(4, 6).encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		if e, err := decodeEpochs(b); err == nil && !reflect.DeepEqual(e.encode(), b) {
			t.Errorf("%q became %q", b, e.encode())
		}
	})
}
