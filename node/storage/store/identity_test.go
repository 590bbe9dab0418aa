package store

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/internal/assert"
	"dynamo/node/model/causal"
	"dynamo/node/model/record"
	"dynamo/node/storage/disk"
)

// reboot reopens the store after a crash, or after verifying its trees and closing it cleanly.
func reboot(t *testing.T, s *Store, fs *vfs.MemFS, crash bool) (*Store, *vfs.MemFS) {
	t.Helper()
	if crash {
		fs = fs.CrashClone(vfs.CrashCloneCfg{})
	} else {
		assert.OK(t, markVerified(s))
		mustClose(t, s)
	}
	return mustOpen(t, testOptions(fs, 99)), fs
}

func TestIncarnationIncreasesOnlyAfterCrash(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := mustOpen(t, testOptions(fs, 1))
	node := s.Identity().Node
	if id := s.Identity(); id.Incarnation != 1 || id.Boot != 1 || node == (causal.NodeID{}) || s.CleanBoot() {
		t.Fatalf("first boot %+v, clean %t", id, s.CleanBoot())
	}
	for i, crash := range []bool{
		false, true,
		true, // counts as a crash even without a write in between
		false, false,
	} {
		was := s.Identity()
		if i%2 == 0 {
			mustUpdate(t, s, own(0, 1, numberedKey(i)), Sync, write("v"))
		}
		s, fs = reboot(t, s, fs, crash)
		is := s.Identity()
		if is.Node != node || is.Boot != was.Boot+1 || s.CleanBoot() == crash || is.Incarnation > was.Incarnation != crash {
			t.Fatalf("step %d: %+v after %+v, clean %t", i, is, was, s.CleanBoot())
		}
	}
}

// A machine restored from a snapshot boots twice from the same state, possibly without a peer that
// could detect it.
func TestRestoredSnapshotGetsDistinctIncarnation(t *testing.T) {
	fs := vfs.NewCrashableMem()
	mustUpdate(t, mustOpen(t, testOptions(fs, 1)), own(0, 1, "k"), Sync, write("v"))
	snapshot := fs.CrashClone(vfs.CrashCloneCfg{})
	a := mustOpen(t, testOptions(fs.CrashClone(vfs.CrashCloneCfg{}), 2)).Identity()
	b := mustOpen(t, testOptions(snapshot, 3)).Identity()
	if a.Node != b.Node || a.Incarnation == b.Incarnation {
		t.Errorf("got %+v and %+v, want the same node with different incarnations", a, b)
	}
}

func TestActorsAreUnique(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := mustOpen(t, testOptions(fs, 1))
	seen := make(map[causal.Actor]bool)
	var mu sync.Mutex
	draw := func(s *Store, n int) {
		var wg sync.WaitGroup
		for range 4 {
			wg.Go(func() {
				for range n {
					a, err := s.NewActor()
					mu.Lock()
					if err != nil || seen[a] || a.Seq == 0 || !s.Owns(a) {
						t.Errorf("actor %v (seen %t, owned %t), %v", a, seen[a], s.Owns(a), err)
					}
					seen[a] = true
					mu.Unlock()
				}
			})
		}
		wg.Wait()
	}
	last := causal.Actor{}
	for i := range 6 {
		draw(s, []int{1, disk.SeqLease/4 + 3, 10}[i%3])
		if i == 3 {
			assert.OK(t, s.RenewIdentity())
			draw(s, 10)
		}
		if !last.IsZero() && s.Owns(last) != s.CleanBoot() {
			t.Errorf("boot %d: owns the last boot's actor: %t, clean %t", i, s.Owns(last), s.CleanBoot())
		}
		var err error
		if last, err = s.NewActor(); err != nil {
			t.Fatal(err)
		}
		seen[last] = true
		s, fs = reboot(t, s, fs, i%2 == 0)
	}
}

