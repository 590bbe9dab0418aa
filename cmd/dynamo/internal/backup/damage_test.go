package backup

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/cmd/dynamo/internal/archive"
	"dynamo/cmd/dynamo/internal/storage"
)

// editPack changes the first pack of a point.
func (f *fixture) editPack(m *archive.Manifest, edit func(data []byte)) {
	name := filepath.Join(string(f.storage.(storage.Dir)), m.Packs[0].Contents.File)
	data, err := os.ReadFile(name)
	f.Must(err)
	edit(data)
	f.Must(os.WriteFile(name, data, 0o600))
}

func flipFirstBlock(data []byte) { data[10] ^= 1 }

func TestRestoreOfDamagedIncrement(t *testing.T) {
	withFixture(t, "siblings", func(t *testing.T, f *fixture) {
		f.fill(100)
		f.backup()
		f.Set("ks", "k1", "new")
		f.editPack(f.backup().Manifest, flipFirstBlock)
		want := f.Dump("ks")
		delete(want, "k1") // its older value must not take its place
		for i, o := range []RestoreOptions{{}, {Missing: true}, {Prefix: "k"}, {Replace: true}} {
			if i == 2 {
				f.points() // leaves a damage marker
			}
			o.Keyspaces, o.As = []string{"ks"}, fmt.Sprint("copy", i)
			s := f.restore(o)
			f.expectError(s.Err(), "keys not restored: 1")
			f.expectLog(`lost: keyspace ks, key "k1"`)
			f.expectLog("--at ID --missing")
			f.Expect(o.As, want)
		}
		f.Must(f.restore(RestoreOptions{Key: "k2", As: "unaffected"}).Err())
	})
}

func TestResumedRestoreReportsLoss(t *testing.T) {
	withFixture(t, "siblings", func(t *testing.T, f *fixture) {
		f.CreateKeyspace("later", "lww")
		f.Set("later", "k", "1")
		f.fill(100)
		f.editPack(f.backup().Manifest, flipFirstBlock)
		other := f.otherCluster(1)
		ctx, kill := context.WithCancel(t.Context())
		defer kill()
		other.intercept = func(r *http.Request) (*http.Response, error) {
			if strings.HasSuffix(r.URL.Path, "/later/objects") {
				kill()
				return nil, ctx.Err()
			}
			time.Sleep(progressInterval)
			return other.RoundTrip(r)
		}
		_, err := other.job().Restore(ctx, RestoreOptions{})
		f.expectError(err, "repeat the command")
		s := other.restore(RestoreOptions{})
		f.expectError(s.Err(), fmt.Sprint("keys not restored: ", 100-len(other.Dump("ks"))))
		other.Expect("later", values{"k": "1"})
	})
}

func TestRestoreWithDamagedResolver(t *testing.T) {
	withFixture(t, "sum", func(t *testing.T, f *fixture) {
		f.Set("ks", "k", `{"n":1}`)
		f.editPack(f.backup().Manifest, flipFirstBlock)
		for _, o := range []RestoreOptions{{As: "exact"}, {As: "written", Missing: true}} {
			o.Keyspaces = []string{"ks"}
			f.expectError(f.restore(o).Err(), "without its resolver")
			f.Expect(o.As, values{"k": `{"n":1}`})
		}
	})
}

func TestRestoreWithoutLastManifest(t *testing.T) {
	withFixture(t, "siblings", func(t *testing.T, f *fixture) {
		f.backup()
		f.Set("ks", "k", "1")
		last := f.backup().Manifest.ID
		f.Must(f.storage.Delete(t.Context(), "points/"+last+"/manifest"))
		f.expectPoint("", values{})
		f.expectLog(last + " has no manifest")
		f.expectPoint(last, values{"k": "1"})
	})
}

func TestBackupFindsDamagedIndex(t *testing.T) {
	withFixture(t, "siblings", func(t *testing.T, f *fixture) {
		f.fill(20)
		first := f.backup().Manifest
		f.editPack(first, func(data []byte) { clear(data[:first.Packs[0].Contents.Offset]) })
		f.Set("ks", "k1", "new")
		if m := f.backup().Manifest; m.Parent != "" {
			t.Error("the backup extended the damaged chain")
		}
		f.expectPoint("", f.Dump("ks"))
	})
}

func TestOneKeyspaceDoesNotStopTheOthers(t *testing.T) {
	for _, allowPartial := range []bool{false, true} {
		withFixture(t, "siblings", func(t *testing.T, f *fixture) {
			f.Do("PUT", "/v1/keyspaces/cache", `{"r":1,"w":1}`)
			f.Set("cache", "k", "old")
			earlier := f.backup().Manifest
			f.Must(f.Stop(t.Context(), "n3"))
			f.Do("PUT", "/v1/keyspaces/cache2", `{"r":1,"w":1}`)
			f.Set("cache", "k", "new")
			f.Set("ks", "k", "new")
			time.Sleep(time.Second)
			s, err := f.job().Backup(t.Context(), Options{AllowPartial: allowPartial})
			if (err == nil) != allowPartial || s.Manifest == nil {
				t.Fatalf("manifest %v, error %v", s.Manifest, err)
			}
			for name, want := range map[string]time.Time{"ks": s.Manifest.Time, "cache": earlier.Time} {
				if info, _ := f.Node("n1").Keyspaces().Keyspace(name); !info.LastBackup.Equal(want) {
					t.Errorf("the last backup of %s is at %v, want %v", name, info.LastBackup, want)
				}
			}

			other := f.otherCluster(1)
			f.expectError(other.restore(RestoreOptions{}).Err(), "keyspace cache2 has no")
			other.expectLog("using the earlier point " + earlier.ID)
			other.Expect("ks", values{"k": "new"})
			other.Expect("cache", values{"k": "old"})

			f.Must(f.Start(t.Context(), "n3"))
			time.Sleep(time.Minute)
			f.backup()
			other.restore(RestoreOptions{Keyspaces: []string{"cache"}, As: "copy"})
			other.Expect("copy", values{"k": "new"})
		})
	}
}

// countingStorage counts the calls that read.
type countingStorage struct {
	storage.Storage
	reads atomic.Int64
}

func (s *countingStorage) Read(ctx context.Context, name string, offset, size int64) ([]byte, error) {
	s.reads.Add(1)
	return s.Storage.Read(ctx, name, offset, size)
}

func TestReadsOfIncrementDoNotGrow(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: takes 30 backups")
	}
	withFixture(t, "lww", func(t *testing.T, f *fixture) {
		var noise []byte // keeps the increments smaller than the full point
		for i := range 10_000 {
			sum := sha256.Sum256(fmt.Append(nil, i))
			noise = append(noise, sum[:]...)
		}
		f.Set("ks", "large", string(noise))
		f.fill(8)
		chain := f.backup().Manifest.Chain
		for i := range 30 {
			f.fill(8)
			synctest.Wait() // until all replicas have the writes
			counter, j := &countingStorage{Storage: f.storage}, f.job()
			var err error
			j.Archive, err = archive.OpenForBackup(t.Context(), counter)
			f.Must(err)
			s, err := j.Backup(t.Context(), Options{})
			// The manifest, the summaries, and the full point's index of each changed partition.
			f.Must(err)
			if counter.reads.Load() > 1+6+8 || s.Manifest.Chain != chain || s.Changed != 8 {
				t.Fatalf("increment %d of chain %s: %d reads, %d changes", i, s.Manifest.Chain, counter.reads.Load(), s.Changed)
			}
		}
		f.expectPoint("", f.Dump("ks"))
	})
}
