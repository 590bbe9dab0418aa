package api

import (
	"fmt"
	"log/slog"
	"regexp"
	"strconv"
	"strings"
	"testing"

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
