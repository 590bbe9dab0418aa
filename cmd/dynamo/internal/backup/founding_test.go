package backup

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/cmd/dynamo/internal/archive"
	"dynamo/cmd/dynamo/internal/clustertest"
	"dynamo/cmd/dynamo/internal/storage"
	"dynamo/internal/assert"
	"dynamo/internal/testenv"
	"dynamo/node/schema"
	"dynamo/sim"
)

const chosenID = "8c1f0d3e5b7a49c2a6e4d2b0f9871365"

// foundChosen starts an empty cluster with a chosen ID. The seed determines the IDs of its disks.
func foundChosen(t *testing.T, seed uint64, location storage.Storage) *fixture {
	file := sim.Config(3, partitions)
	file.ID, file.Bootstrap = chosenID, true
	f := &fixture{Cluster: clustertest.Start(t, seed, file), t: t, storage: location}
	f.CreateKeyspace("ks", "siblings")
	return f
}

// backupLikeRelease04 takes a backup that has the chosen ID and no founding.
func (f *fixture) backupLikeRelease04() *archive.Manifest {
	time.Sleep(time.Second)
	f.intercept = func(r *http.Request) (*http.Response, error) {
		resp, err := f.RoundTrip(r)
		if err != nil || r.Method != "GET" || r.URL.Path != "/v1/backup" {
			return resp, err
		}
		var catalog schema.BackupCatalog
		f.Must(json.NewDecoder(resp.Body).Decode(&catalog))
		id := f.Node("n1").Cluster().Info().ID
		catalog.ClusterID, catalog.Disks = id, []string{id}
		b, err := json.Marshal(catalog)
		resp.Body, resp.ContentLength = io.NopCloser(bytes.NewReader(b)), int64(len(b))
		return resp, err
	}
	return f.backup().Manifest
}

func (f *fixture) clusters() []string {
	return f.job().Archive.Clusters()
}

func TestChosenIDDoesNotContinueLostCluster(t *testing.T) {
	for _, release04 := range testenv.Sample(2, []bool{false, true}) {
		synctest.Test(t, func(t *testing.T) {
			f := foundChosen(t, 1, storage.Dir(t.TempDir()))
			f.fill(30)
			var lost *archive.Manifest
			if release04 {
				lost = f.backupLikeRelease04()
			} else {
				lost = f.backup().Manifest
			}
			rebuilt := foundChosen(t, 2, f.storage)
			if empty := rebuilt.backup().Manifest; empty.Parent != "" {
				t.Error("the rebuilt cluster extended the chain of the lost one")
			}
			rebuilt.expectLog("of another cluster with the same cluster_id")
			_, err := rebuilt.job().Restore(t.Context(), RestoreOptions{})
			f.expectError(err, "--at "+lost.ID+"  30 keys")
			_, err = rebuilt.job().Restore(t.Context(), RestoreOptions{At: time.Now().Add(time.Hour).Format(time.RFC3339)})
			f.expectError(err, "--at "+lost.ID+"  30 keys")
			if p, err := findPoint(rebuilt.job().Archive.Points(), lost.Time.Format(time.RFC3339Nano), nil); err != nil || p.ID != lost.ID {
				t.Errorf("a time before the rebuild selects %v, %v; want %s", p, err, lost.ID)
			}

			rebuilt.restore(RestoreOptions{At: lost.ID})
			rebuilt.Expect("ks", f.Dump("ks"))
			_, err = rebuilt.job().Backup(t.Context(), Options{Full: true})
			f.Must(err)
			a := f.job().Archive
			if plan := a.PlanPrune(archive.Retention{Last: 1}, time.Now()); len(plan.Points) != 1 || plan.Points[0] == lost.ID {
				t.Errorf("prune deletes %v, want only the empty point", plan.Points)
			}
			if plan := a.PlanPrune(archive.Retention{DropCluster: a.Clusters()[0]}, time.Now()); !slices.Equal(plan.Points, []string{lost.ID}) {
				t.Errorf("dropping the lost cluster deletes %v, want %s", plan.Points, lost.ID)
			}
			if next := f.backup().Manifest; next.Parent != lost.ID || len(f.clusters()) != 2 {
				t.Errorf("the first cluster continued at %q; the clusters are %v", next.Parent, f.clusters())
			}
		})
	}
}

func TestChainWithChosenIDGoesOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := foundChosen(t, 1, storage.Dir(t.TempDir()))
		f.fill(30)
		f.hideIDs(map[string][]string{"/v1/backup": {"cluster_id", "disks"}, "/v1/cluster": {"id"}})
		f.backup() // like release 0.3
		last := f.backupLikeRelease04()
		if last.Founding != "" {
			t.Fatalf("the old point has the founding %s", last.Founding)
		}
		for range 2 {
			next := f.backup().Manifest
			if next.Parent != last.ID || next.Founding == "" {
				t.Errorf("the point has the parent %q and the founding %q, want %s and a disk", next.Parent, next.Founding, last.ID)
			}
			last = next
		}
		if got := f.clusters(); !slices.Equal(got, []string{chosenID}) {
			t.Errorf("the clusters are %v, want only %s", got, chosenID)
		}
	})
}

// testdata/chosen-id has a full and an incremental point from release 0.4. Never regenerate it.
func TestRebuiltClusterDoesNotAdoptRelease04(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		assert.OK(t, os.CopyFS(dir, os.DirFS("testdata/chosen-id")))
		f := foundChosen(t, 1, storage.Dir(dir))
		old := f.points()[1]
		if m := f.backup().Manifest; m.Parent != "" || old.Manifest.ClusterID != m.ClusterID {
			t.Errorf("the point of cluster %s has the parent %q", m.ClusterID, m.Parent)
		}
		_, err := f.job().Restore(t.Context(), RestoreOptions{})
		f.expectError(err, "2 clusters")
		f.restore(RestoreOptions{At: old.ID, Keyspaces: []string{"notes"}})
		f.Expect("notes", values{"a": "1", "b": "2"})
	})
}
