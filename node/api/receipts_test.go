package api

import (
	"context"
	"net/http"
	"sync/atomic"
	"testing"

	"dynamo/node/coordinator"
)

type fakeReceiptKV struct {
	KV
	keeps bool
}

func (f fakeReceiptKV) KeepsReceipts() bool { return f.keeps }

func TestBatchRequiresReceipts(t *testing.T) {
	for _, tc := range []struct {
		query           string
		keeps           bool
		batch, readBack int
	}{
		{"?require_receipts=true", true, http.StatusOK, http.StatusOK},
		{"?require_receipts=true", false, http.StatusConflict, http.StatusNotFound},
		{"?require_receipts=false", false, http.StatusOK, http.StatusOK},
		{"?require_receipts=perhaps", true, http.StatusBadRequest, http.StatusNotFound},
	} {
		h := start(t, func(o *Options) { o.KV = fakeReceiptKV{o.KV, tc.keeps} })
		batch := h.do(t, "POST", "/v1/kv/ks"+tc.query, `{"op":"put","key":"k","value_base64":"QQ=="}`)
		readBack := h.do(t, "GET", "/v1/kv/ks/k", "")
		if batch.StatusCode != tc.batch || readBack.StatusCode != tc.readBack {
			t.Errorf("%+v: the batch got %d, and the read %d", tc, batch.StatusCode, readBack.StatusCode)
		}
	}
}

// repeatCounter counts the grouped writes that are declared as retries.
type repeatCounter struct {
	fakeReceiptKV
	groupedKV
	repeated atomic.Int64
}

func (c *repeatCounter) WriteMany(_ context.Context, reqs []coordinator.WriteRequest) []coordinator.Result {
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
			counter = &repeatCounter{fakeReceiptKV: fakeReceiptKV{o.KV, true}}
			o.KV = counter
		})
		h.do(t, "POST", "/v1/kv/ks"+tc.query, tc.body).want(t, http.StatusOK)
		if got := counter.repeated.Load(); got != tc.want {
			t.Errorf("%+v: got %d repeated writes", tc, got)
		}
	}
}
