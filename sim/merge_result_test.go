package sim

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/config"
	"dynamo/node/merging/conflict"
	"dynamo/node/model/causal"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
	"dynamo/node/services/listing"
	"dynamo/plugins"
)

func send(h *Harness, id string, req coordinator.WriteRequest) error {
	ctx, cancel := context.WithTimeout(h.Ctx, 5*time.Second)
	defer cancel()
	req.Keyspace, req.Key = "ks", []byte("k")
	_, err := h.Node(id).Requests().Write(ctx, req)
	return err
}

func TestIfMatchAcceptsETagOfSiblings(t *testing.T) {
	for second, raw := range map[string]bool{`not a cart`: false, `{"items":{"milk":1}}`: true} {
		simulate(t, newOptions(3, 1, builtinKeyspace("cart", false)), func(t *testing.T, h *Harness) {
			h.Put(Call{Via: "n1", Keyspace: "ks", Key: "k", Value: `{"items":{"tea":1}}`, Options: writeAll()})
			h.Put(Call{Via: "n2", Keyspace: "ks", Key: "k", Value: second, Options: writeAll()})
			a, err := h.Node("n1").Requests().Get(h.Ctx, coordinator.ReadRequest{Keyspace: "ks", Key: []byte("k"), Raw: raw})
			if err != nil || len(a.Siblings) != 2 {
				t.Fatalf("got %+v, %v; want 2 siblings", a, err)
			}
			req := coordinator.WriteRequest{Token: a.Token, IfMatch: a.ETag, Value: causal.Value{Bytes: []byte(`{"items":{}}`)}}
			if err := send(h, "n3", req); err != nil {
				t.Errorf("current ETag: %v", err)
			}
			if err := send(h, "n3", req); !isCode(err, problem.PreconditionFailed) {
				t.Errorf("outdated ETag: got %v, want precondition_failed", err)
			}
		})
	}
}

func TestKeyThatMergesToDeletedIsAbsent(t *testing.T) {
	for name, ancestors := range map[string]bool{"lww": false, "cart": true} {
		simulate(t, newOptions(3, 1, builtinKeyspace(name, ancestors)), func(t *testing.T, h *Harness) {
			first := h.Put(Call{Via: "n1", Keyspace: "ks", Key: "k", Value: `{"items":{"milk":1,"tea":1}}`, Options: writeAll()})
			h.Put(Call{Via: "n1", Keyspace: "ks", Key: "k", Value: `{"items":{"tea":1}}`, Token: first, Options: writeAll()})
			time.Sleep(time.Second)
			assert.OK(t, send(h, "n2", coordinator.WriteRequest{Token: first, Value: causal.Value{Deleted: true}, Options: writeAll()}))
			if a := h.Get(Call{Via: "n3", Keyspace: "ks", Key: "k"}); a.Found() || !a.Deleted {
				t.Errorf("%s: read: got %+v, want deleted", name, a)
			}
			if page, err := h.Node("n3").Requests().List(h.Ctx, listing.Request{Keyspace: "ks", Limit: 10}); err != nil || len(page.Entries) != 0 {
				t.Errorf("%s: listing: got %+v, %v; want no keys", name, page, err)
			}
			if err := send(h, "n3", coordinator.WriteRequest{IfMatch: "*"}); !isCode(err, problem.PreconditionFailed) || !strings.Contains(err.Error(), "the key has no value") {
				t.Errorf("%s: If-Match: got %v, want precondition_failed because the key has no value", name, err)
			}
			if err := send(h, "n3", coordinator.WriteRequest{IfNoneMatch: true}); err != nil {
				t.Errorf("%s: If-None-Match: %v", name, err)
			}
		})
	}
}

func TestETagOfPutStandsForSentValue(t *testing.T) {
	simulate(t, newOptions(3, 1, builtinKeyspace("cart", true)), func(t *testing.T, h *Harness) {
		first := h.Put(Call{Via: "n1", Keyspace: "ks", Key: "k", Value: `{"items":{}}`, Options: writeAll()})
		for i := range 20 { // a plain write, then siblings, then checkpoints
			sent := fmt.Sprintf(`{"items":{"sku%d":1}}`, i)
			written, err := h.TryPut(Call{Via: "n1", Keyspace: "ks", Key: "k", Value: sent, Token: first, Options: writeAll()})
			assert.OK(t, err)
			if a := h.Get(Call{Via: "n2", Keyspace: "ks", Key: "k"}); (a.ETag == written.ETag) != (string(a.Value.Bytes) == sent) {
				t.Fatalf("sent %s with ETag %s, read %s with ETag %s", sent, written.ETag, a.Value.Bytes, a.ETag)
			}
		}
	})
}

