package archive

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"dynamo/cmd/dynamo/internal/progress"
	"dynamo/cmd/dynamo/internal/storage"
	"dynamo/internal/assert"
	"dynamo/node/model/causal"
	"dynamo/node/schema"
)

// memory is a Storage that fails after a number of changes, and the test's clock.
type memory struct {
	t           *testing.T
	files       map[string][]byte
	changesLeft int
	now         time.Time
	// unreadable, if set, selects the reads that fail with EIO.
	unreadable func(name string) bool
	// cluster is the ID of the cluster that takes the backups.
	cluster string
	// before, if set, is called at the start of each call.
	before func()
}

const unlimited = 1 << 30

func newMemory(t *testing.T) *memory {
	return &memory{t: t, files: map[string][]byte{}, changesLeft: unlimited, now: time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC), cluster: "a"}
}

func (m *memory) call() {
	if m.before != nil {
		m.before()
	}
}

func (m *memory) change(f func()) error {
	m.call()
	m.changesLeft--
	if m.changesLeft < 0 {
		return syscall.ENOSPC
	}
	f()
	return nil
}

func (m *memory) Put(_ context.Context, name string, data []byte) error {
	return m.change(func() { m.files[name] = slices.Clone(data) })
}

func (m *memory) Delete(_ context.Context, name string) error {
	return m.change(func() { delete(m.files, name) })
}

func (m *memory) Read(_ context.Context, name string, offset, size int64) ([]byte, error) {
	m.call()
	if m.files[name] == nil {
		return nil, fs.ErrNotExist
	}
	if m.unreadable != nil && m.unreadable(name) {
		return nil, syscall.EIO
	}
	return m.files[name][offset : offset+size], nil
}

func (m *memory) List(context.Context, string) (files []storage.File, _ error) {
	m.call()
	for name, data := range m.files {
		files = append(files, storage.File{Name: name, Size: int64(len(data))})
	}
	return files, nil
}

func (m *memory) open() *Archive {
	a, err := Open(m.t.Context(), m)
	assert.OK(m.t, err)
	return a
}

func object(value string) []byte {
	o, _ := causal.Object{}.Put(nil, causal.Actor{Node: causal.NodeID{1}, Incarnation: 1, Seq: 1}, causal.Value{Bytes: []byte(value)})
	return causal.AppendObject(nil, o)
}

// begin starts a point an hour after the last one, and adds a key to it.
func (m *memory) begin(keyspace string, full bool) *Writer {
	w, err := m.tryBegin(keyspace, full)
	assert.OK(m.t, err)
	return w
}

func (m *memory) tryBegin(keyspace string, full bool) (*Writer, error) {
	m.now = m.now.Add(time.Hour)
	ctx, now, mode := m.t.Context(), m.now, Incremental
	if full {
		mode = Full
	}
	a, err := OpenForBackup(ctx, m)
	assert.OK(m.t, err)
	w, err := a.Begin(ctx, schema.BackupCatalog{ClusterID: m.cluster, Partitions: 2, Time: now}, []schema.BackupKeyspace{{Name: keyspace}}, mode, func(string, ...any) {})
	if err != nil {
		return nil, err
	}
	l := w.NewLayer(TreeID{keyspace, 0})
	return w, errors.Join(l.Set(ctx, []byte(now.String()), object("v"), causal.Hash{}), l.Commit(ctx))
}

func (m *memory) add(keyspace string, full bool) *Manifest {
	manifest, err := m.begin(keyspace, full).Finish(m.t.Context(), Outcome{})
	assert.OK(m.t, err)
	return manifest
}

// verify returns the ids of the usable points, and the number of damaged ones.
func (m *memory) verify() (usable []string, damaged int) {
	a := m.open()
	assert.OK(m.t, a.Verify(m.t.Context(), progress.New(io.Discard, "")))
	for _, p := range a.Points() {
		if p.Complete() {
			usable = append(usable, p.ID)
		} else if p.Finished {
			damaged++
		}
	}
	return usable, damaged
}

