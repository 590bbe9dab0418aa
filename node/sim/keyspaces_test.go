package sim

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/config"
	"dynamo/node/schema"
	"dynamo/node/sim/oracle"
)

func request(t *testing.T, ctx context.Context, c *Cluster, via, method, path, body string) oracle.Response {
	t.Helper()
	return oracle.Request{Method: method, Path: path, Body: []byte(body)}.Send(ctx, c, via)
}

func expectKeyspace(t *testing.T, c *Cluster, name string, ok func(schema.KeyspaceInfo) bool) {
	t.Helper()
	for _, id := range []string{"n1", "n2", "n3"} {
		if info, err := c.Node(id).Keyspaces().Keyspace(name); err != nil || !ok(info) {
			shown, _ := json.Marshal(info)
			t.Errorf("%s shows %s, %v", id, shown, err)
		}
	}
}

// Simultaneous updates of different options all take effect, through one node or through two.
func TestConcurrentKeyspaceUpdates(t *testing.T) {
	inBubble(t, 3, 1, func(t *testing.T, ctx context.Context, c *Cluster) {
		for i := range 12 {
			w, size := 1+i%3, 5000+i
			var wg sync.WaitGroup
			for j, body := range []string{fmt.Sprintf(`{"w":%d}`, w), fmt.Sprintf(`{"max_value_bytes":%d}`, size)} {
				wg.Go(func() {
					if r := request(t, ctx, c, fmt.Sprint("n", 1+j*i%3), http.MethodPut, "/v1/keyspaces/notes", body); r.Status != http.StatusOK {
						t.Errorf("%s: %v", body, r)
					}
				})
			}
			wg.Wait()
			time.Sleep(5 * time.Second)
			expectKeyspace(t, c, "notes", func(k schema.KeyspaceInfo) bool { return k.W == w && k.MaxValueBytes == size })
		}
	}, keyspace("notes", config.PolicySiblings))
}

// An option is changed on one side of a partition, and a resolver uploaded on the other.
func TestKeyspaceChangesAcrossPartition(t *testing.T) {
	for _, body := range []string{`{"max_value_bytes":5000}`, `{"max_value_bytes":5000,"n":2}`} {
		inBubble(t, 3, 2, func(t *testing.T, ctx context.Context, c *Cluster) {
			c.Cut([]string{"n3"}, []string{"n1", "n2"})
			time.Sleep(10 * time.Second)
			if r := request(t, ctx, c, "n3", http.MethodPut, "/v1/keyspaces/carts", body); r.Status != http.StatusOK {
				t.Fatal(r)
			}
			if _, err := c.Node("n1").Resolvers().Upload(ctx, "carts", schema.Upload{Builtin: "cart", Check: schema.CheckOff}); err != nil {
				t.Fatal(err)
			}
			c.Heal()
			time.Sleep(time.Minute)
			expectKeyspace(t, c, "carts", func(k schema.KeyspaceInfo) bool { return k.Resolver != "" && k.MaxValueBytes == 5000 && !k.Moving })
		}, keyspace("carts", config.PolicyLWW))
	}
}

// A node that has not joined knows only its cluster file, and must not answer from that.
func TestNonMemberAnswersNothing(t *testing.T) {
	withSpares(t, 3, 1, 3, func(t *testing.T, ctx context.Context, c *Cluster) {
		assert.OK(t, c.Boot(ctx, "n4"))
		time.Sleep(5 * time.Second)
		for _, path := range []string{
			"/v1/keyspaces", "/v1/keyspaces/notes", "/v1/keyspaces/notes/resolver", "/v1/trash", "/v1/explain/notes/k",
			"/v1/conflicts/notes", "/v1/cluster/ring?keyspace=notes&key=k", "/v1/kv/notes", "/v1/kv/notes/k", "/v1/backup",
		} {
			if r := request(t, ctx, c, "n4", http.MethodGet, path, ""); r.Code != "not_ready" {
				t.Errorf("GET %s: got %v, want 503 not_ready", path, r)
			}
		}
	}, keyspace("notes", config.PolicySiblings))
}
