package backup

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"dynamo/cmd/dynamo/internal/clustertest"
	"dynamo/cmd/dynamo/internal/storage"
	"dynamo/node/cluster"
	"dynamo/node/schema"
	"dynamo/sim"
)

func TestAtLeast(t *testing.T) {
	numbers := func(n, r, w int) replication { return replication{N: n, R: r, W: w} }
	local := func(n int) replication { return replication{N: n, R: n/2 + 1, W: n/2 + 1, LocalR: true, LocalW: true} }
	for _, c := range []struct{ backup, target, want replication }{
		{numbers(1, 1, 1), numbers(3, 2, 2), numbers(3, 2, 2)},
		{numbers(3, 1, 1), numbers(3, 2, 2), numbers(3, 2, 2)},
		{numbers(3, 1, 3), numbers(3, 2, 2), numbers(3, 1, 3)},
		{numbers(5, 1, 1), numbers(3, 2, 2), numbers(5, 2, 2)},
		{numbers(1, 1, 1), local(3), local(3)},
		{numbers(3, 2, 2), local(3), numbers(3, 2, 2)},
		{numbers(3, 2, 2), local(5), local(5)},
		{local(3), numbers(3, 2, 2), numbers(3, 2, 2)},
		{local(3), numbers(1, 1, 1), local(3)},
		{replication{Durability: "buffered"}, replication{Durability: "sync"}, replication{Durability: "sync"}},
		{replication{Durability: "sync"}, replication{Durability: "buffered"}, replication{Durability: "sync"}},
	} {
		if got := c.backup.atLeast(c.target); got != c.want {
			t.Errorf("%v into %v: got %v, want %v", c.backup, c.target, got, c.want)
		}
	}
}

func TestRestoreDoesNotWeakenKeyspace(t *testing.T) {
	withFixture(t, "siblings", func(t *testing.T, f *fixture) {
		f.Do("PUT", "/v1/keyspaces/weak", `{"n":1,"r":1,"w":1,"durability":"buffered","max_value_bytes":5000}`)
		f.Set("weak", "k", "1")
		f.backup()
		f.CreateKeyspace("told", "lww")
		for _, o := range []RestoreOptions{{As: "absent"}, {As: "told", ExactOptions: true}, {As: "ks"}} {
			o.Keyspaces = []string{"weak"}
			f.restore(o)
			f.Expect(o.As, values{"k": "1"})
			want := "1 1 buffered 5000"
			if o.As == "ks" {
				want = "3 2 sync 5000"
				f.expectLog("--exact-options")
			}
			if k, _ := f.Node("n2").Keyspaces().Keyspace(o.As); fmt.Sprintf("%d %d %s %d", k.N, k.W, k.Durability, k.MaxValueBytes) != want {
				t.Errorf("%s has the options %+v, want %s", o.As, k, want)
			}
		}
	})
}

func (f *fixture) resolverHistory(keyspace string) (history []string) {
	var status schema.ResolverStatus
	f.Must(json.Unmarshal([]byte(f.Do("GET", "/v1/keyspaces/"+keyspace+"/resolver", "")), &status))
	for _, v := range status.History {
		history = append(history, fmt.Sprint(v.Version, v.SHA256, v.Size, v.ABI, v.Active))
	}
	return history
}

func TestResolverHistoryIsRestored(t *testing.T) {
	withFixture(t, "sum", func(t *testing.T, f *fixture) {
		f.Do("PUT", "/v1/keyspaces/ks/resolver", `{"n":"max"}`)
		f.Do("PUT", "/v1/keyspaces/ks/resolver", `{"n":"min"}`)
		f.backup()
		want := f.resolverHistory("ks")
		other := f.otherCluster(2)
		other.CreateKeyspace("ks", "sum") // has the first version already
		for _, name := range []string{"absent", "ks"} {
			other.restore(RestoreOptions{Keyspaces: []string{"ks"}, As: name})
			if got := other.resolverHistory(name); len(want) != 3 || !slices.Equal(got, want) {
				t.Errorf("%s has the history %q, want %q", name, got, want)
			}
		}
		other.Do("POST", "/v1/keyspaces/absent/resolver/rollback", `{"version":2}`)
		other.Set("absent", "k", `{"n":3}`, `{"n":4}`)
		other.Expect("absent", values{"k": `{"n":4}`})
	})
}

func TestRetriedBatchMakesNoSibling(t *testing.T) {
	withFixture(t, "siblings", func(t *testing.T, f *fixture) {
		f.fill(20)
		f.Set("ks", "k1", "a", "b")
		f.backup()
		for i, o := range []RestoreOptions{{}, {Missing: true}, {Replace: true}} {
			// The cluster applies the first batches, but their responses are lost.
			var batches atomic.Int32
			f.intercept = func(r *http.Request) (*http.Response, error) {
				isBatch := bytes.Contains(peekBody(r), []byte(`"put"`)) || r.URL.Query().Has("id")
				resp, err := f.RoundTrip(r)
				if isBatch && batches.Add(1) <= 12 {
					return nil, io.ErrUnexpectedEOF
				}
				return resp, err
			}
			o.Keyspaces, o.As = []string{"ks"}, fmt.Sprint("copy", i)
			f.Must(f.restore(o).Err())
			f.Expect(o.As, f.Dump("ks"))
		}
	})
}

// Readers of a copy get what those of the original got: the siblings, or a value that was merged before storage format 8.
func TestRestoreOfSiblingsWithoutBase(t *testing.T) {
	for isOld, want := range map[bool]string{true: `{"n":13}`, false: `{"n":12}|{"n":13}`} {
		synctest.Test(t, func(t *testing.T) {
			f := &fixture{Cluster: clustertest.Start(t, 1, sim.Config(3, partitions)), t: t, storage: storage.Dir(t.TempDir())}
			f.CreateKeyspace("ks", "siblings")
			f.Set("ks", "k", `{"n":12}`, `{"n":13}`)
			f.Do("PUT", "/v1/keyspaces/ks/resolver", `{"n":"sum"}`)
			if isOld {
				_, err := f.Node("n1").Metadata().UpdateKeyspace(t.Context(), "ks", func(_ *cluster.View, ks *cluster.Keyspace) error {
					ks.RequiresBase = false
					return nil
				})
				f.Must(err)
			}
			f.Expect("ks", values{"k": want})
			f.backup()
			other := f.otherCluster(3)
			other.restore(RestoreOptions{Keyspaces: []string{"ks"}})
			other.Expect("ks", values{"k": want})
		})
	}
}
