package store

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/internal/assert"
	"dynamo/internal/delta"
	"dynamo/internal/testenv"
	"dynamo/node/storage/store/internal/journal"
)

// largeValue returns a value that is logged as a delta from its predecessor. It starts with n, and each n
// adds a change in the middle, so a delta does not apply to any other predecessor.
func largeValue(n int) string {
	rng, middle := rand.New(seeded(7)), make([]byte, minDeltaRecordBytes+1000)
	for i := range middle {
		middle[i] = byte('a' + rng.IntN(26))
	}
	for i := range n {
		middle[i*97%len(middle)] = '!'
	}
	return fmt.Sprintf("%06d%s%d", n, middle, n)
}

// loggedWhole writes largeValue(n), and reports whether the journal has the whole record.
func loggedWhole(t *testing.T, s *Store, ref Ref, n int) bool {
	t.Helper()
	before := s.journal.Stats().EntryBytes
	mustUpdate(t, s, ref, Sync, write(largeValue(n)))
	return s.journal.Stats().EntryBytes-before >= minDeltaRecordBytes
}

func TestJournalLogsWholeRecordOnceInEachSegment(t *testing.T) {
	fs, ref := vfs.NewCrashableMem(), own(0, 1, "k")
	s := mustOpen(t, testOptions(fs, 1))
	for n, step := range []struct {
		name      string
		before    func() error
		wantWhole bool
	}{
		{"first write", nil, true},
		{"second write", nil, false},
		{"after a seal, while the record is still dirty", func() error { _, err := s.journal.Seal(); return err }, true},
		{"next write", nil, false},
		{"after a write-back", func() error { return s.writeBack(ref.Tree()) }, true},
		{"after a flush", func() error { return s.db.Flush() }, false},
		{"after a checkpoint", func() error { return s.checkpoint(s.waitFor) }, true},
		{"after a removal", func() error { _, err := s.Update(t.Context(), ref, Sync, remove); return err }, true},
		{"last write", nil, false},
	} {
		if step.before != nil {
			assert.OK(t, step.before())
		}
		if whole := loggedWhole(t, s, ref, n); whole != step.wantWhole {
			t.Errorf("%s: the record is whole: %v, want %v", step.name, whole, step.wantWhole)
		}
		wantValue(t, mustOpen(t, testOptions(fs.CrashClone(vfs.CrashCloneCfg{}), 2)), ref, largeValue(n))
	}
}

func TestJournalDoesNotRepeatThePast(t *testing.T) {
	// Small values never activate format 5.
	for valueBytes, wantDelta := range map[int]bool{delta.MinBytes - 1: false, delta.MinBytes: true} {
		fs, ref := vfs.NewCrashableMem(), own(0, 1, "k")
		s := mustOpen(t, testOptions(fs, 1))
		var last Record
		var loggedBytes int64
		for n := range 40 {
			before := s.journal.Stats().EntryBytes
			last = mustUpdate(t, s, ref, Sync, func(r Record) (Record, error) {
				return Record{Object: withSuccessor(r.Object, n, valueBytes)}, nil
			})
			loggedBytes = s.journal.Stats().EntryBytes - before
		}
		recordBytes := int64(len(s.findDirty(ref).raw))
		if isDelta := loggedBytes < recordBytes; isDelta != wantDelta {
			t.Errorf("value of %d bytes: logged %d bytes for a record of %d", valueBytes, loggedBytes, recordBytes)
		}

		replayed, err := mustOpen(t, testOptions(fs.CrashClone(vfs.CrashCloneCfg{}), 2)).Get(ref)
		assert.OK(t, err)
		if replayed.Object.Hash() != last.Object.Hash() {
			t.Errorf("value of %d bytes: the object differs after a crash", valueBytes)
		}
	}
}

