package backup

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/client"
)

func TestSiblingsSurviveOtherPartitionCount(t *testing.T) {
	withFixture(t, "siblings", func(t *testing.T, f *fixture) {
		f.Do("PUT", "/v1/keyspaces/ks", `{"r":"local","w":3,"durability":"buffered","max_value_bytes":5000}`)
		f.fill(50)
		f.Set("ks", "k1", "a", "b")
		f.backup()
		other := f.otherCluster(2)
		other.CreateKeyspace("ks", "sum")
		other.restore(RestoreOptions{ExactOptions: true})
		other.Expect("ks", f.Dump("ks"))
		if other.Get("ks", "k1").ETag != f.Get("ks", "k1").ETag {
			t.Error("the versions have other dots")
		}
		want, _ := f.Node("n1").Keyspaces().Keyspace("ks")
		want.N, want.W, want.WriteCopies, want.LastBackup = 2, 2, 2, time.Time{}
		if got, _ := other.Node("n2").Keyspaces().Keyspace("ks"); got != want {
			t.Errorf("options %+v, want %+v", got, want)
		}
		_, err := other.job().Restore(t.Context(), RestoreOptions{})
		f.expectError(err, "not empty")
	})
}

func TestOldTokenSparesNewWrite(t *testing.T) {
	withFixture(t, "siblings", func(t *testing.T, f *fixture) {
		f.Set("ks", "k", "1")
		f.backup()
		f.Set("ks", "k", "2")
		old := f.Get("ks", "k").Context
		f.Do("DELETE", "/v1/keyspaces/ks", "")
		f.restore(RestoreOptions{})
		f.Set("ks", "k", "new") // must not get the dot of "2"
		_, err := f.Client("n1").Put(t.Context(), "ks", "k", []byte("late"), client.CallOptions{Context: old})
		f.Must(err)
		f.Expect("ks", values{"k": "late|new"})
	})
}

func TestLaterContextDoesNotUndoRestore(t *testing.T) {
	withFixture(t, "sum", func(t *testing.T, f *fixture) {
		f.Set("ks", "k", `{"n":1}`)
		f.backup()
		f.Set("ks", "k", `{"n":999}`)
		later := f.Get("ks", "k").Context
		f.Do("DELETE", "/v1/keyspaces/ks", "")
		f.restore(RestoreOptions{})
		_, err := f.Client("n1").Put(t.Context(), "ks", "k", []byte(`{"n":1000}`), client.CallOptions{Context: later})
		f.expectError(err, "stale_context")
		f.Expect("ks", values{"k": `{"n":1}`})
	})
}

func TestRestoreAfterMassDelete(t *testing.T) {
	withFixture(t, "siblings", func(t *testing.T, f *fixture) {
		f.fill(20)
		f.Set("ks", "k1", "a", "b", "c")
		want := f.Dump("ks")
		f.backup()
		for key := range want {
			f.Do("DELETE", client.Path("kv", "ks", key), "")
		}
		_, err := f.job().Restore(t.Context(), RestoreOptions{})
		f.expectError(err, "tombstones")
		f.restore(RestoreOptions{Missing: true})
		f.Expect("ks", want)
	})
}

func TestSelectiveRestore(t *testing.T) {
	withFixture(t, "siblings", func(t *testing.T, f *fixture) {
		f.Set("ks", "a", "1", "2")
		f.Set("ks", "ab", "1")
		f.Set("ks", "b", "1")
		f.Set("ks", "gone", "1")
		f.Do("DELETE", "/v1/kv/ks/gone", "")
		f.backup()
		for _, key := range []string{"a", "ab", "b", "gone"} {
			f.Set("ks", key, "2") // for a, the client chooses one of the siblings
		}
		for _, step := range []struct {
			o    RestoreOptions
			want values
		}{
			{RestoreOptions{Missing: true}, values{"a": "2", "ab": "2", "b": "2", "gone": "2"}},
			{RestoreOptions{Replace: true, Key: "a"}, values{"a": "1|2", "ab": "2", "b": "2", "gone": "2"}},
			{RestoreOptions{Replace: true, Prefix: "a"}, values{"a": "1|2", "ab": "1", "b": "2", "gone": "2"}},
			{RestoreOptions{Replace: true}, values{"a": "1|2", "ab": "1", "b": "1", "gone": "2"}},
		} {
			f.restore(step.o)
			f.Expect("ks", step.want)
		}
		f.restore(RestoreOptions{Prefix: "a", As: "part"})
		f.Expect("part", values{"a": "1|2", "ab": "1"})
		f.restore(RestoreOptions{Key: "a", As: "absent", Missing: true})
		f.Expect("absent", values{"a": "1|2"})
		_, err := f.job().Restore(t.Context(), RestoreOptions{Key: "x", Replace: true})
		f.expectError(err, "no key matches")
	})
}

