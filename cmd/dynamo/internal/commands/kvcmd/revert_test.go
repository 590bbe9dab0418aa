package kvcmd_test

import (
	"net/http"
	"strings"
	"testing"

	"dynamo/cmd/dynamo/internal/clitest"
)

func TestHistoryCommands(t *testing.T) {
	const (
		at       = "2026-01-02T03:04:05Z"
		changed  = `{"outcome":"changed","diff":[{"path":"sold","before":"11","after":"42"}]}`
		versions = `{"history":[{"version":1,"sha256":"a"},{"version":2,"sha256":"b"},{"version":3,"sha256":"a"},
			{"version":4,"sha256":"c"},{"version":5,"sha256":"d"},{"version":6,"sha256":"a","active":true}]}`
	)
	n := clitest.NewFakeNode(t, map[string]http.HandlerFunc{
		"GET /v1/history/ks": clitest.RespondWith(`{"keys":[{"key":"tea"}],"next":null}`),
		"GET /v1/history/ks/tea": func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Query().Get("at") == at {
				clitest.RespondWith("old")(w, r)
				return
			}
			clitest.RespondWith(`{"versions":[{"time":"`+at+`","kind":"put","size":3,"preview":"\"new\""}],"complete":true}`)(w, r)
		},
		"DELETE /v1/history/ks/split": func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("X-Dynamo-Unreachable", "n4, n5")
			w.WriteHeader(http.StatusNoContent)
		},
		"GET /v1/history/ks/gap":                  clitest.RespondWith(`{"versions":[],"complete":false}`),
		"POST /v1/history/ks/tea":                 clitest.RespondWith(changed),
		"POST /v1/history/ks/gap":                 clitest.RespondWithProblem(410, "history_missing"),
		"POST /v1/history/ks/guess":               clitest.RespondWith(`{"outcome":"unchanged","unknown_bases":2}`),
		"DELETE /v1/history/ks/tea":               func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNoContent) },
		"GET /v1/keyspaces/ks":                    clitest.RespondWith(`{"ancestors":true}`),
		"GET /v1/keyspaces/ks/resolver":           clitest.RespondWith(versions),
		"POST /v1/keyspaces/ks/resolver/rollback": clitest.RespondWith(`{"version":6,"sha256":"a"}`),
	})
	for _, tc := range []struct {
		args      string
		code      int
		out, errs string
	}{
		{"kv history ks tea --since -1h", 0, `2026-01-02T03:04:05.000Z   put    3      "new"`, ""},
		{"kv history ks gap", 1, "", "incomplete"},
		{"kv history ks --prefix t", 0, "tea\n", ""},
		{"kv history ks tea --since 1h", 2, "", "did you mean -1h?"},
		{"kv get ks tea --at 2026-01-02t04:04:05+01:00", 0, "old", ""},
		{"kv get ks tea --at 2026-01-02T03:04:05", 2, "", "a time with a zone"},
		{"kv revert ks --prefix t --at " + at, 0, "changed  tea  sold: 11 -> 42\n1 changed, 0 unchanged, 0 failed\n", "--at 2026-01-02T03:04:05.000Z"},
		{"kv revert ks gap --at -1m", 1, "failed   gap  history_missing", "1 of 1 keys failed"},
		{"kv revert ks gap --at -1m -o json", 1, `"code": "history_missing"`, ""},
		{"kv revert ks --at -1m", 2, "", "either a key or --prefix"},
		{"kv revert other --prefix a --at -1m", 1, "", "keyspace_unknown"},
		{"kv purge ks tea", 2, "", "--yes"},
		{"kv purge ks tea --yes", 0, "", ""},
		{"kv purge ks split --yes", 1, "", "may still have a copy: n4, n5"},
		{"resolver redo ks guess --since-version 2", 1, "unknown_bases: 2", "may be wrong"},
		{"resolver redo ks --since-version 2", 1, "each redo changes the key again", ""},
		{"resolver redo ks --since-version 9", 1, "", "no resolver version 9"},
		{"resolver rollback ks --version 1", 0, "", "dynamo resolver redo ks --since-version 4 --dry-run"},
	} {
		code, out, errs := n.Run(t, strings.Fields(tc.args)...)
		if code != tc.code || !strings.Contains(out, tc.out) || !strings.Contains(errs, tc.errs) {
			t.Errorf("%s: exit %d, stdout %q, stderr %q", tc.args, code, out, errs)
		}
	}
}