func TestRenewIdentity(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := mustOpen(t, testOptions(fs, 1))
	was := s.Identity()
	a, err := s.NewActor()
	assert.OK(t, err)
	assert.OK(t, s.RenewIdentity())
	is := s.Identity()
	b, err := s.NewActor()
	if err != nil || is.Node == was.Node || is.Incarnation != 1 || s.Owns(a) || !s.Owns(b) || b.Node != is.Node {
		t.Errorf("was %+v, is %+v, owns old %t, new %t, %v", was, is, s.Owns(a), s.Owns(b), err)
	}
	s, _ = reboot(t, s, fs, true)
	if got := s.Identity(); got.Node != is.Node {
		t.Errorf("after a crash %+v, want the node of %+v", got, is)
	}
}

func TestLostOrCorruptDirectoryGetsNewUUID(t *testing.T) {
	for name, damage := range map[string]func(t *testing.T, fs *vfs.MemFS){
		"everything gone":    func(t *testing.T, fs *vfs.MemFS) { assert.OK(t, fs.RemoveAll(testDir)) },
		"identity gone":      func(t *testing.T, fs *vfs.MemFS) { assert.OK(t, fs.Remove(testDir+"/identity")) },
		"database gone":      func(t *testing.T, fs *vfs.MemFS) { assert.OK(t, fs.RemoveAll(testDir+"/db")) },
		"identity corrupt":   func(t *testing.T, fs *vfs.MemFS) { flip(t, fs, testDir+"/identity", 20) },
		"identity truncated": func(t *testing.T, fs *vfs.MemFS) { rewrite(t, fs, testDir+"/identity", nil) },
		"identity of a later version": func(t *testing.T, fs *vfs.MemFS) {
			rewrite(t, fs, testDir+"/identity", append([]byte{2}, make([]byte, 100)...))
		},
	} {
		t.Run(name, func(t *testing.T) {
			fs := vfs.NewCrashableMem()
			s := mustOpen(t, testOptions(fs, 1))
			mustUpdate(t, s, own(0, 1, "k"), Sync, write("v"))
			was := s.Identity()
			mustClose(t, s)
			damage(t, fs)
			s = mustOpen(t, testOptions(fs, 2))
			if id := s.Identity(); id.Node == was.Node || id.Incarnation != 1 || id.Boot != 1 || s.CleanBoot() {
				t.Errorf("was %+v, is %+v, clean %t", was, id, s.CleanBoot())
			}
			if strings.HasPrefix(name, "identity") {
				wantValue(t, s, own(0, 1, "k"), "v")
			}
		})
	}
}

// A clone of a cleanly stopped directory has the same node, incarnation and boot as the original.
// Only a peer that contacts both can detect it.
func TestClonedDirectory(t *testing.T) {
	fs := vfs.NewCrashableMem()
	mustClose(t, mustOpen(t, testOptions(fs, 1)))
	copied := clone(t, fs)
	a, b := mustOpen(t, testOptions(fs, 2)), mustOpen(t, testOptions(copied, 3))
	if a.Identity() != b.Identity() || !a.CleanBoot() || !b.CleanBoot() {
		t.Errorf("got %+v and %+v, want equal identities and clean boots", a.Identity(), b.Identity())
	}
	assert.OK(t, b.RenewIdentity())
	if a.Identity().Node == b.Identity().Node {
		t.Error("RenewIdentity kept the node ID")
	}
}

func TestRolledBackDirectory(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := mustOpen(t, testOptions(fs, 1))
	mustUpdate(t, s, own(0, 1, "k"), Sync, write("old"))
	mustClose(t, s)
	backup := clone(t, fs)
	for range 2 {
		s = mustOpen(t, testOptions(fs, 2))
		mustUpdate(t, s, own(0, 1, "k"), Sync, write("new"))
		mustClose(t, s)
	}
	newest := s.Identity()

	whole := mustOpen(t, testOptions(clone(t, backup), 3))
	if id := whole.Identity(); id.Node != newest.Node || id.Boot >= newest.Boot {
		t.Errorf("restored %+v, newest %+v; want the same node with a lower boot count", id, newest)
	}
	// The fingerprint detects a restore of only the database or only the identity.
	for _, half := range []string{"db", "identity"} {
		t.Run("only "+half, func(t *testing.T) {
			mixed := clone(t, fs)
			assert.OK(t, mixed.RemoveAll(testDir+"/"+half))
			ok, err := vfs.Clone(backup, mixed, testDir+"/"+half, testDir+"/"+half, vfs.CloneSync)
			if err != nil || !ok {
				t.Fatal(ok, err)
			}
			s := mustOpen(t, testOptions(mixed, 4))
			if id := s.Identity(); s.CleanBoot() || (id.Node == newest.Node && id.Incarnation <= newest.Incarnation) {
				t.Errorf("%+v, clean %t; newest %+v", id, s.CleanBoot(), newest)
			}
		})
	}
}

