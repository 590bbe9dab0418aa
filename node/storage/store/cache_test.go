package store

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/internal/assert"
	"dynamo/node/model/causal"
	"dynamo/node/model/record"
)

// verifyCache compares the cache with the database. There must be no concurrent writes.
func verifyCache(s *Store) error {
	for i := range s.cache.shards {
		h := &s.cache.shards[i]
		size := 0
		for _, at := range h.index {
			c := &h.slots[at]
			key, cached := []byte(c.key), c.raw
			if c.packed() {
				key, cached = h.unpack(c)
			}
			ref, _ := record.DecodeRef(key)
			raw, err := s.lookup(ref, key)
			if err != nil || !bytes.Equal(raw, cached) {
				return fmt.Errorf("%x has %d bytes in the cache and %d in the database (%v)", key, len(cached), len(raw), err)
			}
			if object, err := record.ObjectBytes(key, raw); err != nil || causal.HashOf(object) != c.hash {
				return fmt.Errorf("cache entry %x has the wrong hash (%v)", key, err)
			}
			if h.find(key, c.sum) != c {
				return fmt.Errorf("cache entry %x is in the wrong slot", key)
			}
			size += c.size()
		}
		if size != h.bytes || size > h.limit || len(h.slots) != len(h.index)+len(h.free) {
			return fmt.Errorf("shard counts %d bytes and holds %d; %d slots for %d entries and %d free ones", h.bytes, size, len(h.slots), len(h.index), len(h.free))
		}
	}
	return nil
}

// The cache stays within its memory limit and holds no record twice.
func TestCacheIsBounded(t *testing.T) {
	o := testOptions(vfs.NewMem(), 1)
	o.HotBytes = cacheShards * 8 << 10
	s := mustOpen(t, o)
	for i := range 3000 {
		mustUpdate(t, s, own(0, 1, numberedKey(i%1500)), Buffered, write(string(bytes.Repeat([]byte("v"), i%1200))))
		for j := range 3 {
			if _, err := s.Get(own(0, 1, numberedKey((i+j*77)%1500))); err != nil {
				t.Fatal(err)
			}
		}
	}
	assert.OK(t, verifyCache(s))
	kept := 0
	for i := range s.cache.shards {
		kept += len(s.cache.shards[i].index)
	}
	if kept < 150 || kept > 1000 {
		t.Errorf("got %d cached records, want 150 to 1000", kept)
	}
}

// A reader's result is cached only if no write is in progress and none started or finished since
// the cache miss.
func TestCacheReadWriteRace(t *testing.T) {
	key, old, now := []byte("k"), cacheEntry{raw: []byte("old")}, cacheEntry{raw: []byte("now")}
	for name, c := range map[string]struct {
		before, after func(h *recordCache) // run before and after the reader's lookup
		want          string
	}{
		"alone":                             {want: "old"},
		"a writer began before":             {before: func(h *recordCache) { h.begin(key) }},
		"a writer began after":              {after: func(h *recordCache) { h.begin(key) }},
		"a writer ended after":              {before: func(h *recordCache) { h.begin(key) }, after: func(h *recordCache) { h.set(key, now) }, want: "now"},
		"a writer removed it":               {after: func(h *recordCache) { h.begin(key); h.set(key, cacheEntry{}) }},
		"one of two writers ended long ago": {before: func(h *recordCache) { h.begin(key); h.begin(key); h.set(key, cacheEntry{}) }},
		"a writer ended before":             {before: func(h *recordCache) { h.begin(key); h.set(key, cacheEntry{}) }, want: "old"},
	} {
		t.Run(name, func(t *testing.T) {
			var h recordCache
			h.setLimit(1 << 20)
			if c.before != nil {
				c.before(&h)
			}
			_, changes := h.get(key)
			if c.after != nil {
				c.after(&h)
			}
			h.add(key, old, changes)
			if got, _ := h.get(key); string(got.raw) != c.want {
				t.Errorf("got cached value %q, want %q", got.raw, c.want)
			}
		})
	}
}