func TestJournalDeltaWithWrongSourceIsCorruption(t *testing.T) {
	fs, ref := vfs.NewCrashableMem(), own(0, 1, "k")
	s := mustOpen(t, testOptions(fs, 1))
	mustUpdate(t, s, ref, Sync, write(largeValue(1)))
	// A change that bypasses the dirty record, as only a bug would.
	b := s.db.NewBatch()
	assert.OK(t, b.Set(mustKey(t, ref), make([]byte, 2*minDeltaRecordBytes), nil))
	s.journal.Append(b.Repr())
	mustUpdate(t, s, ref, Sync, write(largeValue(2)))

	_, err := Open(testOptions(fs.CrashClone(vfs.CrashCloneCfg{}), 2))
	if !errors.Is(err, ErrUnusable) || !errors.Is(err, journal.ErrCorrupt) {
		t.Errorf("got error %v, want an unusable database with a corrupt journal", err)
	}
}

func TestJournalDeltasCountTowardItsLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(vfs.NewCrashableMem(), 1)
		o.MemTableBytes = 64 << 10
		s := mustOpen(t, o)
		// The deltas of these writes stay below the limit, but their records do not.
		writes := 4 * int(s.maxJournalBytes()) / minDeltaRecordBytes
		before := s.counts.checkpoints.Load()
		for n := range writes {
			mustUpdate(t, s, own(0, 1, "k"), Buffered, write(largeValue(n)))
		}
		advance(time.Second) // a checkpoint runs in the background
		if s.counts.checkpoints.Load() == before {
			t.Errorf("no checkpoint after %d writes", writes)
		}
	})
}

// take removes the images that were taken so far, and returns them.
func (p *powerCuts) take() []crashImage {
	p.mu.Lock()
	defer p.mu.Unlock()
	images := p.images
	p.images = nil
	return images
}

// Writers run during checkpoints, write-backs and flushes, and the power fails before every file operation.
func TestJournalDeltasSurvivePowerFailures(t *testing.T) {
	const writers, rounds = 2, 9
	var cuts powerCuts
	s := mustOpen(t, testOptions(cuts.wrap(vfs.NewCrashableMem()), 1))
	cuts.take() // TestPowerFailureAtEveryOperation covers the creation of a store
	ref := func(writer int) Ref { return own(0, 1, numberedKey(writer)) }
	for n := 1; n <= rounds; n++ {
		var wg sync.WaitGroup
		var errs [writers + 1]error
		for writer := range writers {
			wg.Go(func() {
				// The entries of writer 0 also have a part that is applied to pebble at once.
				_, errs[writer] = s.Update(t.Context(), ref(writer), Sync, func(r Record) (Record, error) {
					r = withValue(r, largeValue(n))
					if writer == 0 {
						r = withEvicted(r, uint64(n), uint64(n))
					}
					return r, nil
				})
			})
		}
		switch n {
		case 3:
			errs[writers] = s.checkpoint(s.waitFor)
		case 6: // the tables get ahead of the start of the segment
			errs[writers] = errors.Join(s.writeBack(s.Trees()...), s.db.Flush())
		}
		wg.Wait()
		assert.OK(t, errors.Join(errs[:]...))
		cuts.acked.Store(int64(n))
	}
	if s.journalDeltas.omittedBytes.Load() == 0 {
		t.Error("the journal has no deltas")
	}

	for _, image := range testenv.Sample(4, cuts.take()) {
		s, err := Open(testOptions(image.fs, 2))
		if err != nil {
			t.Fatalf("%s: %v", image.op, err)
		}
		for writer := range writers {
			got, n := valueOf(t, s, ref(writer)), 0
			_, _ = fmt.Sscanf(got, "%06d", &n) // n stays 0 if there is no value
			if n < image.acked || (got != "" && got != largeValue(n)) {
				t.Fatalf("%s: writer %d has %.6q after round %d", image.op, writer, got, image.acked)
			}
			if writer == 0 && readHistory(t, s, 1, dotRange(1, rounds)).Count() != uint64(n) {
				t.Fatalf("%s: the version log does not match write %d", image.op, n)
			}
		}
		assert.OK(t, verifyTrees(s))
		mustClose(t, s)
	}
}

func FuzzDecodeDeltaEntry(f *testing.F) {
	f.Add([]byte("\x01k\x02ddbatch"))
	f.Fuzz(func(t *testing.T, entry []byte) {
		key, difference, batch, err := decodeDeltaEntry(entry)
		if err == nil && len(key)+len(difference)+len(batch)+2 > len(entry) {
			t.Errorf("the parts of %x overlap", entry)
		}
	})
}
