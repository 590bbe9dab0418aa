package kvcmd_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"dynamo/cmd/dynamo/internal/clitest"
)

func TestCommandsExplainMarks(t *testing.T) {
	marked := func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("X-Dynamo-Inexact", "partial")
		w.Header().Set("X-Dynamo-Deferred", "1")
		w.WriteHeader(http.StatusNoContent)
	}
	n := clitest.NewFakeNode(t, map[string]http.HandlerFunc{
		"PUT /v1/kv/ks/k":       marked,
		"POST /v1/kv/ks/k":      marked,
		"GET /v1/kv/ks/k":       marked,
		"DELETE /v1/kv/ks/k":    marked,
		"GET /v1/keyspaces/ks":  clitest.RespondWith(`{"name":"ks"}`),
		"GET /v1/cluster":       clitest.RespondWith(`{"id":"c"}`),
		"POST /v1/history/ks/k": clitest.RespondWith(`{"outcome":"unchanged","inexact":"partial"}`),
		"GET /v1/kv/ks": clitest.RespondWith(`{"keys":[{"key":"a","value_base64":"","inexact":"future"},{"key":"b","value_base64":""},
			{"key":"c","siblings":[{"value_base64":""},{"value_base64":"","inexact":"bundle"}]}]}`),
		"GET /v1/watch/ks": func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "text/event-stream")
			fmt.Fprint(w, "event: change\n", `data: {"key":"a","etag":"x","inexact":"legacy"}`, "\n\nevent: reset\ndata: {}\n\n")
		},
	})
	for _, test := range []struct{ line, out, errs string }{
		{"kv put ks k v -o json", `"deferred": 1`, "inexact write (partial)"},
		{"kv get ks k -o json", `"inexact": "partial"`, "inexact value (partial)"},
		{"kv delete ks k", "", "the write is stored, so do not repeat it"},
		{"kv update ks k {} --return-value", "", "inexact write (partial)"},
		{"kv update ks k {} --return-value", "", "applied, but the value is unknown"},
		{"kv list ks --values", "a\t\n", `key "a": inexact merge (future)`},
		{"export ks", `{"op":"put","key":"a","value_base64":""}`, `key "c": inexact merge (bundle)`},
		{"export ks --format csv", "", "exported 3 keys, 1 with siblings, 2 inexact"},
		{"kv revert ks k --at -1m", "unchanged  k  inexact: partial", "1 of 1 keys may have writes that were not corrected"},
		{"watch ks", "put\ta\n", `key "a": inexact merge (legacy)`},
	} {
		_, out, errs := n.Run(t, strings.Fields(test.line)...)
		if !strings.Contains(out, test.out) || !strings.Contains(errs, test.errs) {
			t.Errorf("%s: stdout %q, stderr %q; want %q and %q", test.line, out, errs, test.out, test.errs)
		}
	}
}

func TestCommandsReportIncompleteListings(t *testing.T) {
	for place, page := range map[string]http.HandlerFunc{
		"body": clitest.RespondWith(`{"keys":[],"inexact":"partial"}`),
		"header and body": func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("X-Dynamo-Inexact", "partial")
			fmt.Fprint(w, `{"keys":[],"inexact":"partial"}`)
		},
	} {
		n := clitest.NewFakeNode(t, map[string]http.HandlerFunc{
			"GET /v1/keyspaces/ks": clitest.RespondWith(`{"name":"ks"}`),
			"GET /v1/kv/ks":        page,
			"GET /v1/history/ks":   page,
			"GET /v1/watch/ks": func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Content-Type", "text/event-stream")
				fmt.Fprint(w, "event: ready\n", `data: {"inexact":"partial"}`, "\n\nevent: reset\ndata: {}\n\n")
			},
		})
		for _, test := range []struct {
			line, out string
			code      int
		}{
			{"kv list ks", "", 0},
			{"kv list ks -o json", `"inexact": "partial"`, 0},
			{"kv history ks", "", 0},
			{"kv revert ks --prefix a --at -1m -o json", `"complete": false`, 1},
			{"export ks --format json", "[\n]", 1},
			{"watch ks", "", 1}, // it ends with the reset
		} {
			code, out, errs := n.Run(t, strings.Fields(test.line)...)
			if code != test.code || !strings.Contains(out, test.out) || !strings.Contains(errs, "incomplete listing (partial)") {
				t.Errorf("%s, mark in the %s: exit %d, stdout %q, stderr %q", test.line, place, code, out, errs)
			}
		}
	}
}

func TestSloppyFlag(t *testing.T) {
	n := clitest.NewFakeNode(t, nil)
	for _, line := range []string{
		"get ks k", "put ks k v", "put ks k v --replace", "update ks k {}", "delete ks k", "list ks",
		"history ks k", "revert ks k --at -1m", "purge ks k --yes",
	} {
		for flag, want := range map[string]bool{"--sloppy=false": true, "--sloppy": false, "": false} {
			n.Request = ""
			_, _, errs := n.Run(t, strings.Fields("kv "+line+" "+flag)...)
			if n.Request == "" || strings.Contains(n.Request, "sloppy=false") != want {
				t.Errorf("%s %s: sent %q, stderr %q", line, flag, n.Request, errs)
			}
		}
	}
}
