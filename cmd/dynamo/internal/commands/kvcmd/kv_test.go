package kvcmd_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"dynamo/cmd/dynamo/internal/clitest"
	"dynamo/cmd/dynamo/internal/commands/kvcmd"
)

func TestPutRequests(t *testing.T) {
	var header http.Header
	stored := func(inexact string) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			header = r.Header
			w.Header().Set("X-Dynamo-Inexact", inexact)
			w.Header().Set("X-Dynamo-Expires", "Sun, 31 Jan 2027 18:00:00 GMT")
			w.WriteHeader(http.StatusNoContent)
		}
	}
	n := clitest.NewFakeNode(t, map[string]http.HandlerFunc{
		"PUT /v1/kv/ks/k": stored(""), "DELETE /v1/kv/ks/k": stored(""), "PUT /v1/kv/ks/two": stored(""), "PUT /v1/kv/ks/merged": stored("no-context"),
		"GET /v1/kv/ks/two": clitest.RespondWithSiblings, "HEAD /v1/kv/ks/two": clitest.RespondWithSiblings,
	})
	for _, test := range []struct{ line, header, value, warning string }{
		{`put ks k {"a":1}`, "Content-Type", "application/json", ""},
		{`put ks k [1]`, "Content-Type", "application/json", ""},
		{`put ks k 42`, "Content-Type", "", ""},
		{`put ks k {"a":1} --content-type text/plain`, "Content-Type", "text/plain", ""},
		{`put ks k {votes:1}`, "Content-Type", "", "not valid JSON"},
		{`put ks k v --ttl 7d`, "X-Dynamo-TTL", "168h", ""},
		{`put ks k v --if-match abc`, "If-Match", `"abc"`, ""},
		{`put ks k v --if-match W/"abc"`, "If-Match", `"abc"`, ""},
		{`put ks k v --if-none-match *`, "If-None-Match", "*", ""},
		{`put ks k v --if-match no-value`, "If-None-Match", "*", ""},
		{`delete ks k --if-match *`, "If-Match", "*", ""},
		{`put ks two v --replace`, "X-Dynamo-Context", "tok", ""},
		{`put ks two v`, "X-Dynamo-Context", "", "kept beside it as a sibling; to replace the value, use --replace"},
		{`put ks merged v`, "X-Dynamo-Context", "", "merged with the stored value and did not replace it"},
	} {
		code, _, errs := n.Run(t, strings.Fields("kv "+test.line)...)
		warned := strings.Contains(errs, test.warning) && (errs == "") == (test.warning == "")
		if got := header.Get(test.header); code != 0 || got != test.value || !warned {
			t.Errorf("%s: exit %d, %s is %q, stderr %q; want %q and %q", test.line, code, test.header, got, errs, test.value, test.warning)
		}
	}
}

func TestDeleteRefusesEmptyContext(t *testing.T) {
	n := clitest.NewFakeNode(t, map[string]http.HandlerFunc{
		"DELETE /v1/kv/ks/k": func(http.ResponseWriter, *http.Request) { t.Error("the key was deleted") },
	})
	if code, _, errs := n.Run(t, "kv", "delete", "ks", "k", "--context="); code != 2 || !strings.Contains(errs, "--context is empty") {
		t.Errorf("got the exit code %d and %q, want a usage error", code, errs)
	}
}

func TestStrictKeyspaceSaysWhatItNeeds(t *testing.T) {
	for keyspace, want := range map[string]string{
		`{"name":"ks","strict":true}`:                                         "until the keyspace has a resolver",
		`{"name":"ks","strict":true,"resolver_sha256":"ab"}`:                  "only with --ancestors",
		`{"name":"ks","strict":true,"resolver_sha256":"ab","ancestors":true}`: "",
	} {
		n := clitest.NewFakeNode(t, map[string]http.HandlerFunc{"GET /v1/keyspaces/ks": clitest.RespondWith(keyspace), "PUT /v1/keyspaces/ks": clitest.RespondWith(keyspace)})
		code, _, errs := n.Run(t, "keyspace", "update", "ks", "--strict")
		if code != 0 || !strings.Contains(errs, want) || (errs == "") != (want == "") {
			t.Errorf("%s: exit %d, stderr %q, want %q", keyspace, code, errs, want)
		}
	}
}

func TestReadable(t *testing.T) {
	for _, test := range []struct{ value, contentType, want string }{
		{`{"id":9007199254740993}`, "application/octet-stream", `{"id":9007199254740993}`},
		{`42`, "application/json; charset=utf-8", `42`},
		{`42`, "application/ld+json", `42`},
		{`42`, "application/octet-stream", `"42"`},
		{`[1]`, "text/plain", `"[1]"`},
		{`{votes:1}`, "application/json", `"{votes:1}"`},
		{``, "", `""`},
		{"[\"\xff\"]", "application/json", ``},
		{"\x00\x01", "", ``},
	} {
		if got := string(kvcmd.Readable([]byte(test.value), test.contentType)); got != test.want {
			t.Errorf("%q as %q: got %s, want %s", test.value, test.contentType, got, test.want)
		}
	}
}

func TestListPrintsAllKeys(t *testing.T) {
	pages := map[string]string{
		"":  `{"keys":[{"key":"a","value_base64":"eyJuIjoxfQ=="}],"next":"a"}`,
		"a": `{"keys":[],"next":"b"}`,
		"b": `{"keys":[{"key":"c\td","siblings":[{"value_base64":"MQ=="},{"value_base64":"Mgoz"}]}],"next":null}`,
	}
	n := clitest.NewFakeNode(t, map[string]http.HandlerFunc{
		"GET /v1/kv/ks":    func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, pages[r.URL.Query().Get("after")]) },
		"GET /v1/kv/empty": clitest.RespondWith(`{"keys":[],"next":null}`),
	})
	for line, want := range map[string]string{
		"ks":            "a\nc\td\n",
		"ks --limit 1":  "a\n",
		"ks --values":   "a\t{\"n\":1}\n\"c\\td\"\t1\t\"2\\n3\"\n",
		"empty -o json": "{\n  \"keys\": []\n}\n",
		// Release 0.4 printed the same bytes.
		"ks --limit 1 -o json": "{\n  \"keys\": [\n    {\n      \"key\": \"a\"\n    }\n  ],\n  \"next\": \"a\"\n}\n",
	} {
		if code, out, errs := n.Run(t, strings.Fields("kv list "+line)...); code != 0 || out != want {
			t.Errorf("%s: exit %d, got %q, want %q\n%s", line, code, out, want, errs)
		}
	}
	_, out, _ := n.Run(t, "kv", "list", "ks", "--values", "-o", "json")
	var got struct {
		Keys []struct {
			Value    struct{ N int }
			Siblings []struct{ Value string }
		}
	}
	err := json.Unmarshal([]byte(out), &got)
	if err != nil || len(got.Keys) != 2 || got.Keys[0].Value.N != 1 || got.Keys[1].Siblings[1].Value != "2\n3" {
		t.Errorf("%v in %s", err, out)
	}
}