// Corrupt records are not cached, and discarding or replacing one invalidates its cache entry.
func TestCacheWithCorruptRecords(t *testing.T) {
	s := mustOpen(t, testOptions(vfs.NewMem(), 1))
	ref := own(0, 1, "k")
	for _, bad := range [][]byte{{1, 2}, bytes.Repeat([]byte{7}, 99)} {
		mustUpdate(t, s, ref, Sync, write("v"))
		wantValue(t, s, ref, "v")
		assert.OK(t, database(t, s).Set(mustKey(t, ref), bad, pebble.NoSync)) // bypasses the store and its cache
		if ok, err := s.DiscardCorrupt(ref); !ok || err != nil {
			t.Fatalf("discard: got %t, %v; want true, nil", ok, err)
		}
		wantValue(t, s, ref, "")
		assert.OK(t, verifyCache(s))
		mustUpdate(t, s, ref, Sync, write("again"))
		putRaw(t, s, mustKey(t, ref), bad)
		for range 2 {
			if _, err := s.Get(ref); !errors.Is(err, ErrCorrupt) {
				t.Fatalf("get: got %v, want ErrCorrupt", err)
			}
			if _, _, ok := s.GetCached(ref); ok {
				t.Fatal("a corrupt record is cached")
			}
		}
		theirs := withValue(Record{Own: testActor(9)}, "theirs").Object
		if ok, err := s.ReplaceCorrupt(t.Context(), ref, theirs); !ok || err != nil {
			t.Fatalf("replace: got %t, %v; want true, nil", ok, err)
		}
		wantValue(t, s, ref, "theirs")
		assert.OK(t, verifyCache(s))
	}
}

// CheckTree reads the disk even for cached records, and RestoreCorrupt rewrites a corrupt record
// from the cache.
func TestCorruptRecordIsRestoredFromCache(t *testing.T) {
	fs := vfs.NewMem()
	s := mustOpen(t, testOptions(fs, 1))
	ref, cold := own(0, 1, "k"), own(0, 1, "cold")
	was := mustUpdate(t, s, ref, Sync, write("v"))
	mustUpdate(t, s, cold, Sync, write("w"))
	if ok, err := s.RestoreCorrupt(t.Context(), ref); ok || err != nil {
		t.Fatalf("RestoreCorrupt of an intact record: got %t, %v; want false, nil", ok, err)
	}
	assert.OK(t, database(t, s).Set(mustKey(t, ref), []byte("rot"), pebble.NoSync))
	wantValue(t, s, ref, "v") // served from the cache
	check := func() int {
		c, err := s.CheckTree(t.Context(), ref.Tree(), func(int) {})
		assert.OK(t, err)
		return len(c.Corrupt)
	}
	if n := check(); n != 1 {
		t.Fatalf("%d corrupt records were found, want 1", n)
	}
	if ok, err := s.RestoreCorrupt(t.Context(), ref); !ok || err != nil {
		t.Fatalf("restore: got %t, %v; want true, nil", ok, err)
	}
	if n := check(); n != 0 {
		t.Fatalf("%d corrupt records are left, want 0", n)
	}
	assert.OK(t, verifyCache(s))
	putRaw(t, s, mustKey(t, cold), []byte("rot"))
	if ok, err := s.RestoreCorrupt(t.Context(), cold); ok || err != nil {
		t.Fatalf("RestoreCorrupt of an uncached record: got %t, %v; want false, nil", ok, err)
	}
	mustClose(t, s)
	if _, _, ok := s.GetCached(ref); ok {
		t.Error("GetCached succeeded after Close")
	}
	s = mustOpen(t, testOptions(fs, 2))
	if r, err := s.Get(ref); err != nil || r.Own != was.Own || r.Object.Hash() != was.Object.Hash() {
		t.Errorf("after a restart: got %v, %v; want the original record", r, err)
	}
}

// A full cache takes in a new working set. Its entries must not evict each other.
func TestFullCacheKeepsNewEntries(t *testing.T) {
	const keys, hot = 6000, 500
	o := testOptions(vfs.NewMem(), 1)
	o.HotBytes = 1 << 20
	s := mustOpen(t, o)
	for i := range keys {
		mustUpdate(t, s, own(0, 1, numberedKey(i)), Buffered, write(strings.Repeat("v", 200)))
	}
	cached := 0
	for i := keys - hot; i < keys; i++ {
		if _, _, ok := s.GetCached(own(0, 1, numberedKey(i))); ok {
			cached++
		}
	}
	if cached < hot {
		t.Errorf("%d of the %d newest records are cached, want all", cached, hot)
	}
}

func (h *recordCache) write(key []byte, c cacheEntry) {
	h.begin(key)
	h.set(key, c)
}

