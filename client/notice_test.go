package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"dynamo/internal/assert"
)

// noticeScript is a transport that answers each request with its next step; see testdata/notices.txt.
type noticeScript struct {
	mu             sync.Mutex
	steps, notices []string
}

func (s *noticeScript) nextStep(r *http.Request) string {
	if r.URL.Path == "/readyz" {
		return "ok"
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	step := s.steps[0]
	s.steps = s.steps[1:]
	return step
}

func (s *noticeScript) RoundTrip(r *http.Request) (*http.Response, error) {
	w, body := newNodeRecorder(), `{"status":200}`
	if strings.HasPrefix(r.URL.Path, "/v1/watch/") {
		w.Header().Set("Content-Type", "text/event-stream")
		body = "event: change\nid: c\ndata: {\"key\":\"k\"}\n\n"
	}
	switch step := s.nextStep(r); step {
	case "ok":
	case "slow":
		w.Header().Set(headerSlow, "true")
	case "silent":
		<-r.Context().Done()
		return nil, r.Context().Err()
	case "lost":
		return nil, io.ErrUnexpectedEOF
	case "ended":
		body = "event: ready\nid: c\ndata: {}\n\n"
	case "item":
		body = `{"status":503,"code":"not_ready"}`
	default:
		status, _ := strconv.Atoi(step)
		code := map[int]string{401: "unauthorized", 413: "too_large", 503: "not_ready"}[status]
		writeProblem(w, status, Error{Status: status, Code: code})
		return w.Result(), nil
	}
	_, _ = w.WriteString(body)
	return w.Result(), nil
}

func (s *noticeScript) record(n Notice) {
	var cause string
	switch e, responded := errors.AsType[*Error](n.Cause); {
	case responded:
		cause = strconv.Itoa(e.Status)
	case errors.Is(n.Cause, errNodeSlow):
		cause = "slow"
	case n.Cause != nil:
		cause = "unreachable"
	}
	text := strings.ReplaceAll(fmt.Sprintln(n.Kind, n.Keyspace, n.Key, n.Endpoint, n.NextEndpoint, cause), "http://", "")
	s.mu.Lock()
	defer s.mu.Unlock()
	s.notices = append(s.notices, strings.Join(strings.Fields(text), " "))
}

func callForNotices(ctx context.Context, c *Client, call string) (err error) {
	switch call {
	case "get":
		_, err = c.Get(ctx, "ks", "k/é", CallOptions{})
	case "put":
		_, err = c.PutWithResult(ctx, "ks", "k/é", nil, CallOptions{})
	case "batch":
		_, err = c.Batch(ctx, "ks", []BatchItem{{Op: BatchApply, Key: "k/é", Value: []byte("{}")}}, BatchOptions{})
	case "split":
		_, err = c.Batch(ctx, "ks", []BatchItem{{Op: BatchGet, Key: "a"}, {Op: BatchGet, Key: "b"}}, BatchOptions{})
	case "watch":
		for event, err := range c.Watch(ctx, "ks", WatchOptions{}) {
			if err != nil || event.Type == EventChange {
				return err
			}
		}
	}
	return err
}

func TestNotices(t *testing.T) {
	table, err := os.ReadFile("testdata/notices.txt")
	assert.OK(t, err)
	for line := range strings.Lines(string(table)) {
		columns := strings.Split(strings.TrimSpace(line), " | ")
		scenario, want := strings.Fields(columns[0]), columns[1:]
		if len(scenario) == 0 || scenario[0] == "#" {
			continue
		}
		for _, callback := range []string{"returns", "panics", "absent"} {
			t.Run(strings.Join(scenario, " ")+"/"+callback, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { checkNotices(t, scenario, callback, want) })
			})
		}
	}
}

func checkNotices(t *testing.T, scenario []string, callback string, want []string) {
	script := &noticeScript{steps: scenario[2:]}
	o := Options{HTTP: &http.Client{Transport: script}, TokenFunc: func(context.Context) (string, error) { return "t", nil }}
	for _, name := range scenario[1] {
		o.Endpoints = append(o.Endpoints, "http://"+string(name))
	}
	o.OnNotice = func(n Notice) {
		script.record(n)
		if callback == "panics" {
			panic("the logger has failed")
		}
	}
	if callback == "absent" {
		o.OnNotice, want = nil, nil
	}
	c, err := New(o)
	assert.OK(t, err)
	defer c.Close()
	c.endpoints = c.newEndpoints(uint64(len(o.Endpoints) - 1)) // the call begins at the first endpoint

	err = callForNotices(t.Context(), c, scenario[0])
	lastStep := scenario[len(scenario)-1]
	if succeeds := lastStep == "ok" || lastStep == "slow"; (err == nil) != succeeds || len(script.steps) > 0 {
		t.Errorf("the call has ended with %v, before the steps %q", err, script.steps)
	}
	if !slices.Equal(script.notices, want) {
		t.Errorf("got the notices %q, want %q", script.notices, want)
	}
}
