package store

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/internal/assert"
	"dynamo/node/model/causal"
	"dynamo/node/model/record"
	"dynamo/node/storage/store/internal/recordcache"
)

// verifyCache compares the cache with the database. There must be no concurrent writes.
func verifyCache(s *Store) error {
	return s.cache.Verify(func(key []byte, cached recordcache.Entry) error {
		ref, _ := record.DecodeRef(key)
		raw, err := s.lookup(ref, key)
		if err != nil || !bytes.Equal(raw, cached.Raw) {
			return fmt.Errorf("%x has %d bytes in the cache and %d in the database (%v)", key, len(cached.Raw), len(raw), err)
		}
		if object, err := record.ObjectBytes(key, raw); err != nil || causal.HashOf(object) != cached.Hash {
			return fmt.Errorf("cache entry %x has the wrong hash (%v)", key, err)
		}
		return nil
	})
}

// The cache stays within its memory limit and holds no record twice.
func TestCacheIsBounded(t *testing.T) {
	o := testOptions(vfs.NewMem(), 1)
	o.HotBytes = recordcache.Shards * 8 << 10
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
	assert.OK(t, s.cache.Verify(func([]byte, recordcache.Entry) error {
		kept++
		return nil
	}))
	if kept < 150 || kept > 1000 {
		t.Errorf("got %d cached records, want 150 to 1000", kept)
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
