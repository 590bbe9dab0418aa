package store

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/internal/assert"
	"dynamo/internal/testenv"
	"dynamo/node/storage/disk"
)

var (
	mixtureSeeds = flag.Int("mixture.seeds", 9, "number of seeds in TestMixtures")
	mixtureFirst = flag.Int("mixture.first", 0, "first seed of TestMixtures")
)

// files has the contents of a data directory, by relative path.
type files map[string][]byte

func readFiles(t *testing.T, fsys FS) files {
	t.Helper()
	all := make(files)
	for _, dir := range []string{"", "db"} {
		names, err := fsys.List(path.Join(testDir, dir))
		assert.OK(t, err)
		for _, name := range names {
			if name != "db" && name != damagedDir && name != "LOCK" {
				name = path.Join(dir, name)
				all[name], err = disk.ReadFile(fsys, path.Join(testDir, name), 1<<30)
				assert.OK(t, err)
			}
		}
	}
	return all
}

func (f files) names() []string { return slices.Sorted(maps.Keys(f)) }

// over returns the result of copying f over old without deleting anything.
func (f files) over(old files) files {
	all := maps.Clone(old)
	maps.Copy(all, f)
	return all
}

func (f files) disk(t *testing.T) *vfs.MemFS {
	t.Helper()
	mem := vfs.NewCrashableMem()
	assert.OK(t, disk.MakeDir(mem, testDir+"/db"))
	for name, b := range f {
		rewrite(t, mem, path.Join(testDir, name), bytes.Clone(b))
	}
	assert.OK(t, errors.Join(disk.SyncDir(mem, testDir), disk.SyncDir(mem, testDir+"/db")))
	return mem
}

// badSectorFS fails the reads that touch a sector, given as an offset for each path.
type badSectorFS struct {
	FS
	sectors map[string]int64
}

const sectorBytes = 512

func (b *badSectorFS) wrap(name string, f vfs.File, err error) (vfs.File, error) {
	if at, bad := b.sectors[name]; bad && err == nil {
		return &badSectorFile{File: f, name: name, sector: at / sectorBytes * sectorBytes}, nil
	}
	return f, err
}

func (b *badSectorFS) Open(name string, o ...vfs.OpenOption) (vfs.File, error) {
	f, err := b.FS.Open(name, o...)
	return b.wrap(name, f, err)
}

func (b *badSectorFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, o ...vfs.OpenOption) (vfs.File, error) {
	f, err := b.FS.OpenReadWrite(name, c, o...)
	return b.wrap(name, f, err)
}

type badSectorFile struct {
	vfs.File
	name           string
	sector, offset int64
}

func (f *badSectorFile) ReadAt(p []byte, offset int64) (int, error) {
	if offset < f.sector+sectorBytes && f.sector < offset+int64(len(p)) {
		return 0, &fs.PathError{Op: "read", Path: f.name, Err: syscall.EIO}
	}
	return f.File.ReadAt(p, offset)
}

func (f *badSectorFile) Read(p []byte) (int, error) {
	n, err := f.ReadAt(p, f.offset)
	f.offset += int64(n)
	return n, err
}

const mixtureKeys = 40

// values has the value of each key, or "".
type values [mixtureKeys]string

// workload runs random operations on a store. All of its writes are acknowledged.
type workload struct {
	t   *testing.T
	rng *rand.Rand
	fs  *vfs.MemFS
	s   *Store
	// states has the values after each write.
	states []values
}

func (w *workload) open() {
	w.s = mustOpen(w.t, testOptions(w.fs, byte(w.rng.Uint32())))
}

func (w *workload) write() {
	state, i := w.states[len(w.states)-1], w.rng.IntN(mixtureKeys)
	isLarge := w.rng.IntN(4) == 0
	if isLarge {
		i %= 2 // these keys are written often enough for deltas in the journal
	}
	update := remove
	if state[i] == "" || w.rng.IntN(4) > 0 {
		state[i] = fmt.Sprint(len(w.states), w.rng.Perm(100))
		if isLarge {
			state[i] = largeValue(len(w.states))
		}
		update = write(state[i])
	} else {
		state[i] = ""
	}
	mustUpdate(w.t, w.s, layeredRef(i), Sync, update)
	w.states = append(w.states, state)
}

