package assembly_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"dynamo/internal/assert"
	"dynamo/node/model/causal"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
)

// If the disk cannot write tables, the node rejects writes promptly, reports the stall and keeps
// serving other requests.
func TestStalledDisk(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: fills the memtables")
	}
	free := make(chan struct{})
	fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpCreate && strings.HasSuffix(op.Path, ".sst") {
			<-free
		}
		return nil
	}))
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	assert.OK(t, err)
	n := openListening(t, fs, slog.New(slog.DiscardHandler), func(err error) { t.Error(err) }, func(string) (net.Listener, error) { return listener, nil })
	release := sync.OnceFunc(func() { close(free) })
	defer func() {
		release()
		if err := n.Close(t.Context()); err != nil {
			t.Error(err)
		}
	}()
	put := func() error {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := n.Requests().Write(ctx, coordinator.WriteRequest{Keyspace: "notes", Key: []byte("k"), Value: causal.Value{Bytes: make([]byte, 1<<20)}})
		return err
	}
	get := func(path string) string {
		client := http.Client{Timeout: time.Minute}
		resp, err := client.Get("http://" + listener.Addr().String() + path)
		assert.OK(t, err)
		defer func() { _ = resp.Body.Close() }()
		b, err := io.ReadAll(resp.Body)
		if err != nil || resp.StatusCode != http.StatusOK {
			t.Fatalf("%s: %d, %v", path, resp.StatusCode, err)
		}
		return string(b)
	}
	for err = nil; err == nil; {
		err = put()
	}
	if e, ok := errors.AsType[*problem.Error](err); !ok || e.Code != problem.NotReady || e.MaybeStored || !strings.Contains(e.Detail, "write stall") {
		t.Errorf("write failed with %v, want a write stall", err)
	}
	for path, want := range map[string]string{
		"/metrics": "dynamo_store_stalled 1", "/v1/cluster": "does not keep up", "/v1/cluster/health": `"stalled":"write stall`, "/readyz": "", "/v1/kv/notes": `"k"`,
	} {
		if got := get(path); !strings.Contains(got, want) {
			t.Errorf("%s does not have %q: %.2000s", path, want, got)
		}
	}
	release()
	for end := time.Now().Add(time.Minute); !strings.Contains(get("/metrics"), "dynamo_store_stalled 0"); {
		if time.Now().After(end) {
			t.Fatal("the stall does not end")
		}
	}
	if err := put(); err != nil {
		t.Errorf("after the stall: %v", err)
	}
}
