package journal

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"dynamo/internal/assert"
	"dynamo/node/storage/disk"
	"dynamo/node/storage/store/internal/hang"
)

// salts gives each Open a new salt. The tests of this package do not run in parallel.
var salts = rand.New(rand.NewPCG(1, 3))

func testOptions(fs vfs.FS, dir string, start Position) Options {
	return Options{
		FS: fs, Dir: dir, Logger: slog.New(slog.DiscardHandler), Start: start, Salt: salts.Uint64(), SyncInterval: time.Hour,
		Preamble: func(salt uint64) []byte { return fmt.Appendf(nil, "preamble %016x", salt) },
		Watch:    &hang.Watch{}, OnError: func(err error) error { return err },
	}
}

func open(fs vfs.FS, dir string, start Position) (j *Journal, entries []string, err error) {
	j, err = Open(testOptions(fs, dir, start), func(entry []byte) error {
		entries = append(entries, string(entry))
		return nil
	})
	return j, entries, err
}

func mustOpenAt(t *testing.T, fs vfs.FS, dir string, start Position) (*Journal, []string) {
	t.Helper()
	j, entries, err := open(fs, dir, start)
	assert.OK(t, err)
	t.Cleanup(func() { j.Abort(ErrClosed) })
	return j, entries
}

func mustOpen(t *testing.T, fs vfs.FS, dir string) (*Journal, []string) {
	t.Helper()
	return mustOpenAt(t, fs, dir, Position{})
}

func mustSeal(t *testing.T, j *Journal) Position {
	t.Helper()
	p, err := j.Seal()
	assert.OK(t, err)
	return p
}

func wantEntries(t *testing.T, fs vfs.FS, dir string, want ...string) {
	t.Helper()
	wantEntriesAt(t, fs, dir, Position{}, want...)
}

func wantEntriesAt(t *testing.T, fs vfs.FS, dir string, start Position, want ...string) {
	t.Helper()
	if _, got := mustOpenAt(t, fs, dir, start); !slices.Equal(got, want) {
		t.Fatalf("replayed %.8q, want %.8q", got, want)
	}
}

// appendSynced writes each entry in a group of its own.
func appendSynced(t *testing.T, j *Journal, entries ...string) {
	t.Helper()
	for _, e := range entries {
		assert.OK(t, j.Sync(j.Append([]byte(e))))
	}
}

func crash(fs *vfs.MemFS) *vfs.MemFS { return fs.CrashClone(vfs.CrashCloneCfg{}) }

// kill returns the disk after the process was killed, or a copy of it.
func kill(fs *vfs.MemFS) *vfs.MemFS {
	return fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(1, 1))})
}

// list returns the names of the segments and spare files.
func list(t *testing.T, fs vfs.FS) []string {
	t.Helper()
	names, err := fs.List("/")
	assert.OK(t, err)
	slices.Sort(names)
	return slices.DeleteFunc(names, func(name string) bool { return name == endName })
}

// diskLikeFS lends the descriptor of a real file to files in memory, so that they get padding and
// zero fill.
type diskLikeFS struct {
	vfs.FS
	fd uintptr
}

type diskLikeFile struct {
	vfs.File
	fd uintptr
}

func (f diskLikeFile) Fd() uintptr { return f.fd }

func (d diskLikeFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := d.FS.Create(name, c)
	return diskLikeFile{f, d.fd}, err
}

func (d diskLikeFS) ReuseForWrite(from, to string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := d.FS.ReuseForWrite(from, to, c)
	return diskLikeFile{f, d.fd}, err
}

func scratchFd(t *testing.T) uintptr {
	f, err := os.Create(filepath.Join(t.TempDir(), "scratch"))
	assert.OK(t, err)
	t.Cleanup(func() { assert.OK(t, f.Close()) })
	return f.Fd()
}