func (w *workload) run() {
	for range 1 + w.rng.IntN(6) {
		switch w.rng.IntN(7) {
		case 0, 1:
			assert.OK(w.t, w.s.checkpoint(w.s.waitFor))
		case 2:
			assert.OK(w.t, w.s.db.Compact(w.t.Context(), []byte{0}, []byte{255}, false))
		case 3:
			_, err := w.s.journal.Seal() // a checkpoint that has only begun
			assert.OK(w.t, err)
		case 4:
			w.moment([]string{"crashed", "stopped"}[w.rng.IntN(2)])
		}
		for range 1 + w.rng.IntN(30) {
			w.write()
		}
	}
}

// moment returns the files of a store that is running, has crashed or has stopped. The workload can
// continue afterwards.
func (w *workload) moment(kind string) files {
	synctest.Wait()
	switch kind {
	case "crashed":
		w.fs = w.fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50, RNG: w.rng})
		defer w.open()
	case "stopped":
		assert.OK(w.t, markVerified(w.s))
		mustClose(w.t, w.s)
		defer w.open()
	}
	return readFiles(w.t, w.fs)
}

// fault is a change of one file.
type fault struct{ kind, name string }

// mixture is a data directory with faults.
type mixture struct {
	files      files
	badSectors map[string]int64
	faults     []fault
}

// add applies a fault and reports whether it changes anything.
func (m *mixture) add(f fault, older files, rng *rand.Rand) bool {
	b, exists := m.files[f.name]
	old, existed := older[f.name]
	switch {
	case !exists:
		return false
	case f.kind == "missing":
		delete(m.files, f.name)
	case f.kind == "older" && existed && !bytes.Equal(old, b):
		m.files[f.name] = old
	case f.kind == "older", len(b) == 0:
		return false
	case f.kind == "empty":
		m.files[f.name] = nil
	case f.kind == "truncated":
		m.files[f.name] = b[:rng.IntN(len(b))]
	case f.kind == "flipped":
		b = bytes.Clone(b)
		b[rng.IntN(len(b))] ^= 1 << rng.IntN(8)
		m.files[f.name] = b
	case f.kind == "unreadable":
		m.badSectors[path.Join(testDir, f.name)] = rng.Int64N(int64(len(b)))
	}
	m.faults = append(m.faults, f)
	return true
}

// count returns the number of faults in files whose names contain part.
func (m *mixture) count(part string) (n int) {
	for _, f := range m.faults {
		if strings.Contains(f.name, part) {
			n++
		}
	}
	return n
}

// outcome is the result of a start.
type outcome struct {
	refusal error
	clean   bool
	values  values
	// failed has the keys whose reads return an error.
	failed [mixtureKeys]bool
	// incomplete means that the store asks to be refilled.
	incomplete bool
}

// serves reports whether every key has the given value or fails.
func (o *outcome) serves(want values) bool {
	for i := range want {
		if !o.failed[i] && o.values[i] != want[i] {
			return false
		}
	}
	return true
}

// start opens the mixture and reads all keys. Like a node, it restarts if the store asks for a repair.
func (m *mixture) start(t *testing.T) (out outcome) {
	mem := m.files.disk(t)
	for range 2 {
		s, err := Open(testOptions(&badSectorFS{mem, m.badSectors}, 2))
		if err != nil {
			m.checkRefusal(t, err, readFiles(t, mem))
			return outcome{refusal: err}
		}
		incomplete, _, _ := s.Meta(MetaIncomplete)
		out = outcome{clean: s.CleanBoot(), incomplete: len(incomplete) > 0}
		for i := range mixtureKeys {
			r, err := s.Get(layeredRef(i))
			out.failed[i] = err != nil
			if len(r.Object.Versions) > 0 {
				out.values[i] = string(r.Object.Versions[0].Bytes)
			}
		}
		if err := s.Close(); !errors.Is(err, ErrNeedsRepair) {
			assert.OK(t, err)
			return out
		}
		mem = mem.CrashClone(vfs.CrashCloneCfg{})
		s.ops.Wait()
		closeFailed(s)
	}
	t.Errorf("%v: the repair has left damage", m.faults)
	return out
}

// closeFailed ends the goroutines of a failed store.
func closeFailed(s *Store) {
	defer func() { _ = recover() }() // pebble panics if Close has already closed it
	_ = s.db.Close()
}

func (m *mixture) checkRefusal(t *testing.T, err error, after files) {
	named := slices.ContainsFunc([]string{"journal-", "MANIFEST", "OPTIONS-", "marker.", ".sst", ".log", disk.IdentityName}, func(part string) bool {
		return strings.Contains(err.Error(), part)
	})
	if !named {
		t.Errorf("%v: the error names no file: %v", m.faults, err)
	}
	if m.count(".sst") > 1 {
		return // the loss of both copies of some metadata may show only when the database is open
	}
	for name, b := range m.files {
		if strings.HasPrefix(name, "db/") && !bytes.Equal(after[name], b) {
			t.Errorf("%v: %s was changed or deleted, although the start failed: %v", m.faults, name, err)
			return
		}
	}
}

