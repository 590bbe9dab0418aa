package journal

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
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

	"dynamo/node/disk"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func open(fs vfs.FS, dir string) (j *Journal, entries []string, err error) {
	j, err = Open(Options{
		FS: fs, Dir: dir, Salt: rand.Uint64(), SyncInterval: time.Hour,
		Watch: &disk.SyncWatch{}, Now: time.Now, OnError: func(err error) error { return err },
	}, func(entry []byte) error {
		entries = append(entries, string(entry))
		return nil
	})
	return j, entries, err
}

func mustOpen(t *testing.T, fs vfs.FS, dir string) (*Journal, []string) {
	t.Helper()
	j, entries, err := open(fs, dir)
	must(t, err)
	t.Cleanup(func() { j.Abort(ErrClosed) })
	return j, entries
}

func wantEntries(t *testing.T, fs vfs.FS, dir string, want ...string) {
	t.Helper()
	if _, got := mustOpen(t, fs, dir); !slices.Equal(got, want) {
		t.Fatalf("replayed %.8q, want %.8q", got, want)
	}
}

// appendSynced writes each entry in a group of its own.
func appendSynced(t *testing.T, j *Journal, entries ...string) {
	t.Helper()
	for _, e := range entries {
		must(t, j.Sync(j.Append([]byte(e))))
	}
}

func crash(fs *vfs.MemFS) *vfs.MemFS { return fs.CrashClone(vfs.CrashCloneCfg{}) }

func list(t *testing.T, fs vfs.FS) []string {
	t.Helper()
	names, err := fs.List("/")
	must(t, err)
	slices.Sort(names)
	return names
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
	must(t, err)
	t.Cleanup(func() { must(t, f.Close()) })
	return f.Fd()
}

func TestPowerFailureAtEveryOperation(t *testing.T) {
	type image struct {
		fs              *vfs.MemFS
		released, acked int
	}
	var (
		mu              sync.Mutex
		images          []image
		released, acked atomic.Int64
		all             []string
	)
	mem, rng := vfs.NewCrashableMem(), rand.New(rand.NewPCG(1, 2))
	j, _ := mustOpen(t, errorfs.Wrap(diskLikeFS{mem, scratchFd(t)}, errorfs.InjectorFunc(func(errorfs.Op) error {
		mu.Lock()
		defer mu.Unlock()
		for _, percent := range []int{0, 50, 100} {
			n := int(acked.Load())
			fs := mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: percent, RNG: rng})
			images = append(images, image{fs, int(released.Load()), n})
		}
		return nil
	})), "/")
	sealed := 0
	for i, step := range "ww-w-wRw-Rww" {
		switch step {
		case 'w':
			all = append(all, fmt.Sprint(i), fmt.Sprint(i, strings.Repeat("x", 9000)))
			j.Append([]byte(all[len(all)-2]))
			appendSynced(t, j, all[len(all)-1])
			acked.Store(int64(len(all)))
		case '-':
			must(t, j.Seal())
			sealed = len(all)
		case 'R':
			released.Store(int64(sealed))
			must(t, j.Release())
		}
	}
	must(t, j.Close())

	for i, im := range images {
		j, got := mustOpen(t, im.fs, "/")
		from := im.released
		if len(got) > 0 {
			from = slices.Index(all, got[0])
		}
		if to := from + len(got); from > im.released || to < im.acked || !slices.Equal(got, all[from:to]) {
			t.Fatalf("image %d has entries %d to %d, want at least %d to %d", i, from, to, im.released, im.acked)
		}
		// A torn group must not count as damage once another segment follows it.
		appendSynced(t, j, "next")
		wantEntries(t, crash(im.fs), "/", append(got, "next")...)
		images[i] = image{}
	}
}

func TestDamageIsReported(t *testing.T) {
	mem := vfs.NewCrashableMem()
	j, _ := mustOpen(t, mem, "/")
	appendSynced(t, j, "a", "b")
	must(t, j.Seal())
	appendSynced(t, j, "c", "d")
	killed := crash(mem)
	must(t, j.Close())

	for _, source := range []*vfs.MemFS{killed, mem} {
		for n, name := range list(t, source) {
			content, err := disk.ReadFile(source, name, blockBytes)
			must(t, err)
			for i := range content {
				fs, damaged := crash(source), bytes.Clone(content)
				damaged[i] ^= 1 << (i % 8)
				must(t, disk.ReplaceFile(fs, "/", name, damaged))
				if source == killed && n == 1 && i >= len(content)/2 {
					wantEntries(t, fs, "/", "a", "b", "c") // the last group looks torn
				} else if _, _, err := open(fs, "/"); !errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(), name) {
					t.Fatalf("byte %d of %s: %v", i, name, err)
				}
			}
		}
	}
	must(t, mem.Remove(list(t, mem)[1]))
	if _, _, err := open(mem, "/"); !errors.Is(err, ErrCorrupt) {
		t.Errorf("missing segment: %v", err)
	}
}

func TestLargeDamagedRangeIsReported(t *testing.T) {
	for gap := readBytes; gap < readBytes+2*headerBytes; gap++ { // the tag straddles two reads
		b := append(make([]byte, gap), encodeGroup(int64(gap), "a")...)
		if _, err := decode(b); !errors.Is(err, ErrCorrupt) {
			t.Errorf("group after %d zeros: %v", gap, err)
		}
	}
}

func TestFileReuse(t *testing.T) {
	fs := vfs.NewCrashableMem()
	j, _ := mustOpen(t, fs, "/")
	appendSynced(t, j, "a", "b", "c")
	size := j.Stats().DiskBytes
	must(t, errors.Join(j.Seal(), j.Release()))
	appendSynced(t, j, "d")
	if st := j.Stats(); st.DiskBytes != size || st.EntryBytes != 2 || len(list(t, fs)) != 1 {
		t.Errorf("%+v in %q, want one file of %d bytes", st, list(t, fs), size)
	}
	wantEntries(t, crash(fs), "/", "d")
	must(t, errors.Join(j.Seal(), j.Release()))
	j.DropSpare()
	if names := list(t, fs); len(names) > 0 || j.Stats().DiskBytes > 0 {
		t.Errorf("%q remain", names)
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
			if op.Kind == tt.op && !failed.Swap(true) {
				return tt.err
			}
			return nil
		})), dir)
		appendSynced(t, j, "a", "b")
		if !failed.Load() || j.file.direct != disk.NoSpace(tt.err) {
			t.Errorf("%v: injected %t, direct I/O %t", tt, failed.Load(), j.file.direct)
		}
		must(t, j.Close())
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
					err = errors.Join(err, j.Seal())
				}
				if err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	must(t, j.Close())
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
	must(t, disk.ReplaceFile(fs, "/", "journal-000000000019-0123456789abcdef.log", b))
	if j, got := mustOpen(t, fs, "/"); !slices.Equal(got, []string{"a", "", "bc"}) || j.Last() != 21 {
		t.Errorf("replayed %q up to entry %d", got, j.Last())
	}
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
			if err != nil && !errors.Is(err, ErrCorrupt) || len(got) == 0 || got[0] != "first" {
				t.Fatalf("%q, %v", got, err)
			}
		}
	})
}
