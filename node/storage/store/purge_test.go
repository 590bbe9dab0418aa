package store

import (
	"bytes"
	"io"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/internal/assert"
	"dynamo/node/model/causal"
	"dynamo/node/model/record"
)

// A flush during a tree check writes a purged value and its replacement into one table, because the
// check's snapshot can still see the value.
func TestPurgeErasesValueThatSnapshotKept(t *testing.T) {
	const secret = "Zq7Xw2Kv9Jy4Qp" // has no repetition that compression could shorten
	ref := own(0, 1, "k")
	note := purgeNote{ref: ref, key: append(record.AppendScope([]byte{record.FamilyOwn}, 0, 1), 'k'), dots: dotRange(1, 9)}
	for name, key := range map[string][]byte{
		"record":    note.key,
		"vote":      record.VoteKey(ref),
		"log entry": record.AppendHistoryKey(nil, 1, causal.Dot{Actor: testActor(1), Counter: 5}),
	} {
		t.Run(name, func(t *testing.T) {
			s := mustOpen(t, testOptions(vfs.NewMem(), 1))
			db := database(t, s)
			assert.OK(t, db.Flush())
			assert.OK(t, db.Set(key, []byte(secret), pebble.NoSync))
			snapshot := db.NewSnapshot()
			assert.OK(t, db.Set(key, []byte("marker"), pebble.NoSync))
			assert.OK(t, db.Flush())
			assert.OK(t, snapshot.Close())
			if !tablesContain(t, s, secret) {
				t.Fatal("the snapshot has not kept the value")
			}

			assert.OK(t, purgeEraser{s}.compact(t.Context(), note))
			if tablesContain(t, s, secret) {
				t.Error("a table still has the purged value")
			}
			if got, err := s.value(key); err != nil || string(got) != "marker" {
				t.Errorf("got %q, %v; want the marker", got, err)
			}
		})
	}
}

// tablesContain searches the files of the tables that the database uses.
func tablesContain(t *testing.T, s *Store, text string) bool {
	t.Helper()
	levels, err := s.db.SSTables()
	assert.OK(t, err)
	for _, tables := range levels {
		for _, table := range tables {
			f, err := s.fs.Open(s.fs.PathJoin(dbDir(s.fs, s.dir), table.BackingSSTNum.String()+".sst"))
			assert.OK(t, err)
			content, err := io.ReadAll(f)
			assert.OK(t, err)
			assert.OK(t, f.Close())
			if bytes.Contains(content, []byte(text)) {
				return true
			}
		}
	}
	return false
}
