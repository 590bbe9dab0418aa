package backup

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/client"
	"dynamo/cmd/dynamo/internal/clustertest"
	"dynamo/cmd/dynamo/internal/storage"
	"dynamo/node/cluster/peer"
	"dynamo/node/model/wire"
	"dynamo/sim"
)

// hinted is a cluster of five nodes, in which two fallbacks have acknowledged writes and cannot deliver their hints.
type hinted struct {
	*fixture
	// keys have the same primaries.
	keys, fallbacks []string
	// isSilent makes the fallbacks fail the requests of a backup.
	isSilent atomic.Bool
}

func withHinted(t *testing.T, policy, old string, test func(*testing.T, *hinted)) {
	synctest.Test(t, func(t *testing.T) {
		cluster := clustertest.StartWith(t, sim.Options{Config: sim.Config(5, partitions), Seed: 1, Interceptable: true})
		h := &hinted{fixture: &fixture{Cluster: cluster, t: t, storage: storage.Dir(t.TempDir())}}
		h.CreateKeyspace("ks", policy)
		var order []string
		for i := 0; len(h.keys) < 8; i++ {
			key := fmt.Sprint("k", i)
			at, err := h.Node("n1").Requests().Locate("ks", []byte(key))
			h.Must(err)
			if order == nil {
				order = at.PreferenceList
			}
			if slices.Equal(at.PreferenceList, order) {
				h.keys = append(h.keys, key)
			}
		}
		h.fallbacks = order[3:]
		h.Set("ks", h.keys[0], old)
		h.Set("ks", "unhinted", old)
		h.backup()

		h.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
			isHandoff := r.Message.Kind() == wire.KindApply && slices.Contains(h.fallbacks, r.From) && !slices.Contains(h.fallbacks, r.To)
			read, isRead := r.Message.(*wire.BackupRead)
			if isHandoff || (isRead && read.Mode == wire.BackupHinted && h.isSilent.Load()) {
				return nil, peer.ErrUnreachable
			}
			return r.Send()
		})
		h.Cut(order[:3], h.fallbacks)
		time.Sleep(10 * time.Second)
		test(t, h)
	})
}

// write stores a value through a fallback.
func (h *hinted) write(key, value string) {
	_, err := h.Client(h.fallbacks[0]).Put(h.t.Context(), "ks", key, []byte(value), client.CallOptions{IdempotencyKey: "job"})
	h.Must(err)
}

func (h *hinted) heal() {
	h.Heal()
	time.Sleep(10 * time.Second)
}

func TestBackupHasHintedWrites(t *testing.T) {
	withHinted(t, "siblings", "old", func(t *testing.T, h *hinted) {
		large := strings.Repeat("x", 600<<10) // so that the hints of a partition need several pages
		want := values{"unhinted": "old"}
		for _, key := range h.keys {
			h.write(key, large)
			want[key] = large
		}
		want[h.keys[0]] = "old|" + large
		h.heal()
		increment := h.backup()
		full, err := h.job().Backup(t.Context(), Options{Full: true})
		h.Must(err)
		if increment.Hints == 0 || h.log.Len() > 0 {
			t.Errorf("got %d pending hints, and the messages %q", increment.Hints, &h.log)
		}
		if s := h.backup(); s.Changed != 0 {
			t.Errorf("the same hints have changed %d keys", s.Changed)
		}

		other := h.otherCluster(1)
		for _, s := range []Summary{increment, full} {
			other.expectPoint(s.Manifest.ID, want)
			name := fmt.Sprint("copy", other.copies)
			_, err := other.Client("n1").Put(t.Context(), name, h.keys[1], []byte(large), client.CallOptions{IdempotencyKey: "job"})
			other.Must(err)
			other.Expect(name, want)
		}
	})
}