// The module decides how siblings are merged, whether it is uploaded by name, as a file or as a candidate.
func TestCounterOperationsAcrossPartition(t *testing.T) {
	current, _ := plugins.Module("pn-counter")
	released, err := os.ReadFile("testdata/pn-counter-0.3.wasm")
	assert.OK(t, err)
	for name, tc := range map[string]struct {
		left, right, failure string
		module               []byte
	}{
		"two clients":              {"a/1", "b/1", "", nil},
		"a retry":                  {"a/1", "a/1", "", nil},
		"one client on both sides": {"a/1", "a/2", conflict.CodeHistoryMissing, nil},
		"the same, from a file":    {"a/1", "a/2", conflict.CodeHistoryMissing, current},
		"the same, release 0.3":    {"a/1", "a/2", conflict.CodeHistoryMissing, released},
	} {
		ks := builtinKeyspace("pn-counter", true)
		if tc.module != nil {
			ks.Conflict, ks.Resolver = config.PolicySiblings, ""
		}
		simulate(t, newOptions(3, 1, ks), func(t *testing.T, h *Harness) {
			if tc.module != nil {
				if _, err := h.Node("n1").Resolvers().Upload(h.Ctx, "ks", schema.Upload{Module: tc.module, Check: schema.CheckOff}); err != nil {
					t.Fatal(err)
				}
				time.Sleep(5 * time.Second) // until ancestors are in effect
			}
			h.Cut([]string{"n1"}, []string{"n2", "n3"})
			for node, key := range map[string]string{"n1": tc.left, "n2": tc.right} {
				req := coordinator.WriteRequest{
					Operation: true, IdempotencyKey: key, Value: causal.Value{Bytes: []byte(`{"add":1}`)}, Options: coordinator.Options{R: 1, W: 1},
				}
				assert.OK(t, send(h, node, req))
			}
			h.Heal()
			time.Sleep(10 * time.Second)
			if a := h.Get(Call{Via: "n3", Keyspace: "ks", Key: "k"}); a.ResolverError != tc.failure || (a.Value == nil) != (tc.failure != "") {
				t.Errorf("%s: got %+v, want resolver error %q", name, a, tc.failure)
			}
		})
	}
}

func TestUnreadForkGetsCheckpoint(t *testing.T) {
	o := newOptions(3, 1, builtinKeyspace("cart", true))
	o.Config.Limits.ContextLifetime = time.Minute
	o.Config.Limits.SettleAfter = 100 * time.Second
	simulate(t, o, func(t *testing.T, h *Harness) {
		h.Put(Call{Via: "n1", Keyspace: "ks", Key: "k", Value: `{"items":{"tea":1}}`, Options: writeAll()})
		h.Cut([]string{"n1"}, []string{"n2", "n3"})
		one := coordinator.Options{R: 1, W: 1}
		for _, node := range []string{"n1", "n2"} {
			token := h.Get(Call{Via: node, Keyspace: "ks", Key: "k", Options: one}).Token
			for i := range 50 {
				token = h.Put(Call{Via: node, Keyspace: "ks", Key: "k", Value: fmt.Sprintf(`{"items":{"tea":%d}}`, i+2), Token: token, Options: one})
			}
		}
		h.Heal()
		time.Sleep(3 * time.Minute) // the logs are empty by now
		if a := h.Get(Call{Via: "n3", Keyspace: "ks", Key: "k"}); a.Value == nil || string(a.Value.Bytes) != `{"items":{"tea":101}}` {
			t.Errorf("got %+v, want 101 teas", a)
		}
	})
}

func TestRetryOfWriteThatReadsFirst(t *testing.T) {
	simulate(t, newOptions(3, 1, builtinKeyspace("cart", true)), func(t *testing.T, h *Harness) {
		// twice sends a request through two nodes, with an operation in between.
		twice := func(req coordinator.WriteRequest, want string) {
			t.Helper()
			add := coordinator.WriteRequest{Operation: true, Value: causal.Value{Bytes: []byte(`{"add":{"tea":1}}`)}}
			err := errors.Join(send(h, "n1", req), send(h, "n2", add), send(h, "n3", req))
			if a := h.Get(Call{Via: "n1", Keyspace: "ks", Key: "k"}); err != nil || a.Value == nil || string(a.Value.Bytes) != want {
				t.Fatalf("got %+v, %v; want %s", a.Value, err, want)
			}
		}
		tea := func(n int) causal.Value { return causal.Value{Bytes: fmt.Appendf(nil, `{"items":{"tea":%d}}`, n)} }
		twice(coordinator.WriteRequest{IfNoneMatch: true, IdempotencyKey: "create", Value: tea(4)}, `{"items":{"tea":5}}`)
		a := h.Get(Call{Via: "n1", Keyspace: "ks", Key: "k"})
		twice(coordinator.WriteRequest{IfMatch: a.ETag, Token: a.Token, Value: tea(6)}, `{"items":{"tea":7}}`)
		twice(coordinator.WriteRequest{IdempotencyKey: "delete", Value: causal.Value{Deleted: true}}, `{"items":{"tea":1}}`)
	})
}