func (m *memory) expect(want ...string) {
	m.t.Helper()
	if got, damaged := m.verify(); !slices.Equal(got, want) || damaged > 0 {
		m.t.Fatalf("points %q and %d damaged ones, want %q", got, damaged, want)
	}
}

func (m *memory) prune(r Retention) error {
	a := m.open()
	return a.Prune(m.t.Context(), a.PlanPrune(r, m.now))
}

func TestVerifyFindsEveryDamagedByte(t *testing.T) {
	m := newMemory(t)
	first, second := m.add("ks", false), m.add("ks", false)
	// Verify adds a marker file, which is not part of the backup.
	for name, data := range maps.Clone(m.files) {
		for i := 0; i < len(data) && strings.Contains(name, second.ID); i++ {
			data[i] ^= 1
			if usable, damaged := m.verify(); damaged != 1 || !slices.Equal(usable, []string{first.ID}) {
				t.Fatalf("byte %d of %s: usable points %q", i, name, usable)
			}
			data[i] ^= 1
		}
	}
}

func TestUnreadableFileIsDamage(t *testing.T) {
	for _, file := range []string{startedFile, manifestFile, summaryFile, ".pack"} {
		m := newMemory(t)
		first, second := m.add("ks", false), m.add("ks", false)
		m.unreadable = func(name string) bool { return strings.Contains(name, second.ID) && strings.HasSuffix(name, file) }
		if usable, damaged := m.verify(); damaged != 1 || !slices.Equal(usable, []string{first.ID}) {
			t.Errorf("%s: usable points %q, %d damaged", file, usable, damaged)
		}
		if next := m.add("ks", false); next.Parent == second.ID {
			t.Errorf("%s: the backup extended the damaged point", file)
		}
	}
}

func TestOtherIOErrorsAreNotDamage(t *testing.T) {
	m := newMemory(t)
	first := m.add("ks", false)
	reads := 0
	m.unreadable = func(string) bool { reads++; return reads%3 == 0 }
	m.expect(first.ID)

	a, files := m.open(), len(m.files)
	m.unreadable = func(string) bool { return true }
	err := a.Verify(t.Context(), progress.New(io.Discard, ""))
	if !errors.Is(err, syscall.EIO) || !strings.Contains(err.Error(), "replace the disk") || len(m.files) != files {
		t.Errorf("with a failed disk: %v, %d new files", err, len(m.files)-files)
	}
}

func TestMissingPackStartsNewChain(t *testing.T) {
	m := newMemory(t)
	first, _ := m.add("ks", false), m.add("ks", false)
	delete(m.files, first.Packs[0].name())
	third := m.add("ks", false)
	if usable, damaged := m.verify(); damaged != 2 || !slices.Equal(usable, []string{third.ID}) {
		t.Errorf("usable points %q, %d damaged", usable, damaged)
	}
}

func TestBackupAndPruneAfterFailedVerify(t *testing.T) {
	m := newMemory(t)
	sound, broken := m.add("ks", true), m.add("ks", true)
	m.files[broken.Packs[0].name()][0] ^= 1
	m.verify()
	assert.OK(m.t, m.prune(Retention{Last: 1}))
	if m.open().byID[sound.ID] == nil {
		t.Error("prune deleted the last sound point")
	}
	next := m.add("ks", false)
	if next.Parent != "" {
		t.Error("the backup extended the damaged chain")
	}
	assert.OK(m.t, m.prune(Retention{Last: 1}))
	m.expect(next.ID)
	if len(m.open().points) != 1 {
		t.Error("prune left files of the damaged point")
	}
}

func TestVerifyMarksDamagedManifestOfAncestor(t *testing.T) {
	m := newMemory(t)
	m.history()
	m.files[pointFile(m.open().points[0].ID, manifestFile)][0] ^= 1
	m.verify()
	if m.add("ks", false).Parent != "" {
		t.Error("the backup extended the damaged chain")
	}
}

