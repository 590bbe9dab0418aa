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
	// A slow machine may take several periods, and write a line for each.
	lines := regexp.MustCompile(`(?m)method=GET .*?(?: count=(\d+) .*)?$`).FindAllStringSubmatch(text, -1)
	failures := 0
	for _, line := range lines {
		count, _ := strconv.Atoi(line[1]) // 0 without a count
		failures += max(count, 1)
	}
	if failures != requests || len(lines) > requests/2 {
		t.Errorf("%d lines account for %d of %d failed reads:\n%s", len(lines), failures, requests, text)
	}
}
