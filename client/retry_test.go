package client

import (
	"errors"
	"net"
	"net/http"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// outage is a transport whose endpoints fail until a given time.
type outage struct {
	until time.Time
	fail  func(*http.Request) (*http.Response, error)
	mu    sync.Mutex
	hosts []string
}

func (o *outage) RoundTrip(r *http.Request) (*http.Response, error) {
	o.mu.Lock()
	o.hosts = append(o.hosts, r.URL.Host)
	first := len(o.hosts) == 1
	o.mu.Unlock()
	if time.Now().Before(o.until) || (o.until.IsZero() && first) {
		return o.fail(r)
	}
	return &http.Response{StatusCode: http.StatusOK, Header: http.Header{HeaderNode: {"n1"}}, Body: http.NoBody}, nil
}

func TestDoIdempotent(t *testing.T) {
	refuse := func(*http.Request) (*http.Response, error) {
		return nil, &net.OpError{Op: "dial", Err: errors.New("refused")}
	}
	hang := func(r *http.Request) (*http.Response, error) {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	status := func(code int) func(*http.Request) (*http.Response, error) {
		return func(*http.Request) (*http.Response, error) {
			return &http.Response{StatusCode: code, Body: http.NoBody}, nil
		}
	}
	for _, tc := range []struct {
		name string
		fail func(*http.Request) (*http.Response, error)
		// outage is 0 if only the first attempt fails.
		outage, took              time.Duration
		reached, sequential, want bool
	}{
		{name: "wrong endpoints", fail: refuse, outage: time.Hour},
		{name: "restart", fail: refuse, outage: 5 * time.Second, reached: true, took: 5 * time.Second, want: true},
		{name: "long outage", fail: status(503), outage: time.Hour, took: defaultRetryTimeout},
		{name: "refusal", fail: status(409), outage: time.Hour},
		{name: "paused endpoint", fail: hang, took: defaultHedgeDelay, want: true},
		{name: "sequential", fail: hang, sequential: true, took: time.Minute, want: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			o := &outage{fail: tc.fail}
			c, _ := New(Options{Endpoints: []string{"http://a", "http://b"}, HTTP: &http.Client{Transport: o}, AttemptTimeout: time.Minute})
			r := Request{Method: http.MethodPost, Path: "/v1/x", Sequential: tc.sequential}
			if tc.reached {
				o.until = time.Now()
				_, _ = c.Do(t.Context(), r)
			}
			start := time.Now()
			if tc.outage > 0 {
				o.until = start.Add(tc.outage)
			}
			_, err := c.DoIdempotent(t.Context(), r)
			if took := time.Since(start); (err == nil) != tc.want || took < tc.took || took > tc.took+maxBackoff {
				t.Errorf("%s: %v after %s and attempts at %s", tc.name, err, took, slices.Compact(o.hosts))
			}
		})
	}
}