func TestMissingLogMakesBootUnclean(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := mustOpen(t, testOptions(fs, 1))
	mustUpdate(t, s, own(0, 1, "k"), Sync, write("v"))
	mustClose(t, s)
	assert.OK(t, fs.Remove(pebbleLog(t, fs)))
	s = mustOpen(t, testOptions(fs, 1))
	if s.CleanBoot() || s.Identity().Incarnation < 2 {
		t.Errorf("%+v, clean %t", s.Identity(), s.CleanBoot())
	}
	wantValue(t, s, own(0, 1, "k"), "v") // Close left nothing in the log
}

func TestLocked(t *testing.T) {
	fs := vfs.NewMem()
	s := mustOpen(t, testOptions(fs, 1))
	id := s.Identity()
	for range 2 {
		_, err := Open(testOptions(fs, 2))
		if !errors.Is(err, ErrLocked) || !strings.Contains(err.Error(), testDir) {
			t.Fatalf("second open: %v", err)
		}
	}
	mustClose(t, s)
	s = mustOpen(t, testOptions(fs, 2))
	if got := s.Identity(); got.Boot != id.Boot+1 || !s.CleanBoot() {
		t.Errorf("the failed Open changed the identity: %+v after %+v", got, id)
	}
}

func TestLockedOnDisk(t *testing.T) {
	o := Options{Dir: t.TempDir(), Rand: seeded(1), Now: time.Now, CacheBytes: 1 << 20}
	s := mustOpen(t, o)
	if _, err := Open(o); !errors.Is(err, ErrLocked) {
		t.Errorf("second open: got %v, want ErrLocked", err)
	}
	mustUpdate(t, s, own(0, 1, "k"), Sync, write("v"))
	id := s.Identity()
	mustClose(t, s)
	s = mustOpen(t, o)
	if got := s.Identity(); got.Node != id.Node || got.Incarnation != 1 || got.Boot != 2 {
		t.Errorf("%+v after %+v", got, id)
	}
	wantValue(t, s, own(0, 1, "k"), "v")
	if free, total, err := s.DiskSpace(); err != nil || free == 0 || total < free {
		t.Errorf("disk space %d of %d, %v", free, total, err)
	}
}

func TestOptionsAreChecked(t *testing.T) {
	for _, o := range []Options{{}, {Dir: "/x"}, {Rand: seeded(1), Now: time.Now}} {
		if _, err := Open(o); err == nil {
			t.Errorf("Open accepted %+v", o)
		}
	}
}

