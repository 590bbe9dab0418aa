package store

import (
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/internal/assert"
	"dynamo/node/model/causal"
	"dynamo/node/model/ring"
)

func writeTombstone(r Record) (Record, error) {
	if r.Own.IsZero() {
		r.Own = testActor(7)
	}
	r.Object, _ = r.Object.Put(r.Object.Context, r.Own, causal.Value{Deleted: true})
	return r, nil
}

func removeRecord(Record) (Record, error) { return Record{}, nil }

func TestLiveBytes(t *testing.T) {
	s := mustOpen(t, testOptions(vfs.NewCrashableMem(), 1))
	const overheadBytes = 200 // at most, for each key
	kilobytes := func(n int) updateFunc { return write(strings.Repeat("x", n*1000)) }
	for _, step := range []struct {
		name      string
		ref       Ref
		update    updateFunc
		wantBytes int64
	}{
		{"put", own(1, 1, "a"), kilobytes(5), 5000},
		{"put in another partition", own(2, 1, "b"), kilobytes(3), 8000},
		{"put in another keyspace", own(1, 2, "a"), kilobytes(7), 8000},
		{"hint", hintFor("n2", 1, 1, "c"), kilobytes(7), 8000},
		{"overwrite", own(1, 1, "a"), kilobytes(1), 4000},
		{"delete", own(2, 1, "b"), writeTombstone, 1000},
		{"garbage collection", own(2, 1, "b"), removeRecord, 1000},
	} {
		mustUpdate(t, s, step.ref, Buffered, step.update)
		if got, counted := s.LiveBytes(1); !counted || got < step.wantBytes || got > step.wantBytes+2*overheadBytes {
			t.Errorf("%s: got %d bytes, counted = %v; want about %d", step.name, got, counted, step.wantBytes)
		}
		if got, wantSome := s.TombstoneBytes(1), step.name == "delete"; (got > 0) != wantSome {
			t.Errorf("%s: got %d bytes of tombstones", step.name, got)
		}
	}
	assert.OK(t, s.DropKeyspaces([]uint64{1}))
	if got := s.KeyspaceBytes(1); got != (KeyspaceBytes{}) {
		t.Errorf("after the drop: got %+v, want nothing", got)
	}
}

// A store that is counted during writes must agree with one that has seen all writes since it was empty.
func TestCountBytesDuringWrites(t *testing.T) {
	fs := vfs.NewCrashableMem()
	restarted := mustOpen(t, testOptions(fs, 1))
	reference := mustOpen(t, testOptions(vfs.NewCrashableMem(), 1))
	writeRound := func(round int) {
		for i := range 300 {
			update := write(strings.Repeat("x", (i*round*37)%2000))
			if (i+round)%5 == 0 {
				update = writeTombstone
			}
			for _, s := range []*Store{restarted, reference} {
				mustUpdate(t, s, own(ring.Partition(i%4), 1, numberedKey(i)), Buffered, update)
			}
		}
	}
	writeRound(1)
	mustClose(t, restarted)
	restarted = mustOpen(t, testOptions(fs, 2))
	if got := restarted.KeyspaceBytes(1); !got.Estimated || got.Live == 0 {
		t.Errorf("after a restart: got %+v, want an estimate", got)
	}

	var wg sync.WaitGroup
	var countErr error
	wg.Go(func() { countErr = restarted.CountBytes(t.Context(), 1) })
	writeRound(2)
	wg.Wait()
	assert.OK(t, countErr)
	if got, want := restarted.KeyspaceBytes(1), reference.KeyspaceBytes(1); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if got, want := restarted.TombstoneBytes(1), reference.TombstoneBytes(1); got != want || got == 0 {
		t.Errorf("got %d bytes of tombstones, want %d", got, want)
	}
}
