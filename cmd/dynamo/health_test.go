package main

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"dynamo/tests/ports"
)

func TestHealth(t *testing.T) {
	ready := newFakeNode(t, map[string]http.HandlerFunc{"GET /readyz": func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("X-Dynamo-Node", "n1")
	}})
	starting := newFakeNode(t, map[string]http.HandlerFunc{"GET /readyz": respondWithProblem(503, "not_ready")})
	other := newFakeNode(t, map[string]http.HandlerFunc{"GET /readyz": func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Del("X-Dynamo-Node")
		fmt.Fprint(w, "welcome")
	}})
	silent := newFakeNode(t, map[string]http.HandlerFunc{"GET /readyz": func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }})
	unsynced := newFakeNode(t, map[string]http.HandlerFunc{"GET /readyz": func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Dynamo-Node", "n1")
		if r.URL.Query().Get("synced") == "true" {
			respondWithProblem(503, "not_ready")(w, r)
		}
	}})
	old := newFakeNode(t, map[string]http.HandlerFunc{"GET /readyz": func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(http.StatusBadRequest)
		fmt.Fprint(w, `{"status":400,"code":"bad_request","detail":"unknown query parameter \"synced\"; valid parameters: quorum"}`)
	}})
	var checks atomic.Int32
	late := newFakeNode(t, map[string]http.HandlerFunc{"GET /readyz": func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Dynamo-Node", "n1")
		if checks.Add(1) < 3 {
			respondWithProblem(503, "not_ready")(w, r)
		}
	}})
	startingJSON := fmt.Sprintf("[\n  {\n    \"endpoint\": %q,\n    \"ready\": false,\n    \"error\": \"%[1]s: not ready: canned detail\"\n  }\n]\n", starting.url)
	absent := "http://" + ports.Free(t, 1)[0]
	for _, c := range []struct {
		args      []string
		code      int
		out, errs string // all of stdout, and a substring of stderr
		lines     int
	}{
		{[]string{"--endpoint", ready.url}, 0, ready.url + ": node n1 is ready\n", "", 0},
		{[]string{"--endpoint", ready.url + "/", "-o", "json"}, 0, "[\n  {\n    \"endpoint\": \"" + ready.url + "/\",\n    \"node\": \"n1\",\n    \"ready\": true\n  }\n]\n", "", 0},
		{[]string{"--endpoint", starting.url}, 1, "", "dynamo: " + starting.url + ": not ready: canned detail\n", 1},
		{[]string{"--endpoint", ready.url, "--synced"}, 0, ready.url + ": node n1 is ready and synced\n", "", 0},
		{[]string{"--endpoint", unsynced.url}, 0, unsynced.url + ": node n1 is ready\n", "", 0},
		{[]string{"--endpoint", unsynced.url, "--synced"}, 1, "", "canned detail", 1},
		{[]string{"--endpoint", old.url, "--synced"}, 1, "", "release 0.4 or later", 1},
		{[]string{"--endpoint", other.url}, 1, "", "not a dynamo node", 1},
		{[]string{"--endpoint", silent.url, "--timeout", "50ms"}, 1, "", "no answer within 50ms", 1},
		{[]string{"--endpoint", absent}, 1, "", "connection refused", 1},
		{[]string{"--endpoint", "nowhere"}, 1, "", "is not http://host:port", 1},
		{[]string{"--endpoint", ready.url, "--endpoint", starting.url, "--endpoint", absent}, 1, "", ready.url + ": node n1 is ready\ndynamo: " + starting.url + ": not ready: canned detail", 3},
		{[]string{"--endpoint", starting.url, "-o", "json"}, 1, startingJSON, "canned detail", 1},
		{[]string{"--endpoint", late.url, "--retry-for", "1m"}, 0, late.url + ": node n1 is ready\n", "", 0},
		{[]string{"--endpoint", absent, "--retry-for", "10ms"}, 1, "", "connection refused", 1},
		{[]string{"--retry-for", "-1s"}, 2, "", "must be 0 or more", 3},
		{[]string{"--timeout", "0s"}, 2, "", "must be positive", 3},
		{[]string{"extra"}, 2, "", "extra", 3},
	} {
		code, out, errs := cli(t, append([]string{"health", "--timeout", "1m"}, c.args...)...)
		if code != c.code || out != c.out || !strings.Contains(errs, c.errs) || strings.Count(errs, "\n") != c.lines {
			t.Errorf("dynamo health %s: exit %d\nstdout: %q\nstderr: %q", strings.Join(c.args, " "), code, out, errs)
		}
	}
}