func TestUnusableDatabase(t *testing.T) {
	for name, damage := range map[string]func(t *testing.T, fs *vfs.MemFS){
		"all tables gone": func(t *testing.T, fs *vfs.MemFS) {
			for _, path := range tableFiles(t, fs) {
				assert.OK(t, fs.Remove(path))
			}
		},
		"manifest gone": func(t *testing.T, fs *vfs.MemFS) {
			d, err := pebble.Peek(testDir+"/db", fs)
			assert.OK(t, err)
			assert.OK(t, fs.Remove(d.ManifestFilename))
		},
		"manifest garbage": func(t *testing.T, fs *vfs.MemFS) {
			d, err := pebble.Peek(testDir+"/db", fs)
			assert.OK(t, err)
			rewrite(t, fs, d.ManifestFilename, bytes.Repeat([]byte("garbage"), 100))
		},
		// The marker names the active MANIFEST; older pebble versions called it CURRENT.
		"no current manifest": func(t *testing.T, fs *vfs.MemFS) {
			names, err := fs.List(testDir + "/db")
			assert.OK(t, err)
			for _, n := range names {
				if strings.HasPrefix(n, "marker.manifest.") {
					assert.OK(t, fs.Remove(testDir+"/db/"+n))
				}
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			fs := vfs.NewCrashableMem()
			s := mustOpen(t, testOptions(fs, 1))
			mustUpdate(t, s, own(0, 1, "k"), Sync, write("v"))
			was := s.Identity()
			mustClose(t, s)
			damage(t, fs)
			before, err := fs.List(testDir + "/db")
			assert.OK(t, err)
			for range 2 { // a failed Open releases the lock
				_, err = Open(testOptions(fs, 2))
				var u *UnusableError
				if !errors.Is(err, ErrUnusable) || !errors.As(err, &u) || u.Dir != testDir+"/db" {
					t.Fatalf("open: %v", err)
				}
			}
			after, err := fs.List(testDir + "/db")
			assert.OK(t, err)
			if len(after) < len(before) {
				t.Errorf("Open removed files: before %q, after %q", before, after)
			}
			// Try both remedies that the error suggests.
			for _, byHand := range []bool{true, false} {
				fs := clone(t, fs)
				o := testOptions(fs, 3)
				if byHand {
					assert.OK(t, fs.Rename(testDir+"/db", testDir+"/db.aside"))
				} else {
					o.SetAside = "db.aside"
				}
				s = mustOpen(t, o)
				if s.Identity().Node == was.Node || s.CleanBoot() {
					t.Errorf("the emptied store kept its node ID or booted clean (clean: %t)", s.CleanBoot())
				}
				wantValue(t, s, own(0, 1, "k"), "")
				if aside, err := fs.List(testDir + "/db.aside"); err != nil || len(aside) < len(before) {
					t.Errorf("files before: %q, set aside: %q, %v", before, aside, err)
				}
				mustUpdate(t, s, own(0, 1, "k"), Sync, write("again"))
				mustClose(t, s)
				s = mustOpen(t, o) // SetAside has no effect on an intact database
				wantValue(t, s, own(0, 1, "k"), "again")
			}
		})
	}
}

func TestCorruptMetadataIsReadFromItsOtherCopy(t *testing.T) {
	for _, name := range []string{"cluster", metaPosition} {
		for i, key := range record.MetaKeys(name) {
			fs := vfs.NewCrashableMem()
			s := mustOpen(t, testOptions(fs, 1))
			assert.OK(t, errors.Join(s.PutMeta("cluster", []byte("state")), s.checkpoint(s.waitFor)))
			want, _, err := s.Meta(name)
			assert.OK(t, err)
			check := func(when string) {
				t.Helper()
				if got, ok, err := s.Meta(name); !ok || err != nil || !bytes.Equal(got, want) {
					t.Errorf("copy %d of %s, %s: got %q, %t, %v; want %q", i+1, name, when, got, ok, err, want)
				}
			}
			putRaw(t, s, key, []byte("garbage"))
			check("while open")
			assert.OK(t, s.db.Flush())
			s = mustOpen(t, testOptions(fs.CrashClone(vfs.CrashCloneCfg{}), 2))
			check("after a restart")
			if name != metaPosition { // Open has rewritten it, so the other copy may fail next
				putRaw(t, s, record.MetaKeys(name)[1-i], []byte("garbage"))
				check("after damage to the other copy")
			}
		}
	}
}

