package client

import (
	"fmt"
	"net/http"
	"testing"

	"dynamo/internal/assert"
)

func TestDeferredCount(t *testing.T) {
	c := serve(t, func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path != "/v1/kv/ks":
			w.Header().Set(HeaderDeferred, "2")
			if r.URL.Path == "/v1/kv/ks/absent" {
				writeProblem(w, 404, Error{Status: 404, Code: "not_found"})
			}
		case r.Method == http.MethodGet:
			fmt.Fprint(w, `{"keys":[{"key":"k","value_base64":"MQ==","deferred":2}]}`)
		default:
			fmt.Fprintln(w, `{"status":200,"value_base64":"MQ==","deferred":2}`)
		}
	})
	check := func(call string, v Value, err error) {
		t.Helper()
		if err != nil || v.Deferred != 2 {
			t.Errorf("%s: got %+v, %v; want 2 deferred siblings", call, v, err)
		}
	}
	for _, key := range []string{"k", "absent"} {
		v, err := c.Get(t.Context(), "ks", key, CallOptions{})
		check("get "+key, v, err)
	}
	var listed Entry
	var err error
	for listed, err = range c.Scan(t.Context(), "ks", ScanOptions{Values: true}) {
		break
	}
	check("scan", listed.Value, err)
	results, err := c.Batch(t.Context(), "ks", []BatchItem{{Op: BatchGet, Key: "k"}}, BatchOptions{})
	assert.OK(t, err)
	check("batch", results[0].Value, nil)
}