func TestDamageMarker(t *testing.T) {
	m := newMemory(t)
	first, second := m.add("ks", false), m.add("ks", false)
	pack := m.files[first.Packs[0].name()]
	pack[0] ^= 1
	m.changesLeft = 0
	var log strings.Builder
	assert.OK(m.t, m.open().Verify(t.Context(), progress.New(&log, "")))
	if !strings.Contains(log.String(), "--full") {
		t.Errorf("no advice for a read-only location: %q", log.String())
	}

	m.changesLeft = unlimited
	m.verify()
	a := m.open()
	if a.byID[second.ID].Complete() {
		t.Error("the increment of a damaged point is complete")
	}
	if _, err := a.Salvage(t.Context(), a.byID[second.ID]); err != nil {
		t.Errorf("the intact parts cannot be read: %v", err)
	}

	pack[0] ^= 1
	m.expect(first.ID, second.ID)
	if !m.open().byID[second.ID].Complete() {
		t.Error("the marker remains after the file was repaired")
	}
}

func TestFullDisk(t *testing.T) {
	for files := range 3 {
		m := newMemory(t)
		first, w := m.add("ks", false), m.begin("ks", false)
		m.changesLeft = files
		if _, err := w.Finish(t.Context(), Outcome{}); !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("got %v, want a full disk", err)
		}
		m.expect(first.ID)
		m.changesLeft = unlimited
		resumed := m.add("ks", false)
		assert.OK(m.t, m.prune(Retention{Last: 1}))
		m.expect(first.ID, resumed.ID)
		if len(resumed.Packs) != 1+min(files, 1) {
			t.Errorf("the resumed point has %d packs, want %d", len(resumed.Packs), 1+min(files, 1))
		}
	}
}

func TestLargeLayersAreReadInPasses(t *testing.T) {
	m, id := newMemory(t), TreeID{"ks", 1}
	var previous causal.Hash
	for _, value := range [][]byte{object("old"), object(strings.Repeat("new", 20))} {
		w := m.begin("ks", false)
		l := w.NewLayer(id)
		for i := range maxKeysInMemory + 1 {
			assert.OK(m.t, l.Set(t.Context(), fmt.Append(nil, i), value, previous))
		}
		assert.OK(m.t, l.Commit(t.Context()))
		_, err := w.Finish(t.Context(), Outcome{})
		assert.OK(m.t, err)
		previous = causal.HashOf(value)
	}
	a, count := m.open(), 0
	s, err := a.Salvage(t.Context(), a.Points()[1])
	assert.OK(m.t, err)
	loss, err := s.Objects(t.Context(), id, nil, func(entries []Entry) error {
		count += len(slices.DeleteFunc(entries, func(e Entry) bool { return causal.HashOf(e.Object) != previous }))
		return nil
	})
	assert.OK(m.t, errors.Join(err, loss.Cause))
	if count != maxKeysInMemory+1 {
		t.Errorf("read %d new values", count)
	}
}

func TestPruneKeepsWholeChains(t *testing.T) {
	m := newMemory(t)
	only := m.add("other", true).ID
	m.add("ks", true)
	full, increment, last := m.add("ks", true).ID, m.add("ks", false).ID, m.add("ks", true).ID
	for _, r := range []Retention{{Last: 2}, {Within: time.Hour}} {
		assert.OK(m.t, m.prune(r))
		m.expect(only, full, increment, last)
	}
	m.now = m.now.AddDate(1, 0, 0)
	assert.OK(m.t, m.prune(Retention{Within: time.Hour}))
	m.expect(only, last)
}

func TestPruneKeepsIncompletePoints(t *testing.T) {
	m := newMemory(t)
	want := []string{m.add("ks", true).ID}
	for range 2 {
		incomplete, err := m.begin("ks", true).Finish(t.Context(), Outcome{Incomplete: []string{"ks"}})
		assert.OK(t, err)
		want = append(want, incomplete.ID)
	}
	want = append(want, m.add("other", true).ID)
	assert.OK(t, m.prune(Retention{Last: 1}))
	for _, id := range want {
		if m.open().byID[id] == nil {
			t.Errorf("prune has deleted %s of %q", id, want)
		}
	}
	last := m.add("ks", true).ID
	assert.OK(t, m.prune(Retention{Last: 1}))
	if points := m.open().Points(); len(points) != 2 || points[1].ID != last {
		t.Errorf("%d points stay beside a later complete one", len(points))
	}
}

