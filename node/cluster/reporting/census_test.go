package reporting

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/internal/testenv"
	"dynamo/node/model/causal"
	"dynamo/node/model/merkle"
	"dynamo/node/schema"
	"dynamo/node/storage/store"
)

// countingStore counts index scans and can make them fail.
type countingStore struct {
	*store.Store
	scans int
	err   error
}

func (s *countingStore) Entries(id store.TreeID, from, to merkle.Position, after []byte, fn func(store.Entry) bool) error {
	s.scans++
	return errors.Join(s.err, s.Store.Entries(id, from, to, after, fn))
}

func TestCount(t *testing.T) {
	disk, err := store.Open(store.Options{Dir: t.TempDir(), Rand: testenv.Rand(), Now: time.Now})
	assert.OK(t, err)
	t.Cleanup(func() {
		if err := disk.Close(); err != nil {
			t.Error(err)
		}
	})
	s, now := &countingStore{Store: disk}, time.Unix(0, 0)
	c := NewCounter(s, func() time.Time { return now })
	n := uint64(0)
	put := func(keyspace uint64, key string, versions ...string) {
		t.Helper()
		o := causal.Object{}
		for _, v := range versions {
			n++
			d := causal.Dot{Actor: causal.Actor{Node: [16]byte{1}}, Counter: n}
			o.Context = causal.Context{{Actor: d.Actor, Counter: n}}
			o.Versions = append(o.Versions, causal.Version{
				Value: causal.Value{Bytes: []byte(v), Deleted: v == ""}, Label: causal.DotsOf(d), Live: causal.DotsOf(d),
			})
		}
		_, err := disk.Update(t.Context(), store.Ref{Keyspace: keyspace, Key: []byte(key)}, store.Buffered, func(r store.Record) (store.Record, error) {
			r.Object = o
			return r, nil
		})
		assert.OK(t, err)
	}
	want := func(counts schema.KeyspaceCounts, complete bool, scans int) {
		t.Helper()
		before := s.scans
		got, all, err := c.Count(func(keyspace uint64) bool { return keyspace == 1 })
		if len(got) > 1 || got[store.TreeID{Keyspace: 1}] != counts || all != complete || s.scans-before != scans || !errors.Is(err, s.err) {
			t.Errorf("%+v, complete %v, %d scans, %v; want %+v", got, all, s.scans-before, err, counts)
		}
	}
	want(schema.KeyspaceCounts{}, true, 0)
	put(1, "a", "12345")
	put(1, "b", "1", "23")
	put(1, "gone", "")
	put(2, "other", "123")
	want(schema.KeyspaceCounts{Keys: 2, Bytes: 8, Conflicts: 1}, true, 1)
	want(schema.KeyspaceCounts{Keys: 2, Bytes: 8, Conflicts: 1}, true, 0) // nothing has changed
	for i := range 100 {
		put(1, fmt.Sprint(i), "1234")
	}
	s.err = errors.New("a bad disk")
	want(schema.KeyspaceCounts{Keys: 102, Bytes: 408, Conflicts: 1}, false, 1)
	scans := s.scans
	if got, ok := c.Conflicts(func(uint64) bool { return true }); !ok || got[store.TreeID{Keyspace: 1}] != 1 || s.scans != scans {
		t.Errorf("conflicts %v, complete %t, after %d scans", got, ok, s.scans-scans)
	}
	s.err = nil
	c.now = func() time.Time { now = now.Add(time.Second); return now }
	want(schema.KeyspaceCounts{Keys: 102, Bytes: 408, Conflicts: 1}, false, 0) // the time budget is used up
	c.now = func() time.Time { return now }
	got, _, err := c.Count(func(uint64) bool { return true })
	if sum := got[store.TreeID{Keyspace: 1}]; err != nil || sum.Keys != 102 || sum.Conflicts != 1 || sum.Bytes < 300 || sum.Bytes > 500 || len(got) != 2 {
		t.Errorf("unexpected result: %+v, %v", got, err)
	}
}
