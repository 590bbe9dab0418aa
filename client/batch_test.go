package client

import (
	"fmt"
	"net/http"
	"testing"
	"testing/synctest"
)

func TestBatchResults(t *testing.T) {
	c := serve(t, func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"status":204,"context":"a"}
			{"status":404,"code":"not_found","context":"b"}
			{"status":409,"code":"stale_context"}`)
	})
	items := []BatchItem{{Op: BatchPut}, {Op: BatchGet}, {Op: BatchPut}, {Op: BatchPut}}
	r, err := c.Batch(t.Context(), "ks", items[:3], BatchOptions{})
	if outcome(err) != "maybe stored" || r[0].Value.Context != "a" || r[1].Value.Context != "b" || outcome(r[2].Err) != "stale" {
		t.Errorf("got %+v, %v", r, err)
	}
	if r, err = c.Batch(t.Context(), "ks", items, BatchOptions{}); err == nil || !MaybeStored(r[3].Err) {
		t.Errorf("truncated response: %+v, %v", r, err)
	}
}

func TestOnlyReadBatchesAreResent(t *testing.T) {
	for op, want := range map[BatchOp]int{BatchGet: 2, BatchApply: 1} {
		synctest.Test(t, func(t *testing.T) {
			c, s := newScript(t, 2, "disconnect")
			if _, err := c.Batch(t.Context(), "ks", []BatchItem{{Op: op}}, BatchOptions{}); err == nil || len(s.keys) != want {
				t.Errorf("%s: %d requests: %v", op, len(s.keys), err)
			}
		})
	}
}

func TestBatchRejectsMetadataThatIsNotUTF8(t *testing.T) {
	c := serve(t, func(http.ResponseWriter, *http.Request) { t.Error("the batch was sent") })
	items := []BatchItem{{Op: BatchPut, Key: "k", Meta: Metadata{"name": "Zo\xeb"}}}
	if _, err := c.Batch(t.Context(), "ks", items, BatchOptions{}); outcome(err) != "failed" {
		t.Errorf("got %v", err)
	}
}

func TestBatchOutcomeWithoutResults(t *testing.T) {
	c := serve(t, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "{}\n{}\n") })
	r, err := c.Batch(t.Context(), "ks", []BatchItem{{Op: BatchPut}, {Op: BatchGet}}, BatchOptions{})
	if outcome(err) != "maybe stored" || outcome(r[0].Err) != "maybe stored" || outcome(r[1].Err) != "failed" {
		t.Errorf("got %+v, %v", r, err)
	}
	if _, err := c.Batch(t.Context(), "ks", []BatchItem{{Op: BatchGet}}, BatchOptions{}); outcome(err) != "failed" {
		t.Errorf("only reads: got %v", err)
	}
}
