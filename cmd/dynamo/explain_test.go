package main

import (
	"net/http"
	"strings"
	"testing"
)

func TestExplainPrintsChanges(t *testing.T) {
	for _, c := range []struct{ answer, want string }{
		{
			`{"changes":{"steps_omitted":2,"steps":[{"base":{"preview":"{}"},"result":{"preview":"7"},"sides":[{"dots":["a:1"],"deleted":true},
			{"dots":["b:1"],"diff":[{"path":"n","before":"5","after":"6"},{"path":"x","before":"1"},{"after":"2"}],"diff_omitted":4}]}]}}`,
			"merge step 3 of 3, base: {}\n  a:1\n    deleted\n  b:1\n    n: 5 → 6\n    x: removed 1\n    added 2\n    and 4 more\n  result: 7\n",
		},
		{`{"changes":{"steps":[{"sides":[{"dots":["a:1"],"preview":"1"}]}]}}`, "base: unknown\n  a:1\n    1\n  failed\n"},
		{`{"changes":{"writes":[{"base":{"deleted":true},"value":{"diff":[{"after":"1"}]}}]}}`, "base: no value\n    added 1\n"},
		{`{"result":{"merge":{"inexact":"legacy","detail":"why\u001b"}}}`, ", inexact (legacy)\n  \"why\\x1b\"\n"},
		{`{"changes_hidden":true}`, "require a token with the role admin"},
	} {
		n := newFakeNode(t, map[string]http.HandlerFunc{"GET /v1/explain/ks/k": respondWith(c.answer)})
		if _, out, _ := n.cli(t, "explain", "ks", "k"); !strings.Contains(out, c.want) {
			t.Errorf("output\n%s\nlacks\n%s", out, c.want)
		}
	}
}
