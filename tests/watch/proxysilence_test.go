package watch

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

// testSilentNode sends plain HTTP requests while n3 is paused. Only a few may reach it, although it has no watches
// and long polls, and so the fewest connections.
func (f *front) testSilentNode(t *testing.T) {
	const requests, mayWait = 60, 5
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	transport := &http.Transport{TLSClientConfig: f.TLS, DisableKeepAlives: true}
	// send returns the node that has answered with success, or "".
	send := func(method, path string, body io.Reader) string {
		req, err := http.NewRequestWithContext(ctx, method, f.url+path, body)
		if err != nil {
			t.Error(err)
			return ""
		}
		resp, err := transport.RoundTrip(req)
		if err != nil {
			return ""
		}
		defer resp.Body.Close()
		if _, err := io.Copy(io.Discard, resp.Body); err != nil || resp.StatusCode >= http.StatusMultipleChoices {
			return ""
		}
		return resp.Header.Get("X-Dynamo-Node")
	}

	const waits = 45
	for range waits {
		running.Go(func() { send(http.MethodGet, "/v1/watch/latest?prefix=absent", nil) })
		running.Go(func() { send(http.MethodGet, "/v1/kv/latest/absent?r=2&wait=5m", nil) })
	}
	testcluster.Eventually(t, "the watches and long polls are open", func() error {
		if f.TotalMetric("dynamo_watchers") < 2*waits {
			return errors.New("some are missing")
		}
		return nil
	})
	f.Stop("n3")
	f.Start("n3")
	f.WaitReady("n3")
	testcluster.Eventually(t, "the proxy uses n3 again", func() error {
		if send(http.MethodPut, "/v1/kv/latest/silent", strings.NewReader("v")) != "n3" {
			return errors.New("it has not answered")
		}
		return nil
	})

	assert.OK(t, f.Node("n3").Pause())
	var served atomic.Int64
	var calls sync.WaitGroup
	for range requests {
		done := make(chan struct{})
		calls.Go(func() {
			defer close(done)
			if node := send(http.MethodPut, "/v1/kv/latest/silent", strings.NewReader("v")); node == "n1" || node == "n2" {
				served.Add(1)
			}
		})
		// The pace follows the machine, so that requests do not pile up on the healthy nodes.
		select {
		case <-done:
		case <-time.After(300 * time.Millisecond):
		}
	}
	assert.OK(t, f.Node("n3").Signal(syscall.SIGCONT))
	calls.Wait()
	waited := requests - served.Load()
	t.Logf("%d of %d requests failed or went to the silent node", waited, requests)
	if waited > mayWait {
		t.Errorf("want at most %d", mayWait)
	}
}
