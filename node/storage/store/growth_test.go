package store

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/internal/assert"
	"dynamo/node/model/causal"
	"dynamo/node/model/record"
	"dynamo/node/model/wire"
)

// Every handshake asks this for every keyspace.
func TestHasCopiesDoesNotListAllTrees(t *testing.T) {
	s := mustOpen(t, testOptions(vfs.NewMem(), 1))
	for keyspace := range uint64(100) {
		mustUpdate(t, s, own(1, keyspace, "k"), Buffered, write("v"))
	}
	allocations := testing.AllocsPerRun(1000, func() {
		if !s.HasCopies(7) || s.HasCopies(100) {
			t.Fatal("only the keyspaces below 100 have copies")
		}
	})
	if allocations > 1 {
		t.Errorf("got %v allocations, want none", allocations)
	}
}

// afterUncleanShutdown returns a store with one tree, whose check is pending.
func afterUncleanShutdown(t *testing.T, keys int) *Store {
	fs := vfs.NewMem()
	s := mustOpen(t, testOptions(fs, 1))
	for i := range keys {
		mustUpdate(t, s, own(2, 9, numberedKey(i)), Buffered, write("v"))
	}
	s.KeepRecovering()
	mustClose(t, s)
	return mustOpen(t, testOptions(fs, 1))
}

func TestCheckAfterCrashLooksNoKeysUp(t *testing.T) {
	const keys = 2000
	s := afterUncleanShutdown(t, keys)
	blocksOfCheck := func() int64 {
		before := s.Stats()
		if c := checkAll(t, s); c.Copies != keys {
			t.Errorf("checked %d replicas, want %d", c.Copies, keys)
		}
		after := s.Stats()
		return after.CacheHits + after.CacheMisses - before.CacheHits - before.CacheMisses
	}
	if blocks := blocksOfCheck(); blocks > keys/10 {
		t.Errorf("the check after the crash visited %d blocks for %d keys", blocks, keys)
	}
	assert.OK(t, markVerified(s))
	if blocks := blocksOfCheck(); blocks < keys {
		t.Errorf("the scrub visited only %d blocks, so it has not checked the lists", blocks)
	}
}

func TestCheckAfterCrashFindsDamage(t *testing.T) {
	ref := own(2, 9, numberedKey(3))
	for _, key := range [][]byte{mustKey(t, ref), record.IndexKey(ref.Tree(), ref.Key)} {
		for _, value := range [][]byte{nil, []byte("garbage"), record.AppendEntry(nil, causal.Hash{1}, time.Unix(1, 0), 0, causal.Deadlines{})} {
			s := afterUncleanShutdown(t, 10)
			if value == nil {
				assert.OK(t, database(t, s).Delete(key, pebble.NoSync))
			} else {
				putRaw(t, s, key, value)
			}
			if c := checkAll(t, s); c.Entries+c.Stray+len(c.Corrupt) != 1 {
				t.Errorf("%q under %q: got %+v, want one finding", value, key, c)
			}
		}
	}
}

func TestChangedKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(vfs.NewMem(), 1)
		o.Now = time.Now
		s := mustOpen(t, o)
		for i := range 500 {
			mustUpdate(t, s, own(2, 9, numberedKey(i)), Buffered, write("v"))
		}
		mustClose(t, s)
		time.Sleep(time.Second)
		s = mustOpen(t, o)
		want := []string{numberedKey(3), numberedKey(700)}
		for _, key := range want {
			mustUpdate(t, s, own(2, 9, key), Buffered, write("w"))
		}
		var got []string
		assert.OK(t, s.ChangedKeys(TreeID{Partition: 2, Keyspace: 9}, func(key []byte) error {
			got = append(got, string(key))
			return nil
		}))
		slices.Sort(got)
		if !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
		mustClose(t, s)
	})
}

func TestMissedReceiptsInPages(t *testing.T) {
	s := mustOpen(t, testOptions(vfs.NewMem(), 1))
	for n := range byte(12) {
		storeReceipt(t, s, own(1, 1, string("abc"[n/4])), 1+n)
	}
	keys := []wire.KnownReceipts{{Key: []byte("c")}, {Key: []byte("a"), Dots: causal.DotsOf(testReceipt(1).Dot, testReceipt(2).Dot, testReceipt(4).Dot)}}
	for limit := 1; limit < 10; limit++ {
		var got []byte
		for after, more := []byte(nil), true; more; more = after != nil {
			page, next, err := s.MissedReceipts(TreeID{Partition: 1, Keyspace: 1}, keys, after, limit)
			assert.OK(t, err)
			for _, e := range page {
				got = append(got, e.Receipt.ID[0])
			}
			after = next
		}
		slices.Sort(got)
		if want := []byte{3, 9, 10, 11, 12}; !slices.Equal(got, want) {
			t.Errorf("pages of %d: got the receipts %v, want %v", limit, got, want)
		}
	}
}
