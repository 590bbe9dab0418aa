package backup

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"dynamo/client"
	"dynamo/cmd/dynamo/internal/archive"
	"dynamo/cmd/dynamo/internal/clustertest"
	"dynamo/cmd/dynamo/internal/storage"
	"dynamo/internal/assert"
	"dynamo/internal/testenv"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/sim/oracle"
	"dynamo/sim/recorded"
)

// ledger runs the jobs of each key one after another. Job i raises the field n to i, so a value shows which jobs it
// includes. Jobs state no age, which leaves only their receipts to recognize them.
type ledger struct {
	f *fixture
	// adds selects operations in place of PUTs.
	adds bool
	keys []*ledgerKey
}

type ledgerKey struct {
	name string
	// turn is a lock for jobs. It is a channel because virtual time passes while it is held.
	turn chan struct{}
	jobs int
}

func (f *fixture) newLedger(keys int, adds bool) *ledger {
	l := &ledger{f: f, adds: adds}
	for i := range keys {
		l.keys = append(l.keys, &ledgerKey{name: fmt.Sprint("ab"[i%2:i%2+1], i), turn: make(chan struct{}, 1)})
	}
	return l
}

// send delivers a job, and reports whether the cluster has taken it for a retry.
func (l *ledger) send(to *fixture, keyspace, key string, job int) (replayed bool) {
	q := oracle.Request{Method: "PUT", Path: "/v1/kv/" + keyspace + "/" + key, IdempotencyKey: fmt.Sprint("job-", job), Body: fmt.Appendf(nil, `{"n":%d}`, job)}
	if l.adds {
		q.Method, q.Body = "POST", []byte(`{"add":{"n":1}}`)
	}
	r := q.Send(to.t.Context(), to.Cluster, fmt.Sprint("n", 1+job%2))
	if r.Status != http.StatusNoContent {
		to.t.Errorf("job %d of %s/%s: status %d, %s", job, keyspace, key, r.Status, r.Detail)
	}
	return r.Replayed
}

func (l *ledger) run(k *ledgerKey) {
	k.turn <- struct{}{}
	defer func() { <-k.turn }()
	k.jobs++
	l.send(l.f, "ks", k.name, k.jobs)
}

func (l *ledger) runAll() {
	for _, k := range l.keys {
		l.run(k)
	}
}

// backUpUnderLoad runs jobs all the time, and also between the reads of a key's object and of its receipts.
func (l *ledger) backUpUnderLoad(random *rand.Rand) *archive.Manifest {
	var wg sync.WaitGroup
	done := make(chan struct{})
	wg.Go(func() {
		for {
			select {
			case <-done:
				return
			case <-time.After(10 * time.Millisecond):
				l.run(l.keys[random.IntN(len(l.keys))])
			}
		}
	})
	defer wg.Wait()
	defer close(done)
	l.f.onRead(func(m *wire.BackupRead) {
		time.Sleep(10 * time.Millisecond)
		for _, k := range l.keys {
			if len(m.Known) > 0 && string(m.Known[0].Key) == k.name {
				l.run(k)
			}
		}
	})
	return l.f.backup().Manifest
}

func (f *fixture) count(keyspace, key string) int {
	var value struct{ N int }
	if v := f.Get(keyspace, key); v.Found {
		f.Must(json.Unmarshal(v.Bytes, &value))
	}
	return value.N
}

// deliverAgain expects that a keyspace takes exactly those jobs for retries that its values include, and returns their number.
func (l *ledger) deliverAgain(to *fixture, keyspace string) (included int) {
	to.t.Helper()
	for _, k := range l.keys {
		n := to.count(keyspace, k.name)
		included += n
		for job := 1; job <= k.jobs; job++ {
			if replayed := l.send(to, keyspace, k.name, job); replayed != (job <= n) {
				to.t.Fatalf("%s/%s was restored with %d jobs, and job %d is replayed: %t", keyspace, k.name, n, job, replayed)
			}
		}
		if n := to.count(keyspace, k.name); n != k.jobs {
			to.t.Errorf("%s/%s counts %d of %d jobs", keyspace, k.name, n, k.jobs)
		}
	}
	return included
}

