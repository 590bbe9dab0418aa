package store

import (
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"dynamo/internal/assert"
	"dynamo/internal/testenv"
	"dynamo/node/model/causal"
	"dynamo/node/model/merkle"
	"dynamo/node/model/record"
	"dynamo/node/model/ring"
	"dynamo/node/storage/disk"
	"dynamo/node/storage/store/internal/journal"
)

func journalFiles(t *testing.T, fs FS) (paths []string) {
	t.Helper()
	names, err := fs.List(dbDir(fs, testDir))
	if !errors.Is(err, os.ErrNotExist) {
		assert.OK(t, err)
	}
	for _, name := range names {
		if strings.HasPrefix(name, "journal-") {
			paths = append(paths, fs.PathJoin(dbDir(fs, testDir), name))
		}
	}
	slices.Sort(paths)
	return paths
}

// journalChanges counts the entries in all segments, except for the preambles.
func journalChanges(t *testing.T, fs FS) (n int) {
	t.Helper()
	files := journalFiles(t, fs)
	if len(files) == 0 {
		return 0
	}
	var first, tag uint64
	_, err := fmt.Sscanf(fs.PathBase(files[0]), "journal-%d-%x.log", &first, &tag)
	assert.OK(t, err)
	s := &Store{dir: testDir, log: slog.New(slog.DiscardHandler), now: time.Now}
	s.checkpoints.position.Salt = tag - first
	j, err := journal.Open(s.journalOptions(clone(t, fs)), func([]byte) error { n++; return nil })
	assert.OK(t, err)
	assert.OK(t, j.Close())
	return n
}

func remove(Record) (Record, error) { return Record{}, nil }

// crashImage is a disk after a power failure, and the last step that was acknowledged before it.
type crashImage struct {
	fs    *vfs.MemFS
	acked int
	op    string
}

// powerCuts takes crash images before every operation that changes a disk.
type powerCuts struct {
	acked  atomic.Int64
	mu     sync.Mutex
	images []crashImage
}

func (p *powerCuts) wrap(mem *vfs.MemFS) FS {
	rng := rand.New(seeded(1))
	return errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind.ReadOrWrite() != errorfs.OpIsWrite || op.Kind == errorfs.OpFileClose {
			return nil
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		percents := []int{0, 50, 100}
		if testing.Short() {
			percents = percents[len(p.images)%3:][:1]
		}
		for _, percent := range percents {
			acked := int(p.acked.Load())
			fs := mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: percent, RNG: rng})
			p.images = append(p.images, crashImage{fs, acked, fmt.Sprintf("operation %d on %s, %d%% unsynced data", op.Kind, op.Path, percent)})
		}
		return nil
	}))
}

// After a power failure at any point of its creation, writes, checkpoints, Close or recovery, the store
// must be in the state after one of the steps, and not before the last acknowledged one.
func TestPowerFailureAtEveryOperation(t *testing.T) {
	a, b, c, hint := own(0, 1, "a"), own(1, 1, "b"), own(0, 2, "c"), hintFor("n2", 0, 1, "h")
	state := func(s *Store) string {
		meta, _, err := s.Meta("note")
		assert.OK(t, err)
		return fmt.Sprintf("%.4q %q %v", []string{valueOf(t, s, a), valueOf(t, s, b), valueOf(t, s, c), valueOf(t, s, hint)},
			meta, []causal.Range(readHistory(t, s, 1, dotRange(1, 99))))
	}
	var cuts powerCuts
	mem := vfs.NewCrashableMem()
	mustClose(t, mustOpen(t, testOptions(cuts.wrap(mem), 1)))
	s := mustOpen(t, testOptions(cuts.wrap(mem), 2))
	states := []string{state(s)}
	step := func(d Durability, err error) {
		t.Helper()
		assert.OK(t, err)
		states = append(states, state(s))
		if d == Sync {
			cuts.acked.Store(int64(len(states) - 1))
		}
	}
	update := func(ref Ref, d Durability, fn updateFunc) {
		_, err := s.Update(t.Context(), ref, d, fn)
		step(d, err)
	}
	logging := func(value string, dot uint64) updateFunc {
		return func(r Record) (Record, error) { return withEvicted(withValue(r, value), dot, dot), nil }
	}

	update(a, Sync, logging("a1", 1))
	update(b, Buffered, write("b1"+strings.Repeat("x", 10_000)))
	update(hint, Sync, logging("h1", 2))
	update(c, Buffered, write("c1"))
	assert.OK(t, s.checkpoint(func(flushed <-chan struct{}) error {
		update(a, Sync, logging("a2", 3)) // goes to the next segment
		return s.waitFor(flushed)
	}))
	update(b, Buffered, remove)
	update(a, Buffered, logging("a3", 4))
	assert.OK(t, s.db.Flush()) // has the version log entry, but not the dirty records
	update(c, Sync, write("c2"))
	step(Sync, s.DropKeyspaces([]uint64{2}))
	step(Sync, s.PutMeta("note", []byte("m1")))
	assert.OK(t, s.checkpoint(s.waitFor))
	update(a, Sync, logging("a4", 5)) // reuses a file
	update(hint, Sync, remove)
	assert.OK(t, database(t, s).Flush())
	update(b, Sync, write("b2"))
	killed := mem.CrashClone(vfs.CrashCloneCfg{})
	mustClose(t, s)
	mustClose(t, mustOpen(t, testOptions(cuts.wrap(killed), 3)))

	t.Logf("%d crash images", len(cuts.images))
	for _, image := range testenv.Sample(4, cuts.images) {
		if checkFormat(image.fs, dbDir(mem, testDir)) == nil && journalChanges(t, image.fs) > 0 {
			t.Fatalf("%s: release 0.2 would ignore the journal", image.op)
		}
		s, err := Open(testOptions(image.fs, 4))
		if err != nil {
			t.Fatalf("%s: %v", image.op, err)
		}
		if got := state(s); !slices.Contains(states[image.acked:], got) {
			t.Fatalf("%s: got state %s, want %s or a later one", image.op, got, states[image.acked])
		}
		assert.OK(t, verifyTrees(s))
		if s.KeysListed() {
			assert.OK(t, verifyLists(s))
		}
		checkHistoryBytes(t, s)
		mustClose(t, s)
	}
}

