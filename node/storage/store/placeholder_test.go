package store

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/internal/assert"
	"dynamo/node/model/record"
)

func TestPlaceholderLifecycle(t *testing.T) {
	s := mustOpen(t, testOptions(vfs.NewMem(), 1))
	ref := Ref{Partition: 1, Keyspace: 1, Key: []byte("k")}
	expect := func(when string, wantErr error, wantLost int) {
		t.Helper()
		if _, err := s.Get(ref); !errors.Is(err, wantErr) {
			t.Errorf("%s: Get returned %v, want %v", when, err, wantErr)
		}
		listed := false
		assert.OK(t, s.Keys(ref.Keyspace, record.ListLive, nil, nil, func([]byte) bool { listed = true; return true }))
		lost, err := s.CountLost(ref.Keyspace)
		assert.OK(t, err)
		if root, _ := s.TreeRoot(ref.Tree()); !listed || lost != wantLost || root.Count != 1 {
			t.Errorf("%s: listed=%t, lost=%d, keys=%d; want true, %d, 1", when, listed, lost, root.Count, wantLost)
		}
	}

	// A placeholder has no index entry if the index was damaged too.
	key, err := ref.Encode()
	assert.OK(t, err)
	assert.OK(t, s.db.Set(key, []byte(record.Damaged), pebble.NoSync))
	_, err = s.CheckTree(t.Context(), ref.Tree(), func(int) {})
	assert.OK(t, err)
	expect("after the tree check", record.ErrDamaged, 0)

	_, err = s.MarkLost(ref)
	assert.OK(t, err)
	expect("after MarkLost", record.ErrLost, 1)

	mustUpdate(t, s, ref, Sync, func(r Record) (Record, error) { return r, nil })
	expect("after an update without a change", record.ErrLost, 1)

	_, err = s.DiscardCorrupt(ref)
	assert.OK(t, err)
	expect("after DiscardCorrupt", record.ErrLost, 1)

	mustUpdate(t, s, ref, Sync, write("new"))
	assert.OK(t, s.AddLost(ref))
	expect("after a write and AddLost", nil, 0)
}
