package store

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/internal/assert"
	"dynamo/node/model/causal"
	"dynamo/node/model/record"
	"dynamo/node/model/ring"
)

// verifyLists compares the key lists of all keyspaces with the records.
func verifyLists(s *Store) error {
	if !s.KeysListed() {
		return fmt.Errorf("keys are not listed")
	}
	if err := s.writeBack(s.Trees()...); err != nil {
		return err
	}
	type list struct {
		keyspace uint64
		record.List
	}
	want := make(map[list][]string)
	err := s.scan([]byte{record.FamilyOwn}, []byte{record.FamilyOwn + 1}, func(ref Ref, r Record, _ int) bool {
		for _, l := range record.Lists() {
			if record.FlagsOf(r.Object).InList(l) {
				at := list{ref.Keyspace, l}
				want[at] = append(want[at], string(ref.Key))
			}
		}
		return true
	})
	if err != nil {
		return err
	}
	for keyspace := range uint64(4) {
		for _, l := range record.Lists() {
			var got []string
			if err := s.Keys(keyspace, l, nil, nil, func(key []byte) bool { got = append(got, string(key)); return true }); err != nil {
				return err
			}
			w := want[list{keyspace, l}]
			slices.Sort(w)
			if !slices.Equal(got, w) {
				return fmt.Errorf("list %d of keyspace %d has %q, want %q", l, keyspace, got, w)
			}
		}
	}
	return nil
}

// sibling returns an update function that adds a concurrent value.
func sibling(value string) func(Record) (Record, error) {
	return func(r Record) (Record, error) {
		r.Own = testActor(7)
		r.Object, _ = r.Object.Put(nil, r.Own, causal.Value{Bytes: []byte(value)})
		return r, nil
	}
}

func deleted(r Record) (Record, error) {
	r.Own = testActor(7)
	r.Object, _ = r.Object.Put(r.Object.Context, r.Own, causal.Value{Deleted: true})
	return r, nil
}

func TestKeys(t *testing.T) {
	s := mustOpen(t, testOptions(vfs.NewMem(), 1))
	for i := range 40 {
		ref := own(ring.Partition(i*7%4), 1, numberedKey(i))
		mustUpdate(t, s, ref, Buffered, write("v"))
		if i%2 == 0 {
			mustUpdate(t, s, ref, Buffered, deleted)
		}
		if i%4 < 2 {
			mustUpdate(t, s, ref, Buffered, sibling("w"))
		}
	}
	if err := verifyLists(s); err != nil {
		t.Error(err)
	}
	for _, c := range []struct {
		list          record.List
		prefix, after string
		want          []string
	}{
		{record.ListLive, "k0001", "", []string{"k00011", "k00012", "k00013", "k00015", "k00016", "k00017", "k00019"}},
		{record.ListLive, "k0001", "k00015", []string{"k00016", "k00017", "k00019"}},
		{record.ListLive, "k0001", "k0000", []string{"k00011", "k00012", "k00013", "k00015", "k00016", "k00017", "k00019"}},
		{record.ListLive, "k0001", "k0002", nil},
		{record.ListSiblings, "", "k0003", []string{"k00032", "k00033", "k00036", "k00037"}},
	} {
		var after []byte
		if c.after != "" {
			after = []byte(c.after)
		}
		var got []string
		if err := s.Keys(1, c.list, []byte(c.prefix), after, func(key []byte) bool { got = append(got, string(key)); return true }); err != nil || !slices.Equal(got, c.want) {
			t.Errorf("list %d, %q after %q: %q, %v, want %q", c.list, c.prefix, c.after, got, err, c.want)
		}
	}
}

// Every status request counts the lost keys, which must not cause a write-back of all new keys.
func TestKeysWritesBackOnlyForItsList(t *testing.T) {
	s := mustOpen(t, testOptions(vfs.NewMem(), 1))
	ref := own(0, 1, "k")
	mustUpdate(t, s, ref, Buffered, write("v"))
	if n, err := s.CountLost(1); n != 0 || err != nil || s.findDirty(ref) == nil {
		t.Errorf("CountLost = %d, %v, and the dirty record is %v", n, err, s.findDirty(ref))
	}
}

// Earlier releases neither create nor maintain key lists, so the lists must be rebuilt after one
// has used the database.
func TestListsOfEarlierReleases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(vfs.NewMem(), 1)
		const keys = 3 * listBatchKeys
		s := mustOpen(t, o)
		for i := range keys {
			mustUpdate(t, s, own(ring.Partition(i%2), 1, numberedKey(i)), Buffered, write("v"))
		}
		for _, note := range [][]byte{nil, listsMarker(Identity{Node: s.Identity().Node, Boot: s.Identity().Boot - 1})} {
			for i := range 9 { // make the lists stale
				key := record.ListKey(1, record.ListLive, []byte(numberedKey(i*100)))
				assert.OK(t, database(t, s).Delete(key, pebble.NoSync))
				assert.OK(t, database(t, s).Set(append(key, 'x'), nil, pebble.NoSync))
			}
			key := metaKey(metaLists)
			if note == nil {
				assert.OK(t, database(t, s).Delete(key, pebble.NoSync))
			} else if err := s.PutMeta(metaLists, note); err != nil {
				t.Fatal(err)
			}
			mustClose(t, s)
			s = mustOpen(t, o)
			if s.KeysListed() {
				t.Fatal("stale lists from another release are in use")
			}
			mustUpdate(t, s, own(0, 1, "new"), Buffered, write("v"))
			mustUpdate(t, s, own(0, 1, numberedKey(0)), Buffered, deleted)
			time.Sleep(time.Second)
			if err := verifyLists(s); err != nil {
				t.Error(err)
			}
		}
		mustClose(t, s)
		if s = mustOpen(t, o); !s.KeysListed() {
			t.Error("the lists are rebuilt on every start")
		}
	})
}

// CheckTree restores a key that is missing from its list.
func TestCheckTreeRepairsKeyLists(t *testing.T) {
	s := mustOpen(t, testOptions(vfs.NewMem(), 1))
	mustUpdate(t, s, own(0, 1, "a"), Buffered, write("v"))
	mustUpdate(t, s, own(0, 1, "b"), Buffered, write("v"))
	assert.OK(t, database(t, s).Delete(record.ListKey(1, record.ListLive, []byte("b")), pebble.NoSync))
	c, err := s.CheckTree(t.Context(), TreeID{Partition: 0, Keyspace: 1}, func(int) {})
	if err != nil || c.Entries != 1 || c.Copies != 2 {
		t.Errorf("got %+v, %v; want 1 repaired entry and 2 copies", c, err)
	}
	if err := verifyLists(s); err != nil {
		t.Error(err)
	}
}