// Each writer reads its own writes through every interface while checkpoints run. The cache is off.
func TestReadsAndCrashesDuringCheckpoints(t *testing.T) {
	const writers, rounds = 4, 300
	fs := vfs.NewCrashableMem()
	o := testOptions(fs, 1)
	o.MemTableBytes, o.HotBytes = 64<<10, 1
	var acked [writers]atomic.Int64
	value := func(n int64) string { return fmt.Sprintf("%01000d", n) }
	ref := func(w int) Ref { return own(ring.Partition(w%2), 1, numberedKey(w)) }
	synctest.Test(t, func(t *testing.T) {
		s := mustOpen(t, o)
		var wg sync.WaitGroup
		for w := range writers {
			wg.Go(func() {
				for n := int64(1); n <= rounds; n++ {
					r := mustUpdate(t, s, ref(w), Sync, write(value(n)))
					acked[w].Store(n)
					wantValue(t, s, ref(w), value(n))
					if e, _, err := s.Entry(ref(w)); err != nil || e.Hash != r.Object.Hash() {
						t.Errorf("outdated index entry: %v", err)
					}
					if n%100 != 50 {
						continue
					}
					other := (w + 1) % writers
					want := acked[other].Load()
					crashed := mustOpen(t, testOptions(fs.CrashClone(vfs.CrashCloneCfg{}), 2))
					if want > 0 && valueOf(t, crashed, ref(other)) < value(want) {
						t.Errorf("write %d of writer %d is lost", want, other)
					}
					mustVerify(t, crashed)
				}
			})
		}
		wg.Wait()
		synctest.Wait()
		if st := s.Stats(); st.Checkpoints < 2 || int64(st.WALBytes) > 2*s.maxJournalBytes() {
			t.Errorf("%d checkpoints, %d bytes in the journal", st.Checkpoints, st.WALBytes)
		}
	})
}

