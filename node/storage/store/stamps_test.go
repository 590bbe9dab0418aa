package store

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/internal/assert"
	"dynamo/node/model/record"
	"dynamo/node/model/ring"
	"dynamo/node/storage/changelog"
)

// changedKeys scans keyspace 1 in pages of seven keys.
func changedKeys(t *testing.T, l *changelog.Log, since record.Stamp) map[string]bool {
	keys := map[string]bool{}
	for at, err := (changelog.Bookmark{}), error(nil); ; {
		at, err = l.Scan(1, since, at, func(c changelog.Change) bool {
			keys[string(c.Key)] = true
			return len(keys)%7 != 0
		})
		assert.OK(t, err)
		if at.Key == nil {
			return keys
		}
	}
}

func mustChangeLog(t *testing.T, s *Store) *changelog.Log {
	l, err := s.ChangeLog()
	assert.OK(t, err)
	return l
}

func TestScanFindsChangesAcrossRestarts(t *testing.T) {
	o, rng := testOptions(vfs.NewMem(), 1), rand.New(rand.NewPCG(1, 2))
	s := mustOpen(t, o)
	defer func() { mustClose(t, s) }()
	want := map[record.Stamp]map[string]bool{{}: {}}
	for round := range 12 {
		if round%3 == 2 {
			mustClose(t, s)
			s = mustOpen(t, o)
		}
		for range 40 {
			i := rng.IntN(300)
			mustUpdate(t, s, own(ring.Partition(i%2), 1, numberedKey(i)), Buffered, write(fmt.Sprint(round)))
			mustUpdate(t, s, own(0, 2, "other keyspace"), Buffered, write(fmt.Sprint(round)))
			for _, keys := range want {
				keys[numberedKey(i)] = true
			}
		}
		l := mustChangeLog(t, s)
		want[l.Head(1)] = map[string]bool{}
		for since, keys := range want {
			if got := changedKeys(t, l, since); !maps.Equal(got, keys) {
				t.Fatalf("round %d: %d keys changed since %v, want %d", round, len(got), since, len(keys))
			}
		}
	}
}

func TestRebuiltEntryIsStamped(t *testing.T) {
	s := mustOpen(t, testOptions(vfs.NewMem(), 1))
	defer mustClose(t, s)
	l, ref := mustChangeLog(t, s), own(0, 1, "k")
	mustUpdate(t, s, ref, Sync, write("v"))
	since := l.Head(1)
	putRaw(t, s, record.IndexKey(ref.Tree(), ref.Key), []byte("damaged"))
	if _, err := s.CheckTree(t.Context(), ref.Tree(), func(int) {}); err != nil {
		t.Fatal(err)
	}
	if !changedKeys(t, l, since)["k"] {
		t.Error("the key is not reported")
	}
}

func TestStampedEntryBytes(t *testing.T) {
	const entry = "\x01\x000123456789abcdef\x07"
	const stamped = "\x03\xac\x02\x05" + entry
	e, err := record.DecodeEntry([]byte(stamped))
	if err != nil || e.Stamp != (record.Stamp{Epoch: 300, Counter: 5}) || string(record.StampEntry([]byte(entry), e.Stamp)) != stamped {
		t.Errorf("got %+v, %v", e, err)
	}
	for i := range len(stamped) {
		if _, err := record.DecodeEntry([]byte(stamped[:i])); err == nil {
			t.Errorf("the first %d bytes were accepted", i)
		}
	}
}
