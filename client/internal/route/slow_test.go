package route_test

import (
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/client"
	"dynamo/internal/assert"
)

// slowCluster is a fakeCluster in which some nodes have stepped aside. Every write is forwarded to n2.
type slowCluster struct {
	*fakeCluster
	slow sync.Map
}

func (s *slowCluster) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := s.fakeCluster.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	resp.Header.Set(headerCoordinator, "n2")
	if _, isSlow := s.slow.Load(r.URL.Hostname()); isSlow {
		resp.Header.Set(headerSlow, "true")
		if r.URL.Query().Get("quorum") == "majority" {
			resp.StatusCode = http.StatusServiceUnavailable
		}
	}
	return resp, nil
}

// hostsOfCalls makes calls for three seconds, and returns the hosts that got them.
func (s *slowCluster) hostsOfCalls(t *testing.T, call func() error) string {
	t.Helper()
	for range 30 {
		assert.OK(t, call())
		time.Sleep(100 * time.Millisecond)
	}
	return strings.Join(s.hosts("/v1/kv/"), " ")
}

func newSlowCluster(t *testing.T, o client.Options) (*slowCluster, *client.Client) {
	t.Helper()
	s := &slowCluster{fakeCluster: newFakeCluster()}
	o.HTTP = &http.Client{Transport: s}
	c, err := client.New(o)
	assert.OK(t, err)
	t.Cleanup(c.Close)
	return s, c
}

func TestClientLeavesSlowEndpointAndReturns(t *testing.T) {
	for name, o := range map[string]client.Options{
		"configured": {Endpoints: []string{"http://n1:1", "http://n2:1", "http://n3:1"}},
		"routed":     {Endpoints: []string{"http://n1:1"}, RouteByKey: true},
	} {
		for _, kind := range []string{"get", "put", "apply", "create"} {
			t.Run(name+"/"+kind, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					s, c := newSlowCluster(t, o)
					call := func() error { return callByName(t.Context(), c, kind) }
					s.hostsOfCalls(t, call)
					s.slow.Store("n2", true)
					if hosts := s.hostsOfCalls(t, call) + s.hostsOfCalls(t, call); strings.Count(hosts, "n2") != 1 {
						t.Errorf("want one call to the slow node n2, got %s", hosts)
					}
					s.slow.Clear()
					if hosts := s.hostsOfCalls(t, call) + s.hostsOfCalls(t, call); !strings.Contains(hosts, "n2") {
						t.Errorf("n2 has recovered, but the calls went to %s", hosts)
					}
				})
			})
		}
	}
}

func TestSlowEndpointServesIfNoOtherDoes(t *testing.T) {
	for _, endpoints := range [][]string{{"http://n2:1"}, {"http://n1:1", "http://n2:1"}} {
		synctest.Test(t, func(t *testing.T) {
			s, c := newSlowCluster(t, client.Options{Endpoints: endpoints})
			s.slow.Store("n2", true)
			call := func() error { return callByName(t.Context(), c, "put") }
			s.hostsOfCalls(t, call)
			s.change(func() { s.faults["n1"] = "refuses" })
			if hosts := s.hostsOfCalls(t, call); strings.Count(hosts, "n2") != 30 || strings.Count(hosts, "n1") > 1 {
				t.Errorf("with the endpoints %v, the calls went to %s", endpoints, hosts)
			}
		})
	}
}

// Local reads in another zone could miss the client's writes. Zone b has n2, n5 and n8.
func TestLocalQuorumStaysInZoneOfSlowNode(t *testing.T) {
	for _, method := range []string{http.MethodGet, http.MethodPut, http.MethodPost} {
		synctest.Test(t, func(t *testing.T) {
			s, c := newSlowCluster(t, client.Options{Endpoints: []string{"http://n1:1"}, RouteByKey: true, Zone: "b"})
			call := func() error {
				return errorOf(c.Do(t.Context(), client.Request{Method: method, Path: client.Path("kv", "local", "k")}))
			}
			s.slow.Store("n2", true)
			s.hostsOfCalls(t, call)
			if hosts := s.hostsOfCalls(t, call); strings.Count(hosts, "n5")+strings.Count(hosts, "n8") != 30 {
				t.Errorf("%s went to %s, want n5 and n8", method, hosts)
			}
		})
	}
}
