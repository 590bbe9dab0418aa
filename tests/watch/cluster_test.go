// Package watch tests watches and long polls with real processes.
package watch

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

const keyspaces = `keyspaces:
  - {name: notes, conflict: siblings}
  - {name: latest, conflict: lww}
  - {name: sets, conflict: resolver, resolver: "builtin:set-union", ancestors: true}
`

var builder testcluster.Builder

func TestMain(m *testing.M) {
	defer builder.Remove()
	m.Run()
}

type cluster struct{ *testcluster.Cluster }

func newCluster(t testing.TB, nodes int, limits map[string]string) cluster {
	return cluster{testcluster.New(t, testcluster.Config{Binary: builder.Binary(t), Nodes: testcluster.Nodes(t, nodes), Limits: limits, YAML: keyspaces})}
}

func (c cluster) start() cluster {
	c.Start()
	c.WaitReady()
	return c
}

func wantRefusal(t testing.TB, err error, status int, detail string) {
	t.Helper()
	if e, ok := errors.AsType[*client.Error](err); !ok || e.Status != status || !strings.Contains(e.Detail, detail) {
		t.Errorf("got %v, want %d with %q", err, status, detail)
	}
}

func (c cluster) put(t testing.TB, keyspace, key, value string) {
	t.Helper()
	_, err := c.Client().Put(t.Context(), keyspace, key, []byte(value), client.CallOptions{})
	assert.OK(t, err)
}

func (c cluster) awaitMetric(t testing.TB, id, name string, want float64) {
	t.Helper()
	testcluster.Eventually(t, name, func() error {
		if got := c.Metric(id, name); got != want {
			return fmt.Errorf("got %v, want %v", got, want)
		}
		return nil
	})
}

// stream is a watch whose events a test takes one by one.
type stream struct {
	t     testing.TB
	next  func() (client.Event, error, bool)
	close func()
}

func open(t testing.TB, c *client.Client, keyspace string, o client.WatchOptions) stream {
	ctx, cancel := context.WithTimeout(t.Context(), 3*testcluster.Timeout)
	next, stop := iter.Pull2(c.Watch(ctx, keyspace, o))
	t.Cleanup(stop)
	t.Cleanup(cancel)
	return stream{t, next, stop}
}

// await skips events until one matches.
func (s stream) await(match func(client.Event) bool) client.Event {
	s.t.Helper()
	for {
		e, err, _ := s.next()
		assert.OK(s.t, err)
		if match(e) {
			return e
		}
	}
}

func (s stream) ready() stream {
	s.t.Helper()
	s.await(func(e client.Event) bool { return e.Type == client.EventReady })
	return s
}

// change waits for an event of the key with that many siblings.
func (s stream) change(key string, siblings int) client.Event {
	s.t.Helper()
	return s.await(func(e client.Event) bool { return e.Key == key && e.Value.Count == siblings })
}

// end returns the error that ends the stream. No change may precede it.
func (s stream) end() error {
	for {
		if e, err, _ := s.next(); err != nil {
			return err
		} else if e.Type == client.EventChange {
			return fmt.Errorf("unexpected event %s", e.Data)
		}
	}
}

// longPoll starts a long poll in the keyspace latest. The function that it returns checks the status.
func longPoll(ctx context.Context, t testing.TB, c *client.Client, key, wait, etag string) func(status int) *client.Response {
	r := client.Request{Path: client.Path("kv", "latest", key), Query: url.Values{"wait": {wait}}}
	if etag != "" {
		r.Header = http.Header{"If-None-Match": {etag}}
	}
	ctx, cancel := context.WithTimeout(ctx, testcluster.Timeout)
	var resp *client.Response
	done := make(chan error, 1)
	go func() {
		defer cancel()
		var err error
		resp, err = c.Do(ctx, r)
		done <- err
	}()
	return func(status int) *client.Response {
		t.Helper()
		err := <-done
		if resp == nil || resp.Status != status {
			t.Fatalf("wait=%s: got %+v, %v; want %d", wait, resp, err, status)
		}
		return resp
	}
}