func TestRestoredKeysHaveTheReceiptsOfTheirWrites(t *testing.T) {
	for _, policy := range []string{"lww", "sum"} {
		withFixture(t, policy, func(t *testing.T, f *fixture) {
			random := rand.New(rand.NewPCG(testenv.FirstSeed(t), 0))
			l := f.newLedger(12, policy == "sum")
			l.runAll()
			full := l.backUpUnderLoad(random)
			f.Must(f.Stop(t.Context(), "n3"))
			l.runAll()
			l.backUpUnderLoad(random)
			f.Must(f.Start(t.Context(), "n3"))
			l.runAll()
			l.backUpUnderLoad(random)
			l.runAll()

			other := f.otherCluster(2)
			other.restore(RestoreOptions{})
			if n := l.deliverAgain(other, "ks"); n < 3*len(l.keys) {
				t.Errorf("the last point has only %d jobs", n)
			}
			for i, o := range []RestoreOptions{{At: full.ID}, {Prefix: "a"}, {Key: "b1"}, {Missing: true}, {Replace: true, Prefix: "b"}} {
				o.Keyspaces, o.As = []string{"ks"}, fmt.Sprint("copy", i)
				f.Must(f.restore(o).Err())
				if l.deliverAgain(f, o.As) == 0 {
					t.Errorf("%+v has restored no job", o)
				}
			}
		})
	}
}

// A replica gets a write without its receipt if it has missed it, and then stores the next one.
func TestReceiptsOnDifferentReplicas(t *testing.T) {
	withFixture(t, "lww", func(t *testing.T, f *fixture) {
		l := f.newLedger(1, false)
		for i := range 3 {
			down := fmt.Sprint("n", 1+i)
			f.Must(f.Stop(t.Context(), down))
			l.keys[0].jobs++
			o := client.CallOptions{IdempotencyKey: fmt.Sprint("job-", i+1), ContentType: "application/json"}
			_, err := f.Client(fmt.Sprint("n", 1+(i+1)%3)).Put(t.Context(), "ks", "a0", fmt.Appendf(nil, `{"n":%d}`, i+1), o)
			f.Must(err)
			f.Must(f.Start(t.Context(), down))
		}
		f.backup()
		other := f.otherCluster(3)
		other.restore(RestoreOptions{})
		l.deliverAgain(other, "ks")
	})
}

// The nodes send the receipts of a busy key in several pages, and an increment stores only the new ones.
func TestReceiptsOfBusyKey(t *testing.T) {
	withFixture(t, "sum", func(t *testing.T, f *fixture) {
		const jobs = 5000
		deliver := func(to *fixture, n int) {
			items := make([]client.BatchItem, n)
			for i := range items {
				items[i] = client.BatchItem{Op: client.BatchApply, Key: "k", Value: []byte(`{"add":{"n":1}}`), IdempotencyKey: fmt.Sprint("job-", i)}
			}
			results, err := to.Client("n1").Batch(t.Context(), "ks", items, client.BatchOptions{})
			f.Must(err)
			for _, r := range results {
				f.Must(r.Err)
			}
		}
		deliver(f, jobs)
		synctest.Wait() // until all replicas have the writes
		full := f.backup().Manifest
		deliver(f, jobs+1)
		if increment := f.backup().Manifest; increment.Bytes() > full.Bytes()/5 {
			t.Errorf("the increment has %d bytes, and the full point %d", increment.Bytes(), full.Bytes())
		}
		other := f.otherCluster(1)
		other.restore(RestoreOptions{})
		deliver(other, jobs+2)
		other.Expect("ks", values{"k": fmt.Sprintf(`{"n":%d}`, jobs+2)})
	})
}