// The fallbacks have not seen the value, so their hints count only together with the primaries' object.
func TestBackupHasHintedOperations(t *testing.T) {
	withHinted(t, "sum", `{"n":100}`, func(t *testing.T, h *hinted) {
		addAll := func(c *client.Client) {
			for i := range 40 { // more versions than an object's past holds
				_, err := c.Apply(t.Context(), "ks", h.keys[0], []byte(`{"add":{"n":1}}`), client.CallOptions{IdempotencyKey: fmt.Sprint("job-", i)})
				h.Must(err)
			}
		}
		addAll(h.Client(h.fallbacks[0]))
		h.heal()
		if h.backup().Hints == 0 {
			t.Fatal("the test needs pending hints")
		}
		other, want := h.otherCluster(1), values{h.keys[0]: `{"n":140}`, "unhinted": `{"n":100}`}
		other.restore(RestoreOptions{})
		other.Expect("ks", want)
		addAll(other.Client("n1"))
		other.Expect("ks", want)
	})
}

// expectIncomplete runs a backup that must store an incomplete point, and name the fallbacks.
func (h *hinted) expectIncomplete() {
	h.t.Helper()
	before, _ := h.Node("n1").Keyspaces().Keyspace("ks")
	s, err := h.job().Backup(h.t.Context(), Options{})
	for _, node := range h.fallbacks {
		h.expectError(err, node)
	}
	if points := h.points(); s.Manifest == nil || points[len(points)-1].Complete() || !points[len(points)-1].Finished {
		h.t.Fatalf("got the manifest %+v, want an incomplete point", s.Manifest)
	}
	if after, _ := h.Node("n1").Keyspaces().Keyspace("ks"); !after.LastBackup.Equal(before.LastBackup) {
		h.t.Error("the incomplete point counts as the last backup")
	}
	other := h.otherCluster(1)
	if got := other.restore(RestoreOptions{}).Point; got != s.Manifest.ID {
		h.t.Errorf("restored %s, want the newest point %s", got, s.Manifest.ID)
	}
	other.expectLog("keyspace ks is incomplete")
}

func TestUnreadableHintsMakeBackupIncomplete(t *testing.T) {
	withHinted(t, "siblings", "old", func(t *testing.T, h *hinted) {
		h.write(h.keys[1], "new")
		h.heal()
		h.isSilent.Store(true)
		h.expectIncomplete()
	})
}

// One member cannot acknowledge a write by itself.
func TestBackupWithoutOneHolder(t *testing.T) {
	withHinted(t, "siblings", "old", func(t *testing.T, h *hinted) {
		h.write(h.keys[1], "new")
		h.heal()
		holder := h.fallbacks[0]
		if holder == "n1" { // the endpoint of the backup
			holder = h.fallbacks[1]
		}
		h.Cut([]string{holder}, slices.DeleteFunc([]string{"n1", "n2", "n3", "n4", "n5"}, func(id string) bool { return id == holder }))
		time.Sleep(10 * time.Second)
		if m := h.backup().Manifest; h.log.Len() > 0 || !m.HasAllWrites("ks") {
			t.Errorf("got the messages %q, and the incomplete keyspaces %q", &h.log, m.Incomplete)
		}
		h.otherCluster(1).expectPoint("", values{h.keys[0]: "old", h.keys[1]: "new", "unhinted": "old"})
	})
}

// The zone has one primary of each key, so the backup has its quorum. But it also has two nodes, which acknowledge writes.
func TestBackupWithoutOneZone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		file := sim.Config(4, partitions)
		for i, zone := range []string{"a", "b", "c", "c"} {
			file.Nodes[i].Zone = zone
		}
		h := &hinted{fixture: &fixture{Cluster: clustertest.Start(t, 1, file), t: t, storage: storage.Dir(t.TempDir())}, fallbacks: []string{"n3", "n4"}}
		h.CreateKeyspace("ks", "siblings")
		h.backup()
		h.Cut([]string{"n1", "n2"}, h.fallbacks)
		time.Sleep(10 * time.Second)
		h.write("k", "new")
		h.expectIncomplete()
		h.heal()
		h.expectPoint(h.backup().Manifest.ID, values{"k": "new"})
	})
}
