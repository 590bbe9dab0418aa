package client

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
	"dynamo/tests/memnet"
)

// callByName makes a call of testdata/copies.txt.
func callByName(ctx context.Context, c *Client, name string) error {
	switch name {
	case "get":
		return errorOf(c.Get(ctx, "ks", "k", CallOptions{}))
	case "apply":
		return errorOf(c.Apply(ctx, "ks", "k", nil, CallOptions{}))
	}
	return errorOf(c.Put(ctx, "ks", "k", nil, map[string]CallOptions{
		"create": {IfNoneMatch: true}, "create-w1": {IfNoneMatch: true, W: "1"},
		"exact-put": {Context: "Ag"}, "plain-put": {Context: "AQ"},
	}[name]))
}

// countingClient has three endpoints that pass their probes. h gets the number of each other request, from 0.
func countingClient(t *testing.T, h func(n int, w http.ResponseWriter, r *http.Request)) (*Client, *atomic.Int64) {
	var attempts atomic.Int64
	return memoryClient(t, 3, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/readyz" {
			h(int(attempts.Add(1)-1), w, r)
		}
	}), &attempts
}

func TestEarlyCopies(t *testing.T) {
	cases, err := os.ReadFile("testdata/copies.txt")
	assert.OK(t, err)
	number := func(text string) int {
		n, err := strconv.Atoi(text)
		assert.OK(t, err)
		return n
	}
	for line := range strings.Lines(string(cases)) {
		words := strings.Fields(line)
		if len(words) == 0 || words[0] == "#" {
			continue
		}
		synctest.Test(t, func(t *testing.T) {
			steps := words[3:]
			c, attempts := countingClient(t, func(n int, w http.ResponseWriter, _ *http.Request) {
				delay, response, _ := strings.Cut(steps[min(n, len(steps)-1)], ":")
				sleep(t.Context(), time.Duration(number(delay))*time.Millisecond)
				if response == "lost" {
					panic(http.ErrAbortHandler)
				}
				w.Header().Set(headerRequestID, response)
				writeProblem(w, number(response), Error{Status: number(response), Code: "refused"})
			})
			start := time.Now()
			name, times, _ := strings.Cut(words[0], "@")
			starts := strings.Split(cmp.Or(times, "0"), ",")
			errs := make([]error, len(starts))
			var calls sync.WaitGroup
			for i, at := range starts {
				time.Sleep(time.Duration(number(at))*time.Millisecond - time.Since(start))
				calls.Go(func() { errs[i] = callByName(t.Context(), c, name) })
			}
			calls.Wait()
			err := cmp.Or(errs...)
			got := outcome(err)
			if e, responded := errors.AsType[*Error](err); responded && !MaybeStored(err) {
				got = e.RequestID
			}
			took := time.Since(start)
			if got != words[1] || int(took.Milliseconds()) > number(words[2]) || int(attempts.Load()) != len(steps) {
				t.Errorf("%sgot %v after %v and %d attempts", line, err, took, attempts.Load())
			}
		})
	}
}

func TestSlowClusterGetsFewCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, attempts := countingClient(t, func(n int, _ http.ResponseWriter, _ *http.Request) {
			if n > 100 {
				sleep(t.Context(), time.Second)
			}
		})
		var calls sync.WaitGroup
		for range 1000 {
			calls.Go(func() { assert.OK(t, callByName(t.Context(), c, "get")) })
			time.Sleep(5 * time.Millisecond)
		}
		calls.Wait()
		if n := attempts.Load(); n > 1030 {
			t.Errorf("%d attempts for 1000 calls", n)
		}
	})
}

func TestUnvotedConditionGetsNoCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, attempts := countingClient(t, func(n int, w http.ResponseWriter, _ *http.Request) {
			sleep(t.Context(), time.Duration(n)*time.Second)
			w.Header().Set(HeaderInexact, inexactCondition)
		})
		assert.OK(t, callByName(t.Context(), c, "create"))
		assert.OK(t, callByName(t.Context(), c, "create"))
		if n := attempts.Load(); n != 2 {
			t.Errorf("%d attempts for 2 calls", n)
		}
	})
}

func TestCopyComesWithinAShortDeadline(t *testing.T) {
	for _, call := range []string{"get", "apply", "create", "exact-put"} {
		synctest.Test(t, func(t *testing.T) {
			c, _ := newScript(t, 2, "silent", "ok")
			ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
			defer cancel()
			assert.OK(t, callByName(ctx, c, call))
		})
	}
}

