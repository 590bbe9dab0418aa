package recordcache

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"

	"dynamo/internal/assert"
	"dynamo/node/model/causal"
	"dynamo/node/model/record"
)

// A reader's result is cached only if no write is in progress and none started or finished since
// the cache miss.
func TestCacheReadWriteRace(t *testing.T) {
	key, old, now := []byte("k"), Entry{Raw: []byte("old")}, Entry{Raw: []byte("now")}
	for name, c := range map[string]struct {
		before, after func(h *Cache) // run before and after the reader's lookup
		want          string
	}{
		"alone":                             {want: "old"},
		"a writer began before":             {before: func(h *Cache) { h.Begin(key) }},
		"a writer began after":              {after: func(h *Cache) { h.Begin(key) }},
		"a writer ended after":              {before: func(h *Cache) { h.Begin(key) }, after: func(h *Cache) { h.Set(key, now) }, want: "now"},
		"a writer removed it":               {after: func(h *Cache) { h.Begin(key); h.Set(key, Entry{}) }},
		"one of two writers ended long ago": {before: func(h *Cache) { h.Begin(key); h.Begin(key); h.Set(key, Entry{}) }},
		"a writer ended before":             {before: func(h *Cache) { h.Begin(key); h.Set(key, Entry{}) }, want: "old"},
	} {
		t.Run(name, func(t *testing.T) {
			var h Cache
			h.SetLimit(1 << 20)
			if c.before != nil {
				c.before(&h)
			}
			_, changes := h.Get(key)
			if c.after != nil {
				c.after(&h)
			}
			h.Add(key, old, changes)
			if got, _ := h.Get(key); string(got.Raw) != c.want {
				t.Errorf("got cached value %q, want %q", got.Raw, c.want)
			}
		})
	}
}

func (rc *Cache) write(key []byte, c Entry) {
	rc.Begin(key)
	rc.Set(key, c)
}

// collidingKeys returns two keys with the same checksum.
func collidingKeys() (a, b []byte) {
	var h Cache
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
	var h Cache
	a, b := collidingKeys()
	shard, _ := h.shard(a)
	keys := [][]byte{a, b}
	for i := 0; len(keys) < 40; i++ {
		if s, _ := h.shard(fmt.Append(nil, i)); s == shard {
			keys = append(keys, fmt.Append(nil, i))
		}
	}
	h.SetLimit(Shards * 8000)
	want, r, hits := make(map[string][]byte), rand.New(rand.NewPCG(3, 4)), 0
	for step := range 50_000 {
		switch key, n := keys[r.IntN(len(keys))], r.IntN(100); {
		case n == 0:
			h.SetLimit(Shards * r.Int64N(16_000))
		case n < 10:
			delete(want, string(key))
			h.write(key, Entry{})
		case n < 50:
			want[string(key)] = fmt.Append(make([]byte, 0, r.IntN(800)), step)
			h.write(key, Entry{Raw: want[string(key)]})
		default:
			got, _ := h.Get(key)
			if got.Raw == nil {
				break
			}
			hits++
			if !bytes.Equal(got.Raw, want[string(key)]) {
				t.Fatalf("step %d: %s is %q, want %q", step, key, got.Raw, want[string(key)])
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
	var h Cache
	h.SetLimit(1 << 20)
	c := Entry{Raw: make([]byte, 200)}
	for i := range 20_000 {
		hot := fmt.Append(nil, "hot", i%100)
		if i < 100 {
			h.write(hot, c)
		}
		if got, _ := h.Get(hot); got.Raw == nil {
			t.Fatalf("%s was evicted after %d other keys", hot, i)
		}
		h.write(fmt.Append(nil, "cold", i), c)
	}
}

// The size that the cache reports is the memory that it takes from the heap.
func TestCacheSizeMatchesHeap(t *testing.T) {
	for _, valueBytes := range []int{10, 1024} {
		var h Cache
		var e record.Encoder
		h.SetLimit(12 << 20)
		o, _ := causal.Object{}.Put(nil, testActor(1), causal.Value{Bytes: make([]byte, valueBytes)})
		fill := func() {
			for i := range 60_000 {
				key := numberedKey(t, i)
				raw, _ := e.Encode(key, record.Record{Object: o, Own: testActor(1)})
				h.write(key, NewEntry(raw, causal.Hash{1}, PartsOf(o)))
			}
		}
		if counted, used := measureCache(&h, fill); used < counted*9/10 || used > counted*11/10 {
			t.Errorf("values of %d bytes: the cache counts %d bytes, and takes %d", valueBytes, counted, used)
		}
	}
}

// The cache counts the memory of records with a past, whether or not that can stay encoded. It reserves
// room for the longest past.
func TestCacheCountsThePast(t *testing.T) {
	for _, c := range []struct {
		valueBytes int
		collapsed  bool
	}{{20, false}, {1100, false}, {9000, false}, {1100, true}} {
		var full causal.Object
		for n := range 40 {
			full = withSuccessor(full, n, c.valueBytes)
			if c.collapsed && n == 35 {
				full, _ = full.Collapse(full.Versions[0].Value, causal.Provenance{Epoch: 1})
			}
		}
		var h Cache
		var e record.Encoder
		h.SetLimit(1 << 30)
		fill := func() {
			for i := range 300 {
				key := numberedKey(t, i)
				var entry Entry
				entry.Raw, _ = e.Encode(key, record.Record{Object: full})
				if _, err := entry.Decode(key); err != nil {
					t.Fatal(err)
				}
				h.write(key, entry)
			}
		}
		if counted, used := measureCache(&h, fill); used < counted*4/10 || used > counted*11/10 {
			t.Errorf("%+v: the cache counts %d bytes, and takes %d", c, counted, used)
		}
	}
}

// measureCache returns the size that a filled cache reports, and the heap memory that clearing it frees. The
// latter is the second lowest of six measurements, because memory of earlier tests may be freed during several.
func measureCache(h *Cache, fill func()) (counted, used int64) {
	var freed []int64
	for range 6 {
		fill()
		counted, _ = h.Size()
		before := heapBytes()
		h.Clear()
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

// withSuccessor supersedes the value of o by one of the given size that differs in a byte.
func withSuccessor(o causal.Object, n, valueBytes int) causal.Object {
	v := causal.Value{Bytes: make([]byte, valueBytes), ContentType: "application/json"}
	v.Bytes[valueBytes/2] = byte(n)
	o, _ = o.PutWithHistory(o.Basis(), testActor(byte(1+n%3)), v)
	return o
}

func testActor(n byte) causal.Actor {
	return causal.Actor{Node: causal.NodeID{n}, Incarnation: 1, Seq: uint64(n)}
}

func numberedKey(t *testing.T, n int) []byte {
	t.Helper()
	key, err := record.Ref{Keyspace: 1, Key: fmt.Appendf(nil, "k%05d", n)}.Encode()
	assert.OK(t, err)
	return key
}
