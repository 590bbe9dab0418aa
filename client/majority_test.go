package client

import (
	"fmt"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/jobs"
	"dynamo/tests/memnet"
)

func refuseQuorum(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(http.StatusServiceUnavailable)
	fmt.Fprint(w, `{"code":"quorum_unmet"}`)
}

// besideMinority returns a client with two endpoints: one that reaches no majority, and one with the given handler.
func besideMinority(t *testing.T, other http.HandlerFunc) *Client {
	var network memnet.Network
	c, err := New(Options{HTTP: network.HTTPClient(), MaxConnections: 4, Endpoints: []string{network.Serve(t, refuseQuorum), network.Serve(t, other)}})
	assert.OK(t, err)
	t.Cleanup(c.Close)
	return c
}

func TestSlowDownloadIsNoSilence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := besideMinority(t, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set(HeaderNode, "n2")
			fmt.Fprint(w, "the start of a large value")
			assert.OK(t, http.NewResponseController(w).Flush())
			jobs.Pause(t.Context(), time.Minute)
		})
		if c.lacksMajority(t.Context(), turnKey{"ks", "k"}) {
			t.Error("an endpoint that serves the read counts as silent")
		}
	})
}

// A probe hangs on a connection from before a network partition, while the endpoint serves other requests.
func TestResponseOutweighsAnUnansweredProbe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var hasHung atomic.Bool
		c := besideMinority(t, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/readyz" && !hasHung.Swap(true) {
				jobs.Pause(t.Context(), time.Minute)
			} else if r.Header.Get(headerCheckMajority) != "" {
				jobs.Pause(t.Context(), time.Second)
			}
			w.Header().Set(HeaderNode, "n2")
		})
		for range 2 {
			if c.lacksMajority(t.Context(), turnKey{"ks", "k"}) {
				t.Error("a slow endpoint counts as silent")
			}
			_, err := c.Get(t.Context(), "ks", "k", CallOptions{})
			assert.OK(t, err)
			time.Sleep(probeTimeout)
		}
	})
}

func TestResponseToACheckOutweighsAnUnansweredProbe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := besideMinority(t, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/readyz" {
				jobs.Pause(t.Context(), time.Minute)
			}
			jobs.Pause(t.Context(), time.Second)
			w.Header().Set(HeaderNode, "n2")
		})
		for range 2 {
			if c.lacksMajority(t.Context(), turnKey{"ks", "k"}) {
				t.Error("an endpoint that has answered a check counts as silent")
			}
			time.Sleep(probeTimeout)
		}
	})
}

func TestBurstOfChecksKeepsTheLimitOfConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var checks atomic.Int64
		c := besideMinority(t, func(w http.ResponseWriter, r *http.Request) {
			if r.Header.Get(headerCheckMajority) != "" {
				checks.Add(1)
				jobs.Pause(t.Context(), time.Second)
			}
			w.Header().Set(HeaderNode, "n2")
		})
		var calls sync.WaitGroup
		for i := range 20 {
			calls.Go(func() { c.lacksMajority(t.Context(), turnKey{"ks", fmt.Sprint(i)}) })
		}
		time.Sleep(time.Second / 2)
		if got := checks.Load(); got != 4 {
			t.Errorf("%d checks run at once, want 4", got)
		}
		calls.Wait()
	})
}

// checkFaults is a transport whose checks of one endpoint fail a number of times, each after a delay.
type checkFaults struct {
	next     http.RoundTripper
	endpoint string
	delay    time.Duration
	left     atomic.Int64
}

func (f *checkFaults) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Header.Get(headerCheckMajority) == "" || "http://"+r.URL.Host != f.endpoint || f.left.Add(-1) < 0 {
		return f.next.RoundTrip(r)
	}
	time.Sleep(f.delay) // ignores the deadline, as a stalled process does
	return nil, io.ErrUnexpectedEOF
}

func TestCheckRepeatsAReadThatProvesNoSilence(t *testing.T) {
	for _, test := range []struct {
		name          string
		delay         time.Duration
		faults        int64
		lacksMajority bool
	}{
		{"the connection breaks", 0, 1, false},
		{"the process stalls", 2 * majorityWait, 1, false},
		{"the endpoint is silent", majorityWait + time.Millisecond, 1, true},
		{"all connections break", 0, 100, true},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := besideMinority(t, func(w http.ResponseWriter, _ *http.Request) { w.Header().Set(HeaderNode, "n2") })
				faults := &checkFaults{next: c.opts.HTTP.Transport, endpoint: c.opts.Endpoints[1], delay: test.delay}
				faults.left.Store(test.faults)
				c.opts.HTTP.Transport = faults
				if got := c.lacksMajority(t.Context(), turnKey{"ks", "k"}); got != test.lacksMajority {
					t.Errorf("lacksMajority = %t, want %t", got, test.lacksMajority)
				}
			})
		})
	}
}

// A balancer leads one read of the check to a node with a majority, and then leaves that node.
func TestUpdateSucceedsIfTheMajorityDisappearsAfterTheCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var network memnet.Network
		var hasLeft atomic.Bool
		balancer := network.Serve(t, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set(HeaderNode, "n1")
			w.Header().Set(headerNeedsCondition, "true")
			switch {
			case r.Method == http.MethodPut:
				w.WriteHeader(http.StatusNoContent)
			case r.URL.Query().Get("sloppy") != "false":
				w.Header().Set("X-Dynamo-Inexact", inexactPartial)
			case hasLeft.Swap(true):
				refuseQuorum(w, r)
			}
		})
		c, err := New(Options{HTTP: network.HTTPClient(), Endpoints: []string{balancer}})
		assert.OK(t, err)
		defer c.Close()
		r, err := c.Update(t.Context(), "ks", "k", func(Value) ([]byte, error) { return []byte("1"), nil })
		if err != nil || r.Inexact != inexactPartial {
			t.Errorf("got the mark %q and %v, want a marked success", r.Inexact, err)
		}
	})
}
