package sim

import (
	"encoding/json"
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	"dynamo/node/config"
	"dynamo/node/schema"
	"dynamo/sim/oracle"
)

func request(h *Harness, via, method, path, body string) oracle.Response {
	h.Helper()
	return oracle.Request{Method: method, Path: path, Body: []byte(body)}.Send(h.Ctx, h.Cluster, via)
}

func expectKeyspace(h *Harness, name string, ok func(schema.KeyspaceInfo) bool) {
	h.Helper()
	for _, id := range []string{"n1", "n2", "n3"} {
		if info, err := h.Node(id).Keyspaces().Keyspace(name); err != nil || !ok(info) {
			shown, _ := json.Marshal(info)
			h.Errorf("%s shows %s, %v", id, shown, err)
		}
	}
}

// Simultaneous updates of different options all take effect, through one node or through two.
func TestConcurrentKeyspaceUpdates(t *testing.T) {
	simulate(t, newOptions(3, 1, keyspace("notes", config.PolicySiblings)), func(t *testing.T, h *Harness) {
		for i := range 12 {
			w, size := 1+i%3, 5000+i
			var wg sync.WaitGroup
			for j, body := range []string{fmt.Sprintf(`{"w":%d}`, w), fmt.Sprintf(`{"max_value_bytes":%d}`, size)} {
				wg.Go(func() {
					if r := request(h, fmt.Sprint("n", 1+j*i%3), http.MethodPut, "/v1/keyspaces/notes", body); r.Status != http.StatusOK {
						t.Errorf("%s: %v", body, r)
					}
				})
			}
			wg.Wait()
			time.Sleep(5 * time.Second)
			expectKeyspace(h, "notes", func(k schema.KeyspaceInfo) bool { return k.W == w && k.MaxValueBytes == size })
		}
	})
}

// An option is changed on one side of a partition, and a resolver uploaded on the other.
func TestKeyspaceChangesAcrossPartition(t *testing.T) {
	for _, body := range []string{`{"max_value_bytes":5000}`, `{"max_value_bytes":5000,"n":2}`} {
		simulate(t, newOptions(3, 2, keyspace("carts", config.PolicyLWW)), func(t *testing.T, h *Harness) {
			h.Cut([]string{"n3"}, []string{"n1", "n2"})
			time.Sleep(10 * time.Second)
			if r := request(h, "n3", http.MethodPut, "/v1/keyspaces/carts", body); r.Status != http.StatusOK {
				t.Fatal(r)
			}
			if _, err := h.Node("n1").Resolvers().Upload(h.Ctx, "carts", schema.Upload{Builtin: "cart", Check: schema.CheckOff}); err != nil {
				t.Fatal(err)
			}
			h.Heal()
			time.Sleep(time.Minute)
			expectKeyspace(h, "carts", func(k schema.KeyspaceInfo) bool { return k.Resolver != "" && k.MaxValueBytes == 5000 && !k.Moving })
		})
	}
}

// A node that has not joined knows only its cluster file, and must not answer from that.
func TestNonMemberAnswersNothing(t *testing.T) {
	simulate(t, optionsWithSpares(3, 1, 3, keyspace("notes", config.PolicySiblings)), func(t *testing.T, h *Harness) {
		h.Boot("n4")
		time.Sleep(5 * time.Second)
		for _, path := range []string{
			"/v1/keyspaces", "/v1/keyspaces/notes", "/v1/keyspaces/notes/resolver", "/v1/trash", "/v1/explain/notes/k",
			"/v1/conflicts/notes", "/v1/cluster/ring?keyspace=notes&key=k", "/v1/kv/notes", "/v1/kv/notes/k", "/v1/backup",
		} {
			if r := request(h, "n4", http.MethodGet, path, ""); r.Code != "not_ready" {
				t.Errorf("GET %s: got %v, want 503 not_ready", path, r)
			}
		}
	})
}