func TestReceiptsAfterRestoreByWrites(t *testing.T) {
	withFixture(t, "lww", func(t *testing.T, f *fixture) {
		l := f.newLedger(0, false)
		keys := []string{"absent", "other", "equal", "deleted", "deleted-and-other"}
		for _, key := range keys {
			l.send(f, "ks", key, 1)
			if strings.HasPrefix(key, "deleted") {
				f.Do("DELETE", "/v1/kv/ks/"+key, "")
			}
		}
		f.backup()
		for want, o := range map[string]RestoreOptions{
			"absent deleted": {As: "missing", Missing: true}, "absent other equal deleted": {As: "replaced", Replace: true},
		} {
			f.CreateKeyspace(o.As, "lww")
			for key, value := range (values{"other": `{"n":7}`, "equal": `{"n":1}`, "deleted-and-other": `{"n":7}`}) {
				f.Do("PUT", "/v1/kv/"+o.As+"/"+key, value)
			}
			o.Keyspaces = []string{"ks"}
			f.restore(o)
			var replayed []string
			for _, key := range keys {
				if l.send(f, o.As, key, 1) {
					replayed = append(replayed, key)
				}
			}
			if got := strings.Join(replayed, " "); got != want {
				t.Errorf("%s: the jobs of %q are replayed, want %q", o.As, got, want)
			}
		}
	})
}

// A restore by writes copies receipts without their dots, also to keys that it does not change.
func TestBackupHasCopiedReceipts(t *testing.T) {
	for _, policy := range []string{"lww", "sum"} {
		withFixture(t, policy, func(t *testing.T, f *fixture) {
			l := f.newLedger(6, policy == "sum")
			l.runAll()
			l.runAll()
			f.CreateKeyspace("other", policy)
			f.Do("PUT", "/v1/kv/other/a0", `{"n":2}`)
			f.Do("PUT", "/v1/kv/other/b1", `{"n":7}`)
			first := f.backup().Manifest
			f.Must(f.restore(RestoreOptions{Keyspaces: []string{"ks"}, As: "other", Replace: true}).Err())
			if f.backup().Manifest.Parent != first.ID {
				t.Fatal("the test needs an increment")
			}
			l.runAll() // these jobs are in no backup of "other"
			f.Must(f.restore(RestoreOptions{Keyspaces: []string{"other"}, As: "exact"}).Err())
			f.Must(f.restore(RestoreOptions{Keyspaces: []string{"other"}, As: "written", Missing: true}).Err())
			f.backup()
			for _, name := range []string{"other", "exact", "written"} {
				f.Must(f.restore(RestoreOptions{Keyspaces: []string{name}, As: name + "-copy"}).Err())
				if n := l.deliverAgain(f, name+"-copy"); n != 2*len(l.keys) {
					t.Errorf("the copy of %s has %d jobs", name, n)
				}
			}

			// A key that keeps its value gets none of them.
			f.CreateKeyspace("kept", policy)
			f.Do("PUT", "/v1/kv/kept/a0", `{"n":0}`)
			f.Must(f.restore(RestoreOptions{Keyspaces: []string{"other"}, As: "kept", Missing: true}).Err())
			l.deliverAgain(f, "kept")
		})
	}
}

// The response to a retry names a version that a restore by writes has not stored.
func TestWriteAfterRestoredRetry(t *testing.T) {
	withFixture(t, "sum", func(t *testing.T, f *fixture) {
		send := func(keyspace string, q oracle.Request) oracle.Response {
			q.Path = "/v1/kv/" + keyspace + "/k"
			return q.Send(t.Context(), f.Cluster, "n2")
		}
		create := oracle.Request{Method: "PUT", IfNoneMatch: "*", IdempotencyKey: "create", Body: []byte(`{"n":10}`)}
		add := oracle.Request{Method: "POST", IdempotencyKey: "add", Body: []byte(`{"add":{"n":5}}`)}
		send("ks", create)
		send("ks", add)
		f.backup()
		for _, o := range []RestoreOptions{{As: "exact"}, {As: "missing", Missing: true}} {
			o.Keyspaces = []string{"ks"}
			f.restore(o)
			created, added := send(o.As, create), send(o.As, add)
			if !created.Replayed || !added.Replayed {
				t.Fatalf("%s: got %v and %v, want retries", o.As, created, added)
			}
			want := 16
			if r := send(o.As, oracle.Request{Method: "POST", Context: added.Context, Body: []byte(`{"add":{"n":1}}`)}); r.Status != http.StatusNoContent {
				t.Errorf("%s: the next operation got %v", o.As, r)
			}
			switch r := send(o.As, oracle.Request{Method: "PUT", Context: created.Context, Body: []byte(`{"n":110}`)}); {
			case r.Status == http.StatusNoContent:
				want += 100
			case r.Code != "stale_context":
				t.Errorf("%s: the next PUT got %v", o.As, r)
			}
			if got := f.count(o.As, "k"); got != want {
				t.Errorf("%s: got %d, want %d", o.As, got, want)
			}
		}
	})
}