func TestPowerFailureAtEveryOperation(t *testing.T) {
	type image struct {
		fs              *vfs.MemFS
		start           Position
		released, acked int
	}
	var (
		mu     sync.Mutex
		images []image
		// start is the position after the released entries.
		start    Position
		released int
		acked    atomic.Int64
		all      []string
	)
	mem, rng := vfs.NewCrashableMem(), rand.New(rand.NewPCG(1, 2))
	j, _ := mustOpen(t, errorfs.Wrap(diskLikeFS{mem, scratchFd(t)}, errorfs.InjectorFunc(func(errorfs.Op) error {
		mu.Lock()
		defer mu.Unlock()
		for _, percent := range []int{0, 50, 100} {
			n := int(acked.Load())
			fs := mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: percent, RNG: rng})
			images = append(images, image{fs, start, released, n})
		}
		return nil
	})), "/")
	sealed, sealedAt := 0, Position{}
	for i, step := range "ww-w-wRw-Rww" {
		switch step {
		case 'w':
			all = append(all, fmt.Sprint(i), fmt.Sprint(i, strings.Repeat("x", 9000)))
			j.Append([]byte(all[len(all)-2]))
			appendSynced(t, j, all[len(all)-1])
			acked.Store(int64(len(all)))
		case '-':
			sealed, sealedAt = len(all), mustSeal(t, j)
		case 'R':
			mu.Lock()
			released, start = sealed, sealedAt
			mu.Unlock()
			assert.OK(t, j.Release())
		}
	}
	assert.OK(t, j.Close())

	for i, im := range images {
		j, got := mustOpenAt(t, im.fs, "/", im.start)
		if to := im.released + len(got); to < im.acked || !slices.Equal(got, all[im.released:to]) {
			t.Fatalf("image %d has %d entries, want those from %d to at least %d", i, len(got), im.released, im.acked)
		}
		// A torn group must not count as damage once another segment follows it.
		appendSynced(t, j, "next")
		wantEntriesAt(t, crash(im.fs), "/", im.start, append(got, "next")...)
		images[i] = image{}
	}
}

func TestDamageIsReported(t *testing.T) {
	mem := vfs.NewCrashableMem()
	j, _ := mustOpen(t, mem, "/")
	start := mustSeal(t, j)
	appendSynced(t, j, "a", "b")
	mustSeal(t, j)
	appendSynced(t, j, "c", "d")
	powerFailed := crash(mem)
	assert.OK(t, j.Close())
	killed := kill(mem)
	assert.OK(t, errors.Join(killed.Remove(list(t, killed)[2]), disk.SyncDir(killed, "/"))) // the segment of Close

	for _, source := range []*vfs.MemFS{powerFailed, killed, mem} {
		for n, name := range list(t, source)[:2] {
			content, err := disk.ReadFile(source, name, blockBytes)
			assert.OK(t, err)
			for i := range content {
				fs, damaged := crash(source), bytes.Clone(content)
				damaged[i] ^= 1 << (i % 8)
				assert.OK(t, disk.ReplaceFile(fs, "/", name, damaged))
				if source == powerFailed && n == 1 && i >= len(content)-headerBytes-2 {
					wantEntriesAt(t, fs, "/", start, "a", "b", "c") // the last group looks torn
				} else if _, _, err := open(fs, "/", start); !errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(), name) {
					t.Fatalf("byte %d of %s: %v", i, name, err)
				}
			}
			for how, lose := range map[string]func(vfs.FS) error{
				"missing": func(fs vfs.FS) error { return fs.Remove(name) },
				"empty":   func(fs vfs.FS) error { return disk.ReplaceFile(fs, "/", name, nil) },
			} {
				fs := crash(source)
				assert.OK(t, lose(fs))
				if _, _, err := open(fs, "/", start); !errors.Is(err, ErrCorrupt) {
					t.Errorf("%s is %s: got %v, want ErrCorrupt", name, how, err)
				}
			}
		}
	}
}

// writeOldSegment writes a segment as release 0.3 does, without a preamble.
func writeOldSegment(t *testing.T, fs vfs.FS, first uint64, entries ...string) string {
	t.Helper()
	name := segment{first: first, tag: testTag}.name()
	assert.OK(t, disk.ReplaceFile(fs, "/", name, encodeGroup(0, entries...)))
	return name
}