// collidingKeys returns two keys with the same checksum.
func collidingKeys() (a, b []byte) {
	var h recordCache
	seen, r := make(map[uint32]uint64), rand.New(rand.NewPCG(1, 2))
	for {
		n := r.Uint64()
		_, sum := h.shard(fmt.Append(nil, n))
		if other, ok := seen[sum]; ok {
			return fmt.Append(nil, other), fmt.Append(nil, n)
		}
		seen[sum] = n
	}
}

// Whatever is written, removed, evicted or resized, a hit is the latest write of that very key.
func TestCacheMatchesMap(t *testing.T) {
	var h recordCache
	a, b := collidingKeys()
	shard, _ := h.shard(a)
	keys := [][]byte{a, b}
	for i := 0; len(keys) < 40; i++ {
		if s, _ := h.shard(fmt.Append(nil, i)); s == shard {
			keys = append(keys, fmt.Append(nil, i))
		}
	}
	h.setLimit(cacheShards * 8000)
	want, r, hits := make(map[string][]byte), rand.New(rand.NewPCG(3, 4)), 0
	for step := range 50_000 {
		switch key, n := keys[r.IntN(len(keys))], r.IntN(100); {
		case n == 0:
			h.setLimit(cacheShards * r.Int64N(16_000))
		case n < 10:
			delete(want, string(key))
			h.write(key, cacheEntry{})
		case n < 50:
			want[string(key)] = fmt.Append(make([]byte, 0, r.IntN(800)), step)
			h.write(key, cacheEntry{raw: want[string(key)]})
		default:
			got, _ := h.get(key)
			if got.raw == nil {
				break
			}
			hits++
			if !bytes.Equal(got.raw, want[string(key)]) {
				t.Fatalf("step %d: %s is %q, want %q", step, key, got.raw, want[string(key)])
			}
		}
		size := 0
		for _, at := range shard.index {
			size += shard.slots[at].size()
		}
		if size != shard.bytes || size > shard.limit || len(shard.slots) > 2*len(shard.index) {
			t.Fatalf("step %d: %d entries in %d slots take %d bytes, and count as %d of %d", step, len(shard.index), len(shard.slots), size, shard.bytes, shard.limit)
		}
	}
	if hits < 5000 {
		t.Errorf("got %d hits, want at least 5000", hits)
	}
}

// Keys that are read again and again survive a scan of many others.
func TestCacheKeepsUsedEntries(t *testing.T) {
	var h recordCache
	h.setLimit(1 << 20)
	c := cacheEntry{raw: make([]byte, 200)}
	for i := range 20_000 {
		hot := fmt.Append(nil, "hot", i%100)
		if i < 100 {
			h.write(hot, c)
		}
		if got, _ := h.get(hot); got.raw == nil {
			t.Fatalf("%s was evicted after %d other keys", hot, i)
		}
		h.write(fmt.Append(nil, "cold", i), c)
	}
}

// The size that the cache reports is the memory that it takes from the heap.
func TestCacheSizeMatchesHeap(t *testing.T) {
	for _, valueBytes := range []int{10, 1024} {
		var h recordCache
		var e record.Encoder
		h.setLimit(12 << 20)
		o, _ := causal.Object{}.Put(nil, testActor(1), causal.Value{Bytes: make([]byte, valueBytes)})
		fill := func() {
			for i := range 60_000 {
				key := mustKey(t, own(0, 1, numberedKey(i)))
				raw, _ := e.Encode(key, Record{Object: o, Own: testActor(1)})
				h.write(key, newCacheEntry(raw, causal.Hash{1}, partsOf(o)))
			}
		}
		if counted, used := measureCache(&h, fill); used < counted*9/10 || used > counted*11/10 {
			t.Errorf("values of %d bytes: the cache counts %d bytes, and takes %d", valueBytes, counted, used)
		}
	}
}

// measureCache returns the size that a filled cache reports, and the heap memory that clearing it frees. The
// latter is the second lowest of six measurements, because memory of earlier tests may be freed during several.
func measureCache(h *recordCache, fill func()) (counted, used int64) {
	var freed []int64
	for range 6 {
		fill()
		counted, _ = h.size()
		before := heapBytes()
		h.clear()
		freed = append(freed, before-heapBytes())
	}
	runtime.KeepAlive(h)
	slices.Sort(freed)
	return counted, freed[1]
}

func heapBytes() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // the first one leaves the contents of pools
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}
