package clients

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/node/api"
)

// TestClientsSendEachOption has each client make each kind of write with all of its options, and compares what arrives
// with api.WriteOptions. testdata/options.mjs and options.py do for the other clients what sendOptionsInGo does.
func TestClientsSendEachOption(t *testing.T) {
	for _, language := range []string{"go", "js", "python"} {
		t.Run(language, func(t *testing.T) {
			node := &optionRecorder{t: t, sent: map[string]bool{}}
			server := httptest.NewServer(node)
			defer server.Close()
			run := func(program string, args ...string) {
				cmd := exec.CommandContext(t.Context(), program, append(args, server.URL)...)
				cmd.Stderr = t.Output()
				assert.OK(t, cmd.Run())
			}
			switch {
			case language == "go":
				sendOptionsInGo(t, server.URL)
			case language == "js" && *jsFlag != "":
				run("node", "testdata/options.mjs")
			case language == "python" && *pythonFlag != "":
				run(*pythonFlag, "-B", "testdata/options.py")
			default:
				t.Skip(`needs the installed package: run "make clients"`)
			}
			server.Close()

			taken := takenOptions()
			for _, option := range slices.Sorted(maps.Keys(taken)) {
				if !node.sent[option] && taken[option].Internal == "" {
					t.Errorf("the client does not send %s: add the option to it and to its calls in this test", option)
				}
			}
			for option := range node.sent {
				if _, ok := taken[option]; !ok {
					t.Errorf("the client sends %s, which the node does not take", option)
				}
			}
		})
	}
}

// takenOptions returns the rows of the table under names such as "If-Match with PATCH" and "ttl with a line put".
func takenOptions() map[string]api.WriteOption {
	requests := map[string]api.WriteKinds{
		"PUT": api.KindPut, "DELETE": api.KindDelete, "a batch": api.KindBatch,
		"POST": api.KindOperation, "PATCH": api.KindOperation, "a change document": api.KindOperation,
	}
	ops := map[string]api.WriteKinds{"put": api.KindPut, "delete": api.KindDelete, "update": api.KindOperation}
	taken := map[string]api.WriteOption{}
	for _, o := range api.WriteOptions() {
		for request, kind := range requests {
			if o.Kinds&kind != 0 {
				taken[http.CanonicalHeaderKey(o.Header)+" with "+request] = o
			}
		}
		for op, kind := range ops {
			if o.LineKinds&kind != 0 {
				taken[o.Field+" with a line "+op] = o
			}
		}
	}
	return taken
}

// optionRecorder is a node that accepts every write, and notes its options as takenOptions names them.
type optionRecorder struct {
	t    *testing.T
	mu   sync.Mutex
	sent map[string]bool
}

func (n *optionRecorder) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	n.mu.Lock()
	defer n.mu.Unlock()
	w.Header().Set(client.HeaderNode, "n1")
	w.Header().Set(client.HeaderContext, "AgAA") // a context of exact merges
	w.Header().Set(client.HeaderExpires, "Mon, 02 Jan 2130 15:04:05 GMT")
	w.Header().Set("ETag", `"1"`)
	body, _ := io.ReadAll(r.Body)
	request := r.Method
	switch {
	case r.Method == http.MethodGet:
		_, _ = io.WriteString(w, "{}")
		return
	case r.URL.Path == "/v1/kv/ks":
		request = "a batch"
		for line := range bytes.Lines(body) {
			n.recordLine(line)
			_, _ = io.WriteString(w, `{"status":204,"expires":"2130-01-02T15:04:05Z"}`+"\n")
		}
	case strings.Contains(r.Header.Get("Content-Type"), "dynamo.change"):
		request = "a change document"
		fallthrough
	default:
		w.WriteHeader(http.StatusNoContent)
	}
	for name := range r.Header {
		if strings.HasPrefix(name, client.HeaderMetaPrefix) {
			name = client.HeaderMetaPrefix
		}
		if strings.HasPrefix(name, "X-Dynamo-") || strings.HasPrefix(name, "If-") || strings.HasPrefix(name, "Idempotency-") {
			n.sent[name+" with "+request] = true
		}
	}
}

func (n *optionRecorder) recordLine(line []byte) {
	var fields map[string]any
	if err := json.Unmarshal(line, &fields); err != nil {
		n.t.Errorf("%q: %v", line, err)
	}
	for name, value := range fields {
		if value != nil && !slices.Contains([]string{"op", "key", "key_base64", "value_base64", "content_type"}, name) {
			n.sent[fmt.Sprint(name, " with a line ", fields["op"])] = true
		}
	}
}

func sendOptionsInGo(t *testing.T, endpoint string) {
	c, err := client.New(client.Options{Endpoints: []string{endpoint}})
	assert.OK(t, err)
	defer c.Close()
	ctx, value, meta := t.Context(), []byte("{}"), client.Metadata{"a": "b"}
	must := func(_ any, err error) { assert.OK(t, err) }

	for _, o := range []client.CallOptions{{IfMatch: `"1"`}, {IfNoneMatch: true}, {}} {
		o.Context, o.IdempotencyKey, o.FirstAttempt = "AgAA", "job", time.Now()
		must(c.Delete(ctx, "ks", "k", o))
		o.TTL, o.Meta = time.Hour, &meta
		must(c.Put(ctx, "ks", "k", value, o))
		o.IfExists = !o.IfNoneMatch
		must(c.Apply(ctx, "ks", "k", value, o))
		must(c.Patch(ctx, "ks", "k", value, o))
		must(c.ApplyChange(ctx, "ks", "k", value, value, o))
	}
	must(c.Put(ctx, "ks", "k", value, client.CallOptions{Replace: true}))
	must(c.Update(ctx, "ks", "k", func(client.Value) ([]byte, error) { return []byte("1"), nil }))

	var items []client.BatchItem
	for _, item := range []client.BatchItem{{IfMatch: `"1"`, TTL: time.Hour}, {IfNoneMatch: true, Expires: time.Now().Add(time.Hour)}} {
		item.Key, item.Context, item.IdempotencyKey, item.Value, item.Meta = "k", "AgAA", "job", value, meta
		put, apply, remove := item, item, item
		put.Op, put.Replace = client.BatchPut, true
		apply.Op, apply.IfExists = client.BatchApply, !item.IfNoneMatch
		remove.Op, remove.Value, remove.TTL, remove.Expires, remove.Meta = client.BatchDelete, nil, 0, time.Time{}, nil
		items = append(items, put, apply, remove)
	}
	must(c.Batch(ctx, "ks", items, client.BatchOptions{IdempotencyKey: "job", FirstAttempt: time.Now()}))

	// A write that ignored the option could create the key.
	if _, err := c.Put(ctx, "ks", "k", value, client.CallOptions{IfExists: true}); err == nil || client.MaybeStored(err) {
		t.Errorf("a put with IfExists: got %v, want a refusal", err)
	}
}