func refusal(status int, code string) *http.Response {
	body := fmt.Sprintf(`{"status":%d,"code":%q}`, status, code)
	return &http.Response{StatusCode: status, Header: http.Header{"Content-Type": {"application/problem+json"}}, Body: io.NopCloser(strings.NewReader(body))}
}

func TestResumedRestoreHasReceipts(t *testing.T) {
	withFixture(t, "lww", func(t *testing.T, f *fixture) {
		l := f.newLedger(12, false)
		l.runAll()
		f.backup()
		for _, o := range []RestoreOptions{{As: "exact"}, {As: "missing", Missing: true}, {As: "replaced", Replace: true}} {
			o.Keyspaces = []string{"ks"}
			f.intercept = func(r *http.Request) (*http.Response, error) {
				if strings.HasSuffix(r.URL.Path, "/receipts") {
					return refusal(http.StatusForbidden, "forbidden"), nil
				}
				return f.RoundTrip(r)
			}
			_, err := f.job().Restore(t.Context(), o)
			f.expectError(err, "forbidden")
			f.restore(o)
			l.deliverAgain(f, o.As)
		}
	})
}

func TestPartitionsShareARequestForReceipts(t *testing.T) {
	withFixture(t, "lww", func(t *testing.T, f *fixture) {
		l := f.newLedger(40, false)
		l.runAll()
		f.backup()
		var requests atomic.Int32
		f.intercept = func(r *http.Request) (*http.Response, error) {
			if strings.HasSuffix(r.URL.Path, "/receipts") {
				requests.Add(1)
			}
			return f.RoundTrip(r)
		}
		f.Must(f.restore(RestoreOptions{Keyspaces: []string{"ks"}, As: "copy"}).Err())
		if requests.Load() != 1 {
			t.Errorf("%d requests with receipts, want 1", requests.Load())
		}
		l.deliverAgain(f, "copy")
	})
}

// The partitions that a resumed restore skips have their receipts.
func TestProgressIncludesReceipts(t *testing.T) {
	withFixture(t, "lww", func(t *testing.T, f *fixture) {
		l := f.newLedger(40, false)
		l.runAll()
		f.backup()
		var requests atomic.Int32
		f.intercept = func(r *http.Request) (*http.Response, error) {
			if strings.HasSuffix(r.URL.Path, "/objects") {
				time.Sleep(progressInterval)
				if requests.Add(1) > 3*workers {
					return refusal(http.StatusForbidden, "forbidden"), nil
				}
			}
			return f.RoundTrip(r)
		}
		o := RestoreOptions{Keyspaces: []string{"ks"}, As: "copy"}
		_, err := f.job().Restore(t.Context(), o)
		f.expectError(err, "forbidden")
		if k := f.restore(o).Keyspaces[0]; k.Written >= 40 {
			t.Errorf("the restore started over: %s", k)
		}
		l.deliverAgain(f, o.As)
	})
}

// Release 0.14 has written points without receipts.
func TestIncrementAddsMissingReceipts(t *testing.T) {
	r, err := recorded.Load("0.14")
	assert.OK(t, err)
	synctest.Test(t, func(t *testing.T) {
		f := &fixture{t: t, storage: recordedStorage(t, r)}
		f.Cluster = clustertest.Continue(t, r)
		old := f.points()[0].Manifest
		if m := f.backup().Manifest; m.Parent != old.ID {
			t.Errorf("the next point has the parent %q, want %s", m.Parent, old.ID)
		}
		// The key has not changed since the old point.
		repeatCreation := func(keyspace string) oracle.Response {
			q := oracle.Request{
				Method: "PUT", Path: "/v1/kv/" + keyspace + "/receipts", Body: []byte("first"),
				IdempotencyKey: "create", IfNoneMatch: "*", RetryAge: time.Since(r.End) + time.Minute,
			}
			return q.Send(t.Context(), f.Cluster, "n2")
		}

		f.restore(RestoreOptions{At: old.ID, Keyspaces: []string{"notes"}, As: "old"})
		f.expectLog("keyspace notes lacks receipts")
		if got := repeatCreation("old"); got.Code != "retry_too_late" {
			t.Errorf("without its receipt, a retry got %d %s", got.Status, got.Detail)
		}

		f.restore(RestoreOptions{Keyspaces: []string{"notes"}, As: "new"})
		if strings.Contains(f.log.String(), "lacks receipts") {
			t.Errorf("got %q", &f.log)
		}
		if got := repeatCreation("new"); !got.Replayed {
			t.Errorf("with its receipt, a retry got %d %s", got.Status, got.Detail)
		}
	})
}

