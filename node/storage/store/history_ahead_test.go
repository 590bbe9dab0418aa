package store

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"pgregory.net/rapid"

	"dynamo/internal/assert"
	"dynamo/node/model/causal"
)

// busyKey is a replica whose writes log their evicted versions, as package replica has them do.
type busyKey struct {
	t   *testing.T
	s   *Store
	ref Ref
	// object and evicted are those of the latest write.
	object  causal.Object
	evicted causal.Dots
	writes  int
}

func newBusyKey(t *testing.T, historyBytes int64) *busyKey {
	o := testOptions(vfs.NewMem(), 1)
	o.HistoryBytes = historyBytes
	return &busyKey{t: t, s: mustOpen(t, o), ref: own(0, 1, "k")}
}

// update stores the result of change, and reports whether the log has grown.
func (k *busyKey) update(change func(causal.Object) causal.Object) (logged bool) {
	before := k.s.history.queue(k.ref.Keyspace).end
	k.object = mustUpdate(k.t, k.s, k.ref, Buffered, func(r Record) (Record, error) {
		after := change(r.Object)
		k.evicted = nil
		for _, v := range r.Object.NotIn(after) {
			k.evicted = k.evicted.Union(v.Label)
		}
		return Record{Object: after, Own: testActor(1), Evicted: r.Object.WithoutOldest(r.LoggedAhead).NotIn(after)}, nil
	}).Object
	return k.s.history.queue(k.ref.Keyspace).end != before
}

// write supersedes the value count times, and returns how many of these writes have logged.
func (k *busyKey) write(count int) (logging int) {
	for range count {
		k.writes++
		if k.update(func(o causal.Object) causal.Object { return withSuccessor(o, k.writes, 100) }) {
			logging++
		}
	}
	return logging
}

// inLog returns those of the dots that have an entry.
func (k *busyKey) inLog(dots causal.Dots) (found causal.Dots) {
	assert.OK(k.t, k.s.History(k.ref.Keyspace, dots, func(d causal.Dot, _ []byte) bool {
		found = found.Union(causal.DotsOf(d))
		return true
	}))
	return found
}

func TestBusyKeyLogsInGroups(t *testing.T) {
	const groups = 5
	k := newBusyKey(t, 1<<30)
	k.write(120)
	if got := k.write(groups * (1 + maxAheadVersions)); got != groups {
		t.Errorf("%d writes have logged, want %d", got, groups)
	}
	var want causal.Object
	for n := range k.writes {
		want = withSuccessor(want, n+1, 100)
	}
	if !k.object.Equal(want) {
		t.Errorf("got the object %+v, want %+v", k.object, want)
	}
	checkHistoryBytes(t, k.s) // no version was logged twice
}

func TestHalfFullLogGetsNothingAhead(t *testing.T) {
	const historyBytes, writes = 64 << 10, 20
	k := newBusyKey(t, historyBytes)
	for k.s.HistoryStats().Bytes < historyBytes/2 {
		k.write(1)
	}
	k.write(maxAheadVersions)
	if got := k.write(writes); got != writes {
		t.Errorf("%d of %d writes have logged, want all", got, writes)
	}
}

func TestKeyThatLeavesTheCacheLogsFewDuplicates(t *testing.T) {
	for _, cachedWrites := range []int{1, 2, 6, 20} {
		k := newBusyKey(t, 1<<30)
		for k.writes < 200 {
			k.write(cachedWrites)
			k.s.cache.Clear()
		}
		distinct := k.inLog(k.object.Basis().All()).Count()
		if entries := k.s.history.queue(k.ref.Keyspace).end.Entries; entries > distinct+distinct/aheadShare {
			t.Errorf("with %d writes in the cache, %d versions were logged %d times", cachedWrites, distinct, entries)
		}
	}
}

func TestEvictedVersionIsAlwaysInTheLog(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		k := newBusyKey(t, 1<<30)
		defer mustClose(t, k.s)
		check := func() {
			if missing := k.evicted.Minus(k.inLog(k.evicted)); !missing.Empty() {
				r.Fatalf("after %d writes, the log lacks %v", k.writes, []causal.Range(missing))
			}
		}
		k.write(50)
		earlier := k.object
		for step := range 8 {
			switch rapid.SampledFrom([]string{"uncache", "lose log", "erase entries", "concurrent write", "none"}).Draw(r, "event") {
			case "uncache":
				k.s.cache.Clear()
			case "lose log":
				assert.OK(t, k.s.history.drop(k.ref.Keyspace))
			case "erase entries": // as the expiry of a hint for the same key does
				assert.OK(t, k.s.dropLog(k.ref.Keyspace, k.object.Basis().All()))
			case "concurrent write":
				late, _ := earlier.PutWithHistory(earlier.Basis(), testActor(byte(10+step)), causal.Value{Bytes: []byte("late")})
				k.update(late.Join)
				check()
				earlier = k.object
			}
			for range rapid.IntRange(1, 20).Draw(r, "writes") {
				k.write(1)
				check()
			}
		}
	})
}