func TestPruneCountsForEachClusterAndKeyspace(t *testing.T) {
	m := newMemory(t)
	m.add("weekly", true)
	weekly1, weekly2 := m.add("weekly", true).ID, m.add("weekly", true).ID
	m.add("ks", true)
	lost1, lost2 := m.add("ks", true).ID, m.add("ks", true).ID
	m.cluster = "rebuilt"
	if first := m.add("ks", false); first.Parent != "" {
		t.Error("the rebuilt cluster extended the chain of the lost one")
	}
	rebuilt1, rebuilt2 := m.add("ks", true).ID, m.add("ks", true).ID
	assert.OK(m.t, m.prune(Retention{Last: 2}))
	m.expect(weekly1, weekly2, lost1, lost2, rebuilt1, rebuilt2)
	assert.OK(m.t, m.prune(Retention{Within: time.Hour}))
	m.expect(weekly2, lost2, rebuilt1, rebuilt2)
	assert.OK(m.t, m.prune(Retention{DropCluster: "a"}))
	m.expect(rebuilt1, rebuilt2)
}

func TestPruneDuringBackup(t *testing.T) {
	for _, late := range []bool{false, true} {
		m := newMemory(t)
		first, running, last := m.add("ks", false), m.begin("ks", false), m.add("ks", true)
		if late {
			m.now = m.now.Add(resumeWindow)
		}
		assert.OK(m.t, m.prune(Retention{Last: 1}))
		switch finished, err := running.Finish(t.Context(), Outcome{}); {
		case late && errors.Is(err, ErrDeleted):
			m.expect(last.ID)
		case !late && err == nil:
			m.expect(first.ID, finished.ID, last.ID)
		default:
			t.Errorf("late=%t: %v", late, err)
		}
	}
}

func TestPruneResumes(t *testing.T) {
	for deletes := range 8 {
		m := newMemory(t)
		first, _, last := m.add("ks", false), m.add("ks", false), m.add("ks", true)
		foreign := pointFile(first.ID+"-copy", "000000.pack")
		m.files[foreign] = nil
		m.changesLeft = deletes
		err := m.prune(Retention{Last: 1})
		if _, damaged := m.verify(); err == nil || damaged > 0 {
			t.Fatalf("after %d deletes: error %v, %d damaged points", deletes, err, damaged)
		}
		m.changesLeft = unlimited
		assert.OK(m.t, m.prune(Retention{Last: 1}))
		want := append([]string{foreign}, m.open().byID[last.ID].files...)
		if got := slices.Sorted(maps.Keys(m.files)); !slices.Equal(got, want) {
			t.Errorf("after %d deletes: files %q, want %q", deletes, got, want)
		}
	}
}

func FuzzDecode(f *testing.F) {
	const id = "20270101T000000.000Z-00000000"
	f.Add([]byte(`{"id":"` + id + `","partitions":1,"packs":[{"contents":{"file":"points/` + id + `/0.pack","size":4}}]}`))
	f.Add(appendEntry(nil, []byte("k"), object("v")))
	encoder, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithEncoderLevel(zstd.SpeedFastest))
	assert.OK(f, err)
	f.Fuzz(func(t *testing.T, b []byte) {
		if entries, err := decodeEntries(b); err == nil {
			var again []byte
			for _, e := range entries {
				again = appendEntry(again, e.Key, e.Object)
			}
			if !slices.Equal(again, b) {
				t.Errorf("%x was encoded again as %x", b, again)
			}
		}
		m := newMemory(t)
		m.files[pointFile(id, manifestFile)] = fmt.Appendln(slices.Clip(b), checksumPrefix+checksum(b))
		m.files[pointFile(id, "0.pack")] = make([]byte, footerBytes+4)
		summary := encoder.EncodeAll(b, nil)
		sum := sha256.Sum256(summary)
		m.files[pointFile(id, summaryFile)] = append(summary, sum[:]...)
		if a, err := Open(t.Context(), m); err == nil {
			_, _ = a.Salvage(t.Context(), a.points[0]) // any result but a panic is right
			m.verify()
			assert.OK(m.t, m.prune(Retention{Last: 1}))
		}
	})
}