// A node cannot start without its metadata, so corruption of both copies makes the database unusable.
func TestUnreadableMetadataIsUnusable(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := mustOpen(t, testOptions(fs, 1))
	assert.OK(t, s.PutMeta("cluster", []byte("state")))
	for _, key := range record.MetaKeys("cluster") {
		putRaw(t, s, key, []byte("garbage"))
	}
	mustClose(t, s)
	o := testOptions(fs, 2)
	if _, err := Open(o); !errors.Is(err, ErrUnusable) || !strings.Contains(err.Error(), "cluster") {
		t.Errorf("unexpected error: %v", err)
	}
	o.SetAside = "db.aside"
	s = mustOpen(t, o)
	if _, ok, err := s.Meta("cluster"); ok || err != nil {
		t.Errorf("got %t, %v; want false, nil", ok, err)
	}
}

func TestSetAsideNeverOverwrites(t *testing.T) {
	fs := vfs.NewCrashableMem()
	mustClose(t, mustOpen(t, testOptions(fs, 1)))
	for _, path := range tableFiles(t, fs) {
		assert.OK(t, fs.Remove(path))
	}
	taken := []string{testDir + "/db.aside", testDir + "/db.aside-2"}
	for _, dir := range taken {
		assert.OK(t, fs.MkdirAll(dir, 0o755))
	}
	o := testOptions(fs, 2)
	o.SetAside = "db.aside"
	mustOpen(t, o)
	for _, dir := range taken {
		if names, err := fs.List(dir); err != nil || len(names) > 0 {
			t.Errorf("%s has %q, %v; want it to stay empty", dir, names, err)
		}
	}
	if names, err := fs.List(testDir + "/db.aside-3"); err != nil || len(names) == 0 {
		t.Errorf("the database was not moved to the first unused name: %v", err)
	}
}

// A bit flip anywhere in the journal may lose writes. Open must then fail, or report an unclean
// boot with a higher incarnation.
func TestJournalBitFlips(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := mustOpen(t, testOptions(fs, 1))
	for i := range 100 {
		mustUpdate(t, s, own(0, 1, numberedKey(i)), Sync, write(strings.Repeat("v", 1000)))
	}
	crashed := fs.CrashClone(vfs.CrashCloneCfg{})
	path := journalFiles(t, crashed)[0]
	info, err := crashed.Stat(path)
	assert.OK(t, err)
	lost := 0
	for _, fromEnd := range []int64{1, 40, 500, 3000, 20_000, 33_000, 50_000, 90_000, info.Size() - 20} {
		fs := crashed.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(1, 1))})
		flip(t, fs, path, int(info.Size()-fromEnd))
		after, err := Open(testOptions(fs, 2))
		if errors.Is(err, ErrUnusable) {
			continue // the damage was reported
		}
		assert.OK(t, err)
		if id := after.Identity(); after.CleanBoot() || id.Node != s.Identity().Node || id.Incarnation < 2 {
			t.Errorf("%d bytes from the end: %+v, clean %t", fromEnd, id, after.CleanBoot())
		}
		for i := range 100 {
			if valueOf(t, after, own(0, 1, numberedKey(i))) == "" {
				lost++
			}
		}
		mustClose(t, after)
	}
	if lost == 0 {
		t.Error("test setup: no bit flip lost a write")
	}
}

// pebbleLog returns the path of pebble's own, unused log.
func pebbleLog(t *testing.T, fs FS) string {
	t.Helper()
	names, err := fs.List(testDir + "/db")
	assert.OK(t, err)
	for _, n := range names {
		if strings.HasSuffix(n, ".log") && !strings.HasPrefix(n, "journal-") {
			return testDir + "/db/" + n
		}
	}
	t.Fatalf("no log in %q", names)
	return ""
}

func rewrite(t *testing.T, fs FS, path string, b []byte) {
	t.Helper()
	f, err := fs.Create(path, vfs.WriteCategoryUnspecified)
	assert.OK(t, err)
	_, err = f.Write(b)
	assert.OK(t, errors.Join(err, f.Sync(), f.Close()))
}

func flip(t *testing.T, fs FS, path string, at int) {
	t.Helper()
	f, err := fs.Open(path)
	assert.OK(t, err)
	b, err := io.ReadAll(f)
	assert.OK(t, errors.Join(err, f.Close()))
	b[at] ^= 1
	rewrite(t, fs, path, b)
}