func TestWriteBackChangesNoResult(t *testing.T) {
	s, rng := mustOpen(t, testOptions(vfs.NewMem(), 1)), rand.New(seeded(1))
	newActor := func(r Record) (Record, error) { // keeps the object, and so the index entry
		r.Own = testActor(byte(1 + rng.IntN(200)))
		return r, nil
	}
	for range testenv.Size(40, 200) {
		for range rng.IntN(20) {
			update := []updateFunc{write("v"), sibling("s"), remove, newActor}[rng.IntN(4)]
			mustUpdate(t, s, own(0, 1, numberedKey(rng.IntN(20))), Buffered, update)
		}
		from, to, limit := merkle.Position(rng.IntN(1000)), merkle.Position(3000+rng.IntN(1097)), 1+rng.IntN(20)
		after := [][]byte{nil, []byte(numberedKey(rng.IntN(20)))}[rng.IntN(2)]
		read := func() (out []string) {
			assert.OK(t, s.Entries(TreeID{Keyspace: 1}, from, to, after, func(e Entry) bool {
				out = append(out, fmt.Sprint(e))
				return len(out) < limit
			}))
			s.cache.Clear()
			for i := range 20 {
				out = append(out, fmt.Sprint(s.Entry(own(0, 1, numberedKey(i)))), fmt.Sprint(s.Get(own(0, 1, numberedKey(i)))))
			}
			for _, l := range record.Lists() {
				assert.OK(t, s.Keys(1, l, nil, nil, func(key []byte) bool { out = append(out, fmt.Sprint(l, key)); return true }))
			}
			return out
		}
		before := read()
		mustVerify(t, s)
		if after := read(); !slices.Equal(before, after) || s.dirtyBytes.Load() != 0 {
			t.Fatalf("before: %q\nafter: %q\n%d dirty bytes", before, after, s.dirtyBytes.Load())
		}
	}
}

// Buffered writes of one key leave a single dirty record, but must not fill the memory or the disk.
func TestJournalIsBounded(t *testing.T) {
	for _, stuck := range []string{"journal-", ".sst"} {
		synctest.Test(t, func(t *testing.T) {
			var hang atomic.Bool
			resume := make(chan struct{})
			o := testOptions(errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
				if hang.Load() && op.Kind == errorfs.OpFileWrite && strings.Contains(op.Path, stuck) {
					<-resume
				}
				return nil
			})), 1)
			o.MemTableBytes = mib
			s := mustOpen(t, o)
			hang.Store(true)
			put := write(strings.Repeat("v", 64<<10))
			var err error
			for i := 0; i < 1000 && err == nil; i++ {
				_, err = s.Update(t.Context(), own(0, 1, "k"), Buffered, put)
				synctest.Wait()
			}
			if j := s.journal.Stats(); !errors.Is(err, ErrStalled) || j.BufferedBytes > 3*mib || j.ReplayBytes > 13*mib {
				t.Errorf("%s is stuck: %v, %+v", stuck, err, j)
			}
			close(resume)
			advance(2 * pressureInterval)
			mustUpdate(t, s, own(0, 1, "k"), Sync, put)
		})
	}
}

// The time of a replay follows the number of records, which a large memtable does not limit if they are small.
func TestManySmallRecordsStartACheckpoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(vfs.NewMem(), 1)
		o.MemTableBytes = 64 * mib
		s := mustOpen(t, o)
		before := s.counts.checkpoints.Load()
		for i := range maxDirtyRecords + 100 {
			mustUpdate(t, s, own(0, 1, numberedKey(i)), Buffered, write("v"))
		}
		advance(time.Second)
		if n, dirty := s.counts.checkpoints.Load()-before, s.dirtyRecords.Load(); n != 1 || dirty > 100 {
			t.Errorf("%d checkpoints have left %d dirty records, want 1 and at most 100", n, dirty)
		}
	})
}

func TestStopAndStartWithoutSpaceForACheckpoint(t *testing.T) {
	fs, ref, value := vfs.NewCrashableMem(), own(0, 1, "k"), strings.Repeat("v", 100_000)
	setFree(fs, 1000)
	s := mustOpen(t, testOptions(fs, 1))
	mustUpdate(t, s, ref, Buffered, write(value))
	mustClose(t, s)
	if _, refused := errors.AsType[*disk.FormatError](checkFormat(fs, dbDir(fs, testDir))); !refused {
		t.Error("release 0.2 would ignore the journal")
	}

	// The stop was clean, so the loss of the last write must not go unnoticed.
	damaged := clone(t, fs)
	flip(t, damaged, journalFiles(t, damaged)[0], len(value))
	if _, err := Open(testOptions(damaged, 2)); !errors.Is(err, ErrUnusable) || !errors.Is(err, journal.ErrCorrupt) {
		t.Errorf("Open with a damaged journal: got %v, want ErrUnusable and journal.ErrCorrupt", err)
	}

	s = mustOpen(t, testOptions(fs, 2))
	wantValue(t, s, ref, value)
	if !s.CleanBoot() {
		t.Error("the stop was not clean")
	}
	setFree(fs, 100*mib)
	mustClose(t, s)
	if err := checkFormat(fs, dbDir(fs, testDir)); err != nil || journalChanges(t, fs) > 0 {
		t.Errorf("after a checkpoint: %v, %q", err, journalFiles(t, fs))
	}
}

