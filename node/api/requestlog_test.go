package api

import (
	"fmt"
	"log/slog"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"dynamo/internal/logrepeat"
	"dynamo/node/problem"
)

func TestRepeatedFailuresAreCounted(t *testing.T) {
	var log logBuffer
	repeats := logrepeat.NewHandler(slog.NewTextHandler(&log, nil))
	h := start(t, func(o *Options) {
		o.Logger = slog.New(repeats)
		o.Serving = func() error { return &problem.Error{Code: problem.NotReady, Detail: "not a member"} }
	})
	const requests = 20
	for i := range requests {
		id := fmt.Sprint("X-Request-Id: r", i)
		h.do(t, "GET", "/v1/keyspaces/ks", "", id).want(t, 503)
		h.do(t, "DELETE", "/v1/keyspaces/ks", "", id).want(t, 503)
	}
	repeats.Close()

	text := log.String()
	if got := strings.Count(text, "audit=true"); got != requests {
		t.Errorf("got %d audit records, want %d:\n%s", got, requests, text)
	}
	lines, failures := countRecords(text, "method=GET")
	if failures != requests || lines > requests/2 {
		t.Errorf("%d lines account for %d of %d failed reads:\n%s", lines, failures, requests, text)
	}
}

func TestAuditRecordsWithoutValidTokenAreCounted(t *testing.T) {
	var log logBuffer
	repeats := logrepeat.NewHandler(slog.NewTextHandler(&log, nil))
	h := start(t, withAdminToken, func(o *Options) { o.Logger = slog.New(repeats) })
	const requests = 20
	for i := range requests {
		h.do(t, "DELETE", fmt.Sprint("/v1/keyspaces/ks", i), "").want(t, 401)
		h.do(t, "POST", "/v1/cluster/remove", "", fmt.Sprint("Authorization: Bearer wrong", i)).want(t, 401)
		h.do(t, "POST", "/v1/cluster/remove", "{", "Authorization: Bearer ops-secret").want(t, 400)
	}
	repeats.Close()

	text := log.String()
	if lines, _ := countRecords(text, "token=ops audit=true"); lines != requests {
		t.Errorf("got %d lines for the valid token, want %d:\n%s", lines, requests, text)
	}
	lines, records := countRecords(text, "status=401 .* audit=true")
	if records != 2*requests || lines > requests/2 {
		t.Errorf("%d lines account for %d of %d rejected requests:\n%s", lines, records, 2*requests, text)
	}
}

// countRecords returns the number of lines of a log that match a pattern, and the number of records that they stand
// for. A slow machine may take several periods, and write a line for each.
func countRecords(log, pattern string) (lines, records int) {
	matches := regexp.MustCompile(`(?m)`+pattern+` .*?(?: count=(\d+) .*)?$`).FindAllStringSubmatch(log, -1)
	for _, match := range matches {
		count, _ := strconv.Atoi(match[1]) // 0 without a count
		records += max(count, 1)
	}
	return len(matches), records
}

func TestSlowRequestsAreLogged(t *testing.T) {
	var log logBuffer
	var now, step atomic.Int64
	repeats := logrepeat.NewHandler(slog.NewTextHandler(&log, nil))
	h := start(t, func(o *Options) {
		o.Logger = slog.New(repeats)
		o.Now = func() time.Time { return time.Unix(1e9, now.Add(step.Load())) }
	})
	h.do(t, "PUT", "/v1/kv/ks/k", "v", "X-Request-Id: quick").want(t, 204)
	step.Store(int64(2 * time.Second))
	const requests = 20
	for i := range requests {
		h.do(t, "PUT", fmt.Sprint("/v1/kv/ks/k", i), "v", fmt.Sprint("X-Request-Id: r", i)).want(t, 204)
	}
	h.do(t, "GET", "/healthz", "").want(t, 200)
	h.do(t, "GET", "/v1/keyspaces/ks/resolver", "").want(t, 200)
	repeats.Close()

	text := log.String()
	if lines, records := countRecords(text, `WARN msg="slow request"`); records != requests || lines > requests/2 {
		t.Errorf("%d lines account for %d of %d slow requests:\n%s", lines, records, requests, text)
	}
	if !regexp.MustCompile(`request_id=r0 .* keyspace=ks resolver_time=0s`).MatchString(text) {
		t.Errorf("the first line lacks the ID, the keyspace or the resolver's time:\n%s", text)
	}
}