func TestEndpointOfOldReleaseIsRefused(t *testing.T) {
	withFixture(t, "lww", func(t *testing.T, f *fixture) {
		f.backup()
		f.hideIDs(map[string][]string{"/v1/backup": {"has_eras"}})
		_, err := f.job().Backup(t.Context(), Options{})
		f.expectError(err, "use the same release")
		f.hideIDs(map[string][]string{"/v1/backup": {"has_eras"}})
		_, err = f.job().Restore(t.Context(), RestoreOptions{Keyspaces: []string{"ks"}, As: "refused"})
		f.expectError(err, "use the same release")
	})
}

// A long chain must not bring back more receipts than the nodes ever keep.
func TestOldReceiptsAreNotRestored(t *testing.T) {
	withFixture(t, "lww", func(t *testing.T, f *fixture) {
		l := f.newLedger(0, false)
		l.send(f, "ks", "k", 1)
		first := f.backup().Manifest
		catalog, err := f.job().catalog(t.Context())
		f.Must(err)
		time.Sleep(time.Duration(catalog.ReceiptSeconds+1) * time.Second)
		if f.backup().Manifest.Parent != first.ID {
			t.Fatal("the test needs an increment")
		}
		for at, want := range map[string]bool{first.ID: true, "": false} {
			name := fmt.Sprint("copy-", want)
			f.restore(RestoreOptions{At: at, Keyspaces: []string{"ks"}, As: name})
			if got := l.send(f, name, "k", 1); got != want {
				t.Errorf("point %q: the job is replayed: %t", at, got)
			}
		}
	})
}

// The pack has the data and the index of the object, then those of its receipt.
func TestDamagedReceipts(t *testing.T) {
	withFixture(t, "lww", func(t *testing.T, f *fixture) {
		l := f.newLedger(1, false)
		l.runAll()
		m := f.backup().Manifest
		name := filepath.Join(string(f.storage.(storage.Dir)), m.Packs[0].Contents.File)
		f.Must(os.Remove(filepath.Join(filepath.Dir(name), "summary"))) // it has a copy of the index
		intact, err := os.ReadFile(name)
		f.Must(err)
		damage := func(block int) {
			frames := bytes.SplitAfter(bytes.Clone(intact), []byte("\x28\xb5\x2f\xfd"))
			frames[1+block][4] ^= 1
			f.Must(os.WriteFile(name, bytes.Join(frames, nil), 0o600))
		}
		damage(3)
		f.Must(f.restore(RestoreOptions{Keyspaces: []string{"ks"}, As: "without-index"}).Err())
		l.deliverAgain(f, "without-index")

		damage(2)
		f.expectError(f.restore(RestoreOptions{Keyspaces: []string{"ks"}, As: "without-data"}).Err(), "has lost receipts")
		f.Expect("without-data", values{"a0": `{"n":1}`})
	})
}

func TestDotSet(t *testing.T) {
	dot := rapid.Custom(func(t *rapid.T) causal.Dot {
		return causal.Dot{Actor: causal.Actor{Seq: rapid.Uint64Range(0, 2).Draw(t, "actor")}, Counter: rapid.Uint64Range(55, 135).Draw(t, "counter")}
	})
	rapid.Check(t, func(t *rapid.T) {
		set, want := dotSet{}, causal.Dots{}
		for _, d := range rapid.SliceOf(dot).Draw(t, "dots") {
			if has := want.Contains(d); set.add(d) == has {
				t.Fatalf("%v is in %v: %t", d, want, has)
			}
			want = want.Union(causal.DotsOf(d))
		}
		if got := set.dots(); !got.Equal(want) {
			t.Fatalf("got %v, want %v", got, want)
		}
	})
}
