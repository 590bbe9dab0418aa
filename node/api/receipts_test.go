package api

import (
	"net/http"
	"testing"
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