func TestUnsentWriteLeavesOnlyAMachineThatIsOff(t *testing.T) {
	for _, tc := range []struct{ firstDial, otherDials, want time.Duration }{
		{time.Hour, 0, 200 * time.Millisecond},
		{time.Second, time.Second, time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			var network memnet.Network
			var dials, puts atomic.Int64
			dial := func(ctx context.Context, kind, address string) (net.Conn, error) {
				delay := tc.otherDials
				if dials.Add(1) == 1 {
					delay = tc.firstDial
				}
				if !sleep(t.Context(), delay) {
					return nil, io.EOF
				}
				return network.DialContext(ctx, kind, address)
			}
			o := Options{HTTP: &http.Client{Transport: &http.Transport{DialContext: dial}}}
			for range 3 {
				o.Endpoints = append(o.Endpoints, network.Serve(t, asNode(func(_ http.ResponseWriter, r *http.Request) {
					if r.Method == http.MethodPut {
						puts.Add(1)
					}
				})))
			}
			c, err := New(o)
			assert.OK(t, err)
			start := time.Now()
			if err := callByName(t.Context(), c, "put"); err != nil || time.Since(start) != tc.want || puts.Load() != 1 {
				t.Errorf("%+v: got %v after %v and %d puts", tc, err, time.Since(start), puts.Load())
			}
		})
	}
}

func TestOnlyProbesTestASilentEndpoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		back := time.Now().Add(time.Minute)
		var requests atomic.Int64
		var c *Client
		c = memoryClient(t, 3, func(_ http.ResponseWriter, r *http.Request) {
			if "http://"+r.Host == c.opts.Endpoints[0] {
				if r.URL.Path != "/readyz" {
					requests.Add(1)
				}
				sleep(t.Context(), time.Until(back))
			}
		})
		readFor := func(seconds int) int64 {
			for range seconds {
				assert.OK(t, callByName(t.Context(), c, "get"))
				time.Sleep(time.Second)
			}
			return requests.Swap(0)
		}
		if silent, later := readFor(59), readFor(15); silent != 1 || later < 3 {
			t.Errorf("the endpoint got %d requests while it was silent, and %d later", silent, later)
		}
	})
}

func TestProbeThatAllNodesFailDoesNotCount(t *testing.T) {
	const sharedDetail = "reaches 3 of 4 nodes"
	for detail, wantsRequests := range map[string]bool{sharedDetail: true, "reaches 1 of 4 nodes": false} {
		synctest.Test(t, func(t *testing.T) {
			var requests atomic.Int64
			var c *Client
			c = memoryClient(t, 3, func(w http.ResponseWriter, r *http.Request) {
				isFirst := "http://"+r.Host == c.opts.Endpoints[0]
				notReady := Error{Status: http.StatusServiceUnavailable, Code: "not_ready", Detail: sharedDetail}
				if isFirst {
					notReady.Detail = detail
				}
				if r.URL.Path == "/readyz" {
					writeProblem(w, notReady.Status, notReady)
				} else if isFirst && requests.Add(1) == 1 {
					sleep(t.Context(), time.Second)
				}
			})
			for range 30 {
				assert.OK(t, callByName(t.Context(), c, "get"))
				time.Sleep(time.Second)
			}
			if later := requests.Load() - 1; (later > 0) != wantsRequests {
				t.Errorf("a node that %s got %d requests after its slow one", detail, later)
			}
		})
	}
}

func TestSlowRequestStaysAtItsAddressOrZone(t *testing.T) {
	for zone, endpoints := range map[string]int{"": 1, "a": 3} {
		synctest.Test(t, func(t *testing.T) {
			var requests atomic.Int64
			c := memoryClient(t, endpoints, func(http.ResponseWriter, *http.Request) {
				if requests.Add(1)%2 == 0 {
					sleep(t.Context(), 2*time.Second)
				}
			})
			c.opts.Zone = zone
			for _, call := range []string{"get", "get", "apply", "apply", "create", "create"} {
				assert.OK(t, callByName(t.Context(), c, call))
			}
			if n := requests.Load(); n != 6 {
				t.Errorf("zone %q, %d endpoints: %d requests for 6 calls", zone, endpoints, n)
			}
		})
	}
}

func TestNewClientsBeginAtDifferentEndpoints(t *testing.T) {
	first := map[string]bool{}
	for range 200 {
		first[newClient(t, "http://a", "http://b", "http://c").endpoints.Order()[0].URL()] = true
	}
	if len(first) != 3 {
		t.Errorf("clients began at %v", first)
	}
}
