package replay

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"slices"
	"testing"

	"dynamo/internal/assert"
	"dynamo/node/merging/replay/internal/fork"
	"dynamo/node/model/causal"
)

// longLog has more bytes of values than a Timeline may hold. Version n is written at time n, and its
// value starts with n.
type longLog struct {
	fork.EmptyLog
	outlines []causal.Version
	// The versions up to brokenUpTo have only their outlines. built counts the values that were returned.
	brokenUpTo uint64
	built      int
	// largestRead is the most values that one call has returned.
	largestRead int
}

const longLogValueBytes = 256 << 10

func newLongLog() (*longLog, causal.Object) {
	l, actor := &longLog{}, causal.Actor{Node: causal.NodeID{1}, Incarnation: 1}
	var o causal.Object
	for n := range uint64(maxTimelineBytes/longLogValueBytes + 100) {
		o, _ = o.WithoutPast().PutWithHistory(o.Basis(), actor, causal.Value{TimeMs: n + 1})
		l.outlines = append(l.outlines, o.Versions[0])
	}
	return l, causal.Object{Context: o.Context, Versions: l.Versions(o.Live())}
}

func (l *longLog) Outlines(dots causal.Dots) (whole, outlines []causal.Version) {
	for d := range dots.All() {
		outlines = append(outlines, l.outlines[d.Counter-1])
	}
	return nil, outlines
}

func (l *longLog) Versions(dots causal.Dots) (out []causal.Version) {
	for d := range dots.All() {
		if d.Counter <= l.brokenUpTo {
			continue
		}
		v := l.outlines[d.Counter-1]
		v.Bytes = make([]byte, longLogValueBytes)
		binary.BigEndian.PutUint64(v.Bytes, d.Counter)
		out = append(out, v)
		l.built++
	}
	l.largestRead = max(l.largestRead, len(out))
	return out
}

func numberAt(r *Replayer, ms uint64) (uint64, error) {
	t, err := r.Rewind(ms)
	if err != nil {
		return 0, err
	}
	past, err := t.Past(0)
	if err != nil {
		return 0, err
	}
	v, _, err := past.Merge()
	if err != nil {
		return 0, err
	}
	return binary.BigEndian.Uint64(v.Bytes), nil
}

func TestTimelineReachesAsFarAsTheLog(t *testing.T) {
	log, o := newLongLog()
	replayer := func() *Replayer { return New(o, log, Resolver{Merge: sumCounters}) }
	log.built = 0
	if n, err := numberAt(replayer(), 5); err != nil || n != 5 || log.built != 1 {
		t.Errorf("got version %d and error %v after reading %d values, want version 5 after one", n, err, log.built)
	}
	log.built = 0
	redone, err := replayer().Redo(redoOptions(5, Activation{TimeMs: 5}))
	if err != nil || !bytes.Equal(redone.Value.Bytes, o.Versions[0].Bytes) || log.built > len(log.outlines) {
		t.Errorf("the redo reads %d values of %d, and gives error %v or another value", log.built, len(log.outlines), err)
	}
}

func TestRedoWithSmallCache(t *testing.T) {
	const versions = 40
	log, o := newLongLog()
	sinceMs := uint64(len(log.outlines) - versions)
	for cacheBytes, wantRead := range map[int64]int{1: 1, 8 * longLogValueBytes: 4} {
		log.largestRead = 0
		options := redoOptions(sinceMs, Activation{TimeMs: sinceMs})
		options.CacheBytes = cacheBytes
		redone, err := New(o, log, Resolver{Merge: sumCounters}).Redo(options)
		assert.OK(t, err)
		if !bytes.Equal(redone.Value.Bytes, o.Versions[0].Bytes) {
			t.Errorf("a cache of %d bytes changes the result", cacheBytes)
		}
		if log.largestRead != wantRead {
			t.Errorf("a cache of %d bytes reads %d values at once, want %d", cacheBytes, log.largestRead, wantRead)
		}
	}
}

func TestOutlineIsNeverTakenForAValue(t *testing.T) {
	log, o := newLongLog()
	last := uint64(len(log.outlines))
	log.brokenUpTo = last - 10
	replayer := func() *Replayer { return New(o, log, Resolver{Merge: sumCounters}) }

	if n, err := numberAt(replayer(), last-9); err != nil || n != last-9 {
		t.Errorf("after the break: got version %d and error %v", n, err)
	}
	if n, err := numberAt(replayer(), last-10); !errors.Is(err, ErrHistory) {
		t.Errorf("before the break: got version %d and error %v", n, err)
	}
	if _, err := replayer().Redo(redoOptions(last-20, Activation{TimeMs: last - 20})); !errors.Is(err, ErrHistory) {
		t.Errorf("redo across the break: got error %v", err)
	}
	listing := replayer().List(0, 0, 20)
	if len(listing.Entries) != 10 || listing.Complete || listing.Entries[8].Base == nil || listing.Entries[9].Base != nil {
		t.Errorf("the listing has %d entries, complete: %v", len(listing.Entries), listing.Complete)
	}
}

// The corrected versions of large values are kept as deltas.
func TestRedoOfLargeValues(t *testing.T) {
	const counters = 100
	tail := make([]byte, 2000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(tail) // never fails
	for seed := range uint64(3) {
		c := newIncident(t, seed)
		c.put(0, c.read(0), slices.Concat(make([]byte, counters), tail)...)
		c.heal()
		c.sinceMs = c.clock
		c.activate(c.wrong)
		c.traffic(60)
		c.activate(c.right)
		c.drain()
		out, needed, err := c.correct(0)
		assert.OK(t, err)
		if n := c.wrongCounters(out.Value.Bytes); !needed || n > 0 || !bytes.Equal(out.Value.Bytes[counters:], tail) {
			t.Errorf("seed %d: correction needed: %v, wrong counters: %d", seed, needed, n)
		}
	}
}