func TestReplaceWritesMergedValue(t *testing.T) {
	withFixture(t, "sum", func(t *testing.T, f *fixture) {
		for key, second := range (values{"k": `{"n":7}`, "broken": "not JSON"}) {
			f.Set("ks", key, `{"n":5}`)
			f.Set("ks", key, `{"n":6}`, second)
		}
		f.backup()
		f.Set("ks", "k", `{"n":100}`)
		f.Set("ks", "broken", `{"n":100}`)
		for range 2 {
			if s := f.restore(RestoreOptions{Replace: true, Keyspaces: []string{"ks"}}); s.Keyspaces[0].Refused != 1 {
				t.Errorf("%s, want one refusal", s.Keyspaces[0])
			}
			f.Expect("ks", values{"k": `{"n":8}`, "broken": `{"n":100}`})
		}
	})
}

func TestResumedRestoreCompletesSiblings(t *testing.T) {
	withFixture(t, "siblings", func(t *testing.T, f *fixture) {
		f.Set("ks", "k", "a", "b")
		f.backup()
		f.Do("DELETE", "/v1/kv/ks/k", "")
		ctx, kill := context.WithCancel(t.Context())
		defer kill()
		f.intercept = func(r *http.Request) (*http.Response, error) {
			if line, _, _ := bytes.Cut(peekBody(r), []byte("\n")); bytes.Contains(line, []byte(`"put"`)) {
				f.Do("POST", r.URL.Path, string(line))
				kill()
				return nil, io.ErrUnexpectedEOF
			}
			return f.RoundTrip(r)
		}
		_, err := f.job().Restore(ctx, RestoreOptions{Missing: true})
		f.expectError(err, "keyspace ks")
		f.restore(RestoreOptions{Missing: true})
		f.Expect("ks", values{"k": "a|b"})
	})
}

func TestInterruptedRestore(t *testing.T) {
	withFixture(t, "siblings", func(t *testing.T, f *fixture) {
		f.CreateKeyspace("first", "lww")
		f.Set("first", "k", "1")
		f.fill(100)
		older := f.backup().Manifest.ID
		f.backup()
		other := f.otherCluster(3)
		interrupt := func(o RestoreOptions) {
			ctx, kill := context.WithCancel(t.Context())
			defer kill()
			var requests atomic.Int32
			other.intercept = func(r *http.Request) (*http.Response, error) {
				if strings.HasSuffix(r.URL.Path, "/objects") {
					time.Sleep(progressInterval)
					if requests.Add(1) > 13 {
						kill()
						return nil, ctx.Err()
					}
				}
				return other.RoundTrip(r)
			}
			_, err := other.job().Restore(ctx, o)
			f.expectError(err, "repeat the command")
			synctest.Wait()
		}

		interrupt(RestoreOptions{})
		_, err := other.Client("n2").Get(t.Context(), "ks", "k1", client.CallOptions{})
		f.expectError(err, "not_ready")
		_, err = other.Client("n3").Put(t.Context(), "ks", "k1", nil, client.CallOptions{})
		f.expectError(err, "not_ready")
		_, err = other.Client("n1").List(t.Context(), "ks", "", "", 0)
		f.expectError(err, "not_ready")
		_, err = other.job().Restore(t.Context(), RestoreOptions{At: older, Keyspaces: []string{"ks"}})
		f.expectError(err, "unfinished restore")
		if s := other.restore(RestoreOptions{}).Keyspaces; s[len(s)-1].Written >= 100 {
			t.Errorf("the restore started over: %s", s)
		}
		other.Expect("ks", f.Dump("ks"))
		other.Expect("first", values{"k": "1"})

		// Deleting the keyspace discards the progress too.
		again := RestoreOptions{Keyspaces: []string{"ks"}, As: "again"}
		interrupt(again)
		other.Do("DELETE", "/v1/keyspaces/again", "")
		other.restore(again)
		other.Expect("again", f.Dump("ks"))
	})
}

func TestWriteAfterCheckStopsRestore(t *testing.T) {
	withFixture(t, "siblings", func(t *testing.T, f *fixture) {
		f.Set("ks", "k", "old")
		f.backup()
		f.CreateKeyspace("target", "lww")
		var once sync.Once
		f.intercept = func(r *http.Request) (*http.Response, error) {
			if bytes.Contains(peekBody(r), []byte(`"begin"`)) {
				once.Do(func() { f.Set("target", "k", "new") })
			}
			return f.RoundTrip(r)
		}
		_, err := f.job().Restore(t.Context(), RestoreOptions{Keyspaces: []string{"ks"}, As: "target"})
		f.expectError(err, "not empty")
		f.Expect("target", values{"k": "new"})
	})
}