// A checkpoint needs a block for the next segment. Without it the store must keep working.
func TestCheckpointWaitsForSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var full atomic.Bool
		mem, ref := vfs.NewCrashableMem(), own(0, 1, "k")
		s := mustOpen(t, testOptions(errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if full.Load() && (op.Kind == errorfs.OpFileWrite || op.Kind == errorfs.OpFileWriteAt) {
				return syscall.ENOSPC
			}
			return nil
		})), 1))
		mustUpdate(t, s, ref, Sync, write("a"))
		before := s.Stats().Checkpoints
		full.Store(true)
		s.checkpoints.requested.Store(true)
		s.checkBacklog()
		advance(10 * sealRetryDelay)
		wantValue(t, s, ref, "a")
		full.Store(false)
		mustUpdate(t, s, ref, Sync, write("b"))
		wantValue(t, mustOpen(t, testOptions(mem.CrashClone(vfs.CrashCloneCfg{}), 2)), ref, "b")
		advance(2 * sealRetryDelay)
		if n := s.Stats().Checkpoints - before; n != 1 {
			t.Errorf("%d checkpoints, want 1", n)
		}
	})
}

// Earlier releases leave writes in pebble's own log. It must be replayed once, and then removed.
func TestPebbleLogOfAnEarlierRelease(t *testing.T) {
	fs := vfs.NewCrashableMem()
	mustClose(t, mustOpen(t, testOptions(fs, 1)))
	db, err := pebble.Open(dbDir(fs, testDir), &pebble.Options{FS: fs})
	assert.OK(t, err)
	assert.OK(t, errors.Join(db.Set(metaKey("n"), record.AppendBlob(nil, metaKey("n"), []byte{0}), pebble.Sync), db.Close()))
	for n := range byte(8) {
		s := mustOpen(t, testOptions(fs, n))
		if v, _, err := s.Meta("n"); err != nil || !slices.Equal(v, []byte{n}) {
			t.Fatalf("start %d: %v, %v", n, v, err)
		}
		assert.OK(t, errors.Join(s.PutMeta("n", []byte{n + 1}), s.checkpoint(s.waitFor)))
		if n > 1 {
			mustClose(t, s)
		}
		fs = fs.CrashClone(vfs.CrashCloneCfg{})
	}
	names, err := fs.List(dbDir(fs, testDir))
	assert.OK(t, err)
	if logs := slices.DeleteFunc(names, func(name string) bool { return !strings.HasSuffix(name, ".log") }); len(logs) > 1+len(journalFiles(t, fs)) {
		t.Errorf("logs accumulate: %q", logs)
	}
}

// Pebble removes the log of the previous run in the background. If a power cut brought it back, the stop would not count as clean.
func TestPowerCutAfterAStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem := vfs.NewCrashableMem()
		mustClose(t, mustOpen(t, testOptions(mem, 1)))
		mustClose(t, mustOpen(t, testOptions(errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpRemove && strings.HasSuffix(op.Path, ".log") && !strings.Contains(op.Path, "journal-") {
				time.Sleep(time.Second)
			}
			return nil
		})), 2)))
		if !mustOpen(t, testOptions(mem.CrashClone(vfs.CrashCloneCfg{}), 3)).CleanBoot() {
			t.Error("the stop was not clean")
		}
	})
}

// The journal says that the index is complete, but a repair of tables has to discard it.
func TestReplayAfterTheIndexIsLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewCrashableMem()
		s := mustOpen(t, testOptions(fs, 1))
		mustUpdate(t, s, own(0, 1, "flushed"), Sync, write("v"))
		assert.OK(t, errors.Join(s.checkpoint(s.waitFor), markVerified(s), s.markListsComplete()))
		mustUpdate(t, s, own(0, 1, "logged"), Sync, write("v"))
		synctest.Wait()
		levels, err := s.db.SSTables(pebble.WithKeyRangeFilter([]byte{record.FamilyIndex}, []byte{record.FamilyIndex + 1}))
		assert.OK(t, err)
		fs = fs.CrashClone(vfs.CrashCloneCfg{})
		assert.OK(t, fs.Remove(fmt.Sprintf("%s/db/%s.sst", testDir, slices.Concat(levels...)[0].FileNum)))

		s = mustOpen(t, testOptions(fs, 2))
		if _, sound := s.TreeRoot(TreeID{Keyspace: 1}); sound || s.KeysListed() {
			t.Error("the incomplete index is in use")
		}
		wantValue(t, s, own(0, 1, "flushed"), "v")
		wantValue(t, s, own(0, 1, "logged"), "v")
	})
}
