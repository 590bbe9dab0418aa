package api

import (
	"fmt"
	"strings"
	"testing"

	"dynamo/node/model/causal"
	"dynamo/node/model/kv"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
)

func (h *testServer) wantMarks(t *testing.T, mark string, count int) {
	t.Helper()
	want := fmt.Sprintf("dynamo_inexact_merges_total{reason=%q} %d\n", mark, count)
	if metrics := h.do(t, "GET", "/metrics", "").want(t, 200); !strings.Contains(string(metrics.body), want) {
		t.Errorf("the metrics lack %s", want)
	}
}

func TestEachMarkIsCountedOnce(t *testing.T) {
	for _, mark := range append(schema.Marks(), schema.Mark{Name: "of-a-later-release"}) {
		h, _ := startRecording(t, coordinator.Response{Result: kv.Result{Token: "own", Inexact: mark.Name, ETag: `"e"`}, Value: &causal.Value{}})
		if _, isKnown := schema.FindMark(mark.Name); isKnown {
			h.wantMarks(t, mark.Name, 0)
		}
		for i, r := range []struct{ method, path, body string }{
			{"GET", "/v1/kv/ks/k", ""},
			{"PUT", "/v1/kv/ks/k", ""},
			{"PUT", "/v1/kv/ks/k?return=value", ""},
			{"DELETE", "/v1/kv/ks/k", ""},
			{"POST", "/v1/kv/ks/k", ""},
			{"GET", "/v1/kv/ks?values=true", ""},
			{"GET", "/v1/kv/ks?meta=true", ""},
			{"POST", "/v1/kv/ks", `{"op":"get","key":"k"}`},
			{"POST", "/v1/kv/ks", `{"op":"delete","key":"k"}`},
		} {
			h.do(t, r.method, r.path, r.body)
			h.wantMarks(t, mark.Name, i+1)
		}
	}
}

func TestMarksOfSiblingsAreCounted(t *testing.T) {
	h, _ := startRecording(t, coordinator.Response{})
	h.metrics.countMarks(&schema.Answer{Siblings: []schema.Sibling{{}, {Inexact: schema.MarkBundle}}})
	h.wantMarks(t, schema.MarkBundle, 1)
}
