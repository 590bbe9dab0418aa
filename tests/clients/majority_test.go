package clients

// These tests check that each client's update under lww keeps its condition, on virtual time. testdata/majority.mjs and
// majority.py do for the other clients what runMajorityCase does.

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/node/base/jobs"
	"dynamo/tests/memnet"
)

// majorityCase has endpoints whose ordinary reads are all partial. A client makes Calls updates, a second apart.
type majorityCase struct {
	// Answers has the status and code with which each endpoint refuses a strict read, or "served". One that is "silent"
	// answers no request at all, and one that is "slow" answers each after 2 s, and serves strict reads.
	Answers []string
	// From ChangeAtMs on, unless that is 0, the last endpoint has the answer Later.
	ChangeAtMs int
	Later      string
	Calls      int
	// WorkMs is the time of the function. LimitMs ends each call, unless it is 0.
	WorkMs, LimitMs   int
	IsStrict, IsKeyed bool
}

// majorityOutcome describes the last call. Put is "plain", "conditional" or empty.
type majorityOutcome struct {
	Put, Mark string
	HasFailed bool
}

func TestUpdateUnderLWWNeverDropsItsCondition(t *testing.T) {
	const unmet, starting, overloaded, proxy = "503=quorum_unmet", "503=not_ready", "503=overloaded", "502="
	type answers = []string
	cases := []struct {
		majorityCase
		wantPut string
	}{
		{majorityCase{Answers: answers{unmet}}, ""},
		{majorityCase{Answers: answers{unmet, unmet}}, ""},
		{majorityCase{Answers: answers{unmet, starting}}, ""},
		{majorityCase{Answers: answers{unmet, proxy}}, ""},
		{majorityCase{Answers: answers{unmet, "silent"}}, ""},
		{majorityCase{Answers: answers{unmet, "served"}}, "conditional"},
		{majorityCase{Answers: answers{unmet, overloaded}}, ""},
		{majorityCase{Answers: answers{unmet, "429="}}, ""},
		{majorityCase{Answers: answers{starting, starting}}, ""},
		{majorityCase{Answers: answers{unmet, unmet}, IsStrict: true}, ""},
		{majorityCase{Answers: answers{unmet, unmet}, IsKeyed: true}, ""},
		{majorityCase{Answers: answers{unmet, "silent", "silent"}, Calls: 8}, ""},
		{majorityCase{Answers: answers{unmet, "silent", "silent"}, Calls: 8, LimitMs: 1000}, ""},
		{majorityCase{Answers: answers{unmet, "slow"}, Calls: 8, LimitMs: 1000}, ""},
		{majorityCase{Answers: answers{unmet, "silent", "slow"}, Calls: 5}, "conditional"},
		{majorityCase{Answers: answers{unmet, "silent"}, Calls: 8, ChangeAtMs: 8000, Later: "slow"}, "conditional"},
		// The majority returns during the call.
		{majorityCase{Answers: answers{unmet, unmet}, WorkMs: 3000, ChangeAtMs: 1000, Later: "served"}, "conditional"},
		{majorityCase{Answers: answers{unmet, unmet}, WorkMs: 3000}, ""},
	}
	var lines []string
	for _, tc := range cases {
		tc.Calls = max(tc.Calls, 1)
		line, err := json.Marshal(tc.majorityCase)
		assert.OK(t, err)
		lines = append(lines, string(line))
	}
	for language, outcomes := range runInEachClient(t, "majority", lines, runMajorityCase) {
		for i, got := range outcomes {
			tc := cases[i]
			if got.Put != tc.wantPut || got.HasFailed != (got.Put == "") || got.Mark != "" {
				t.Errorf("%s has %+v with %+v", language, got, tc)
			}
		}
	}
}

func runMajorityCase(t *testing.T, line string) (outcome majorityOutcome) {
	var tc majorityCase
	assert.OK(t, json.Unmarshal([]byte(line), &tc))
	millis := func(ms int) time.Duration { return time.Duration(ms) * time.Millisecond }
	var network memnet.Network
	var mu sync.Mutex
	o, began, put := client.Options{HTTP: network.HTTPClient()}, time.Now(), ""
	for i, answer := range tc.Answers {
		o.Endpoints = append(o.Endpoints, network.Serve(t, func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			answer := answer
			if i == len(tc.Answers)-1 && tc.ChangeAtMs > 0 && time.Since(began) >= millis(tc.ChangeAtMs) {
				answer = tc.Later
			}
			delay := map[string]time.Duration{"silent": time.Hour, "slow": 2 * time.Second}[answer]
			if !jobs.Pause(t.Context(), delay+time.Millisecond) {
				return
			}
			if r.Method == http.MethodPut {
				mu.Lock()
				put = map[bool]string{true: "plain", false: "conditional"}[conditionOf(r) == ""]
				mu.Unlock()
			}
			answerForMajority(w, r, answer)
		}))
	}
	c, err := client.New(o)
	assert.OK(t, err)
	defer c.Close()

	options := client.UpdateOptions{Strict: tc.IsStrict}
	if tc.IsKeyed {
		options.IdempotencyKey = "job"
	}
	change := func(client.Value) ([]byte, error) {
		jobs.Pause(t.Context(), millis(tc.WorkMs))
		return []byte("1"), nil
	}
	for range tc.Calls {
		ctx, cancel := context.WithCancel(t.Context())
		if tc.LimitMs > 0 {
			cancel()
			ctx, cancel = context.WithTimeout(t.Context(), millis(tc.LimitMs))
		}
		mu.Lock()
		put = ""
		mu.Unlock()
		r, err := c.UpdateWithOptions(ctx, "ks", "k", change, options)
		cancel()
		outcome = majorityOutcome{Mark: r.Inexact, HasFailed: err != nil}
		jobs.Pause(t.Context(), time.Second)
	}
	mu.Lock()
	defer mu.Unlock()
	outcome.Put = put
	return outcome
}

func answerForMajority(w http.ResponseWriter, r *http.Request, answer string) {
	isStrictRead := r.Method == http.MethodGet && r.URL.Query().Get("sloppy") == "false"
	statusText, code, isRefusal := strings.Cut(answer, "=")
	if isRefusal && isStrictRead {
		var status int
		_, _ = fmt.Sscan(statusText, &status)
		if code == "" { // a proxy
			w.WriteHeader(status)
			return
		}
		w.Header().Set(client.HeaderNode, "n1")
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(status)
		_, _ = fmt.Fprintf(w, `{"code":%q,"detail":""}`, code)
		return
	}
	w.Header().Set(client.HeaderNode, "n1")
	w.Header().Set(client.HeaderContext, "AQ")
	w.Header().Set("X-Dynamo-Needs-Condition", "true")
	w.Header().Set("ETag", `"1"`)
	if r.Method == http.MethodGet && !isStrictRead {
		w.Header().Set(client.HeaderInexact, "partial")
	}
	_, _ = io.WriteString(w, "0")
}