func TestSegmentsMustContinueThePosition(t *testing.T) {
	mem := vfs.NewCrashableMem()
	j, _ := mustOpen(t, mem, "/")
	old := mustSeal(t, j)
	appendSynced(t, j, "a")
	start := mustSeal(t, j)
	appendSynced(t, j, "b")
	unreleased, next := crash(mem), start.First+2
	assert.OK(t, j.Release())
	killed := crash(mem)
	assert.OK(t, j.Close())
	refused := func(t *testing.T, fs vfs.FS, start Position, name string) {
		t.Helper()
		before := list(t, fs)
		if _, _, err := open(fs, "/", start); !errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(), name) {
			t.Errorf("got %v, want ErrCorrupt for %s", err, name)
		}
		if after := list(t, fs); !slices.Equal(before, after) {
			t.Errorf("Open changed %q to %q", before, after)
		}
	}

	t.Run("released segment", func(t *testing.T) {
		wantEntriesAt(t, unreleased, "/", start, "b")
		if names := list(t, unreleased); len(names) != 1 {
			t.Errorf("%q remain", names)
		}
	})
	t.Run("older position", func(t *testing.T) { refused(t, crash(killed), old, old.segment().name()) })
	t.Run("no position", func(t *testing.T) { refused(t, crash(killed), Position{}, start.segment().name()) })
	t.Run("another journal", func(t *testing.T) {
		refused(t, crash(killed), Position{start.Salt + 1, start.First}, start.segment().name())
	})
	t.Run("replayed but not released by 0.3", func(t *testing.T) {
		wantEntriesAt(t, crash(killed), "/", Position{Salt: start.Salt}, "b")
	})
	t.Run("continued by 0.3", func(t *testing.T) {
		fs := crash(killed)
		writeOldSegment(t, fs, next, "c")
		wantEntriesAt(t, fs, "/", start, "b", "c")
	})
	t.Run("continued by 0.3 after a gap", func(t *testing.T) {
		fs := crash(killed)
		refused(t, fs, start, writeOldSegment(t, fs, next+1, "d"))
	})
	t.Run("leftovers of 0.3", func(t *testing.T) {
		fs := crash(mem)
		names := []string{writeOldSegment(t, fs, 1, "x"), writeOldSegment(t, fs, start.First, "y"), writeOldSegment(t, fs, next, "z")}
		wantEntriesAt(t, fs, "/", start, "b")
		for _, name := range names {
			if _, err := fs.Stat(name + ignoredSuffix); err != nil {
				t.Error(err)
			}
		}
	})
}

func TestLargeDamagedRangeIsReported(t *testing.T) {
	for gap := readBytes; gap < readBytes+2*headerBytes; gap++ { // the tag straddles two reads
		b := append(make([]byte, gap), encodeGroup(int64(gap), "a")...)
		if _, err := decode(b); !errors.Is(err, ErrCorrupt) {
			t.Errorf("group after %d zeros: %v", gap, err)
		}
	}
}

// A Seal of an idle journal returns the segment that Open found. The next write seals that one too.
func TestReleaseKeepsThePosition(t *testing.T) {
	fs := vfs.NewCrashableMem()
	j, _ := mustOpen(t, fs, "/")
	start := mustSeal(t, j)
	assert.OK(t, j.Close())
	j, _ = mustOpenAt(t, fs, "/", start)
	start = mustSeal(t, j)
	appendSynced(t, j, "a")
	assert.OK(t, j.Release())
	wantEntriesAt(t, crash(fs), "/", start, "a")
}

func TestFileReuse(t *testing.T) {
	fs := vfs.NewCrashableMem()
	j, _ := mustOpen(t, fs, "/")
	appendSynced(t, j, "a", "b", strings.Repeat("c", blockBytes))
	size := j.Stats().DiskBytes
	mustSeal(t, j)
	assert.OK(t, j.Release())
	appendSynced(t, j, "d")
	start := mustSeal(t, j)
	assert.OK(t, j.Release())
	j.DropSpare()
	appendSynced(t, j, "e")
	if st := j.Stats(); st.DiskBytes != size || st.EntryBytes != 2 || len(list(t, fs)) != 1 {
		t.Errorf("%+v in %q, want one file of %d bytes", st, list(t, fs), size)
	}
	wantEntriesAt(t, crash(fs), "/", start, "e")
	start = mustSeal(t, j)
	assert.OK(t, j.Release())
	j.DropSpare()
	if st := j.Stats(); len(list(t, fs)) != 1 || st.DiskBytes > blockBytes || st.EntryBytes > 0 {
		t.Errorf("%+v in %q, want only a preamble", st, list(t, fs))
	}
	if again := mustSeal(t, j); again != start {
		t.Errorf("a Seal without entries moved the position from %v to %v", start, again)
	}
}

func TestOptionalWritesMayFail(t *testing.T) {
	if !setDirectIO(scratchFd(t), true) {
		t.Skip("the file system has no direct I/O")
	}
	for _, tt := range []struct {
		op  errorfs.OpKind
		err error
	}{
		{errorfs.OpFileWrite, syscall.EINVAL},
		{errorfs.OpFileWrite, syscall.EOPNOTSUPP},
		{errorfs.OpFileWriteAt, syscall.EINVAL},
		{errorfs.OpFileWriteAt, syscall.ENOSPC},
	} {
		var failed atomic.Bool
		dir := t.TempDir()
		j, _ := mustOpen(t, errorfs.Wrap(vfs.Default, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == tt.op && strings.HasSuffix(op.Path, ".log") && !failed.Swap(true) {
				return tt.err
			}
			return nil
		})), dir)
		appendSynced(t, j, "a", "b")
		if !failed.Load() || j.file.direct != disk.NoSpace(tt.err) {
			t.Errorf("%v: injected %t, direct I/O %t", tt, failed.Load(), j.file.direct)
		}
		assert.OK(t, j.Close())
		wantEntries(t, vfs.Default, dir, "a", "b")
	}
}

func TestSyncInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewCrashableMem()
		j, _ := mustOpen(t, fs, "/")
		j.Append([]byte("a"))
		time.Sleep(j.opts.SyncInterval - time.Second)
		wantEntries(t, crash(fs), "/")
		time.Sleep(2 * time.Second)
		wantEntries(t, crash(fs), "/", "a")
	})
}

func TestConcurrentWriters(t *testing.T) {
	const writers, each = 8, 25
	dir := t.TempDir()
	j, _ := mustOpen(t, vfs.Default, dir)
	want := make([]string, writers*each)
	var wg sync.WaitGroup
	for w := range writers {
		wg.Go(func() {
			for i := range each {
				entry := strings.Repeat(fmt.Sprint(w), i*i*i)
				seq := j.Append([]byte(entry))
				want[seq-1] = entry
				err := j.Sync(seq)
				if w == 0 && i%8 == 0 {
					_, sealErr := j.Seal()
					err = errors.Join(err, sealErr)
				}
				if err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	assert.OK(t, j.Close())
	wantEntries(t, vfs.Default, dir, want...)
}

const testTag = 0x0123456789abcdef

func encodeGroup(offset int64, entries ...string) []byte {
	b := make([]byte, headerBytes)
	for _, e := range entries {
		b = appendEntry(b, []byte(e))
	}
	return finishGroup(slices.Grow(b, 3), testTag, offset, 3)
}

func decode(b []byte) (entries []string, err error) {
	err = readSegment(bytes.NewReader(b), &segment{tag: testTag, fileBytes: int64(len(b))}, func(e []byte) error {
		entries = append(entries, string(e))
		return nil
	})
	return entries, err
}

func TestVersion1(t *testing.T) {
	const stored = "0123456789abcdef25c897a700000003000000030161000000000123456789abcdef5336de0d0000000300000003026263000000"
	b := encodeGroup(0, "a", "")
	b = append(b, encodeGroup(int64(len(b)), "bc")...)
	if got := hex.EncodeToString(b); got != stored {
		t.Fatalf("the encoding has changed: %s", got)
	}
	fs := vfs.NewMem()
	assert.OK(t, disk.ReplaceFile(fs, "/", "journal-000000000019-0123456789abcdef.log", b))
	if j, got := mustOpen(t, fs, "/"); !slices.Equal(got, []string{"a", "", "bc"}) || mustSeal(t, j).First != 22 {
		t.Errorf("replayed %q, continued in %q", got, list(t, fs))
	}
}

func TestEndVersion1(t *testing.T) {
	const stored = "010123456789abcdef0000000000000013f05e2617"
	b := appendEnd(nil, testTag, 19)
	if got := hex.EncodeToString(b); got != stored {
		t.Fatalf("the encoding has changed: %s", got)
	}
	if own, other := decodeEnd(b, testTag), decodeEnd(b, testTag+1); own != 19 || other != 0 {
		t.Errorf("got entry %d, and %d for another journal; want 19 and 0", own, other)
	}
}

func FuzzDecodeEnd(f *testing.F) {
	f.Add(appendEnd(nil, testTag, 19))
	f.Fuzz(func(t *testing.T, b []byte) {
		if entry := decodeEnd(b, testTag); entry > 0 && !bytes.Equal(b, appendEnd(nil, testTag, entry)) {
			t.Errorf("%x was accepted", b)
		}
	})
}

// FuzzReadSegment appends arbitrary bytes to a valid group, as they are and under a valid header.
func FuzzReadSegment(f *testing.F) {
	first := encodeGroup(0, "first")
	f.Add(encodeGroup(int64(len(first)), "a", "b"))
	f.Add([]byte{1, 'a', 0xff})
	f.Fuzz(func(t *testing.T, b []byte) {
		framed := finishGroup(append(make([]byte, headerBytes), b...), testTag, int64(len(first)), 0)
		for _, tail := range [][]byte{b, framed} {
			got, err := decode(slices.Concat(first, tail))
			if (err != nil && !errors.Is(err, ErrCorrupt)) || len(got) == 0 || got[0] != "first" {
				t.Fatalf("%q, %v", got, err)
			}
		}
	})
}