// TestMixtures takes a data directory at two moments, and starts stores on the files of the later one,
// with faults and with the leftover files of the earlier one. Each start must serve all acknowledged
// writes, or fail for them.
//
// Two kinds of loss leave no evidence of which keys are affected. The store must then report an unclean
// start, so that the node compares itself with its peers:
//
//   - The journal has lost its last writes, and the file JOURNAL-END does not show them either, because
//     of a power failure or a second fault. A crash before those writes leaves the same files.
//   - Two tables are damaged, one with a replica and one with its index entry. The store must also
//     ask to be refilled.
func TestMixtures(t *testing.T) {
	moments := []string{"running", "crashed", "stopped"}
	for seed := *mixtureFirst; seed < *mixtureFirst+*mixtureSeeds; seed++ {
		first, second := moments[seed/3%3], moments[seed%3]
		t.Run(fmt.Sprint(seed, " ", first, " ", second), func(t *testing.T) {
			if (testing.Short() || underRace) && first != second {
				t.Skip("short mode, or race detector")
			}
			synctest.Test(t, func(t *testing.T) { testMixtures(t, uint64(seed), first, second) })
		})
	}
}

func testMixtures(t *testing.T, seed uint64, first, second string) {
	rng := rand.New(rand.NewPCG(seed, 1))
	w := &workload{t: t, rng: rng, fs: vfs.NewCrashableMem(), states: make([]values, 1)}
	w.open()
	w.run()
	older := w.moment(first)
	w.run()
	newer := w.moment(second)
	latest := w.states[len(w.states)-1]
	var lastSegment string
	for _, name := range newer.names() {
		if strings.HasPrefix(name, "db/journal-") && strings.HasSuffix(name, ".log") {
			lastSegment = name
		}
	}

	results := make(map[string]int)
	try := func(leftovers bool, faults ...fault) {
		m := &mixture{files: maps.Clone(newer), badSectors: make(map[string]int64)}
		if leftovers {
			m.files = newer.over(older)
		}
		for _, f := range faults {
			if !m.add(f, older, rng) {
				return
			}
		}
		// A power failure leaves the start of the last segment in JOURNAL-END, but no later entry.
		lostTail := second != "stopped" && m.count(lastSegment) > 0 &&
			(m.count("JOURNAL-END") > 0 || (second == "crashed" && len(m.files[lastSegment]) > 0))
		switch out := m.start(t); {
		case out.refusal != nil:
			results["refused"]++
			if len(faults) == 0 || (len(faults) == 1 && m.count(".sst") == 1 && faults[0].kind != "missing") {
				t.Errorf("%v, leftovers %t: %v", faults, leftovers, out.refusal)
			}
		case out.serves(latest):
			results["served"]++
			if m.count(".sst") == 0 && slices.Contains(out.failed[:], true) {
				t.Errorf("%v, leftovers %t: reads fail, although all tables are intact", faults, leftovers)
			}
		case !out.clean && lostTail && slices.ContainsFunc(w.states, out.serves):
			results["lost the end of the journal"]++
		case out.incomplete && m.count(".sst") > 1:
			results["lost unknown keys"]++
		default:
			t.Errorf("%v, leftovers %t: acknowledged writes are lost; clean start: %t", faults, leftovers, out.clean)
		}
	}

	try(false)
	try(true)
	var all, logs []fault
	for _, name := range newer.names() {
		for _, kind := range []string{"missing", "older", "empty", "truncated", "flipped", "unreadable"} {
			all = append(all, fault{kind, name})
		}
		if strings.HasSuffix(name, ".log") {
			logs = append(logs, fault{"missing", name})
		}
		if strings.Contains(name, "MANIFEST") {
			all = append(all, slices.Repeat([]fault{{"truncated", name}, {"flipped", name}}, 8)...)
		}
	}
	try(false, logs...)
	for _, f := range testenv.Sample(5, all) {
		try(rng.IntN(2) == 0, f)
	}
	for range testenv.Size(8, 40) {
		try(rng.IntN(2) == 0, all[rng.IntN(len(all))], all[rng.IntN(len(all))])
	}
	t.Log(results)
}
