package api

import (
	"context"
	"net/http"
	"sync/atomic"
	"testing"

	"dynamo/node/replication/coordinator"
)

func TestBatchRefusesInvalidRequireReceipts(t *testing.T) {
	h := start(t, func(*Options) {})
	h.do(t, "POST", "/v1/kv/ks?require_receipts=perhaps", `{"op":"put","key":"k","value_base64":"QQ=="}`).want(t, http.StatusBadRequest)
	h.do(t, "GET", "/v1/kv/ks/k", "").want(t, http.StatusNotFound)
}

// repeatCounter counts the grouped writes that are declared as retries.
type repeatCounter struct {
	KV
	groupedKV
	repeated atomic.Int64
}

func (c *repeatCounter) WriteMany(_ context.Context, reqs []coordinator.WriteRequest, o coordinator.BatchOptions) []coordinator.Result {
	for _, r := range reqs {
		if r.Repeated {
			c.repeated.Add(1)
		}
	}
	return make([]coordinator.Result, len(reqs))
}

func TestBatchDeclaresRetries(t *testing.T) {
	const first, second = `{"op":"delete","key":"a"}` + "\n", `{"op":"delete","key":"b"}` + "\n"
	for _, tc := range []struct {
		query, body string
		want        int64
	}{
		{"", first + second, 0},
		{"?require_receipts=true", first + second, 2},
		{"?require_receipts=true", first, 1},
	} {
		var counter *repeatCounter
		h := start(t, func(o *Options) {
			counter = &repeatCounter{KV: o.KV}
			o.KV = counter
		})
		h.do(t, "POST", "/v1/kv/ks"+tc.query, tc.body).want(t, http.StatusOK)
		if got := counter.repeated.Load(); got != tc.want {
			t.Errorf("%+v: got %d repeated writes", tc, got)
		}
	}
}
