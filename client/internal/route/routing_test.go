package route_test

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/client"
	"dynamo/client/internal/route"
	"dynamo/internal/assert"
	"dynamo/node/schema"
)

// fakeCluster is a transport to the nodes n1 to n9, in the zones a, b, c, a, ... Every key has the
// primaries n2, n3 and n4. A node's host name is its ID, "outside-" and its ID, or "balancer".
type fakeCluster struct {
	mu   sync.Mutex
	info schema.ClusterInfo
	ring schema.RingInfo
	// faults has the behavior of hosts that are not healthy.
	faults map[string]string
	// denied is a path that is answered with 403.
	denied string
	sent   []*http.Request
}

func newFakeCluster() *fakeCluster {
	f := &fakeCluster{
		info:   schema.ClusterInfo{ID: "ours", Digest: "1"},
		ring:   schema.RingInfo{Primaries: [][]string{{"n2", "n3", "n4"}}},
		faults: map[string]string{},
	}
	for i := range 9 {
		id := fmt.Sprint("n", i+1)
		f.info.Members = append(f.info.Members, schema.MemberInfo{ID: id, Zone: "abc"[i%3:][:1], HTTP: id + ":1", Status: "up", Reachable: true})
	}
	return f
}

func (f *fakeCluster) RoundTrip(r *http.Request) (*http.Response, error) {
	f.mu.Lock()
	f.sent = append(f.sent, r)
	info, ring, denied, fault := f.info, f.ring, f.denied, f.faults[r.URL.Hostname()]
	if info.Node = strings.TrimPrefix(r.URL.Hostname(), "outside-"); info.Node == "balancer" {
		info.Node = fmt.Sprint("n", 1+len(f.sent)%9)
	}
	f.mu.Unlock()
	w := httptest.NewRecorder()
	switch fault {
	case "refuses":
		return nil, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
	case "hangs":
		<-r.Context().Done()
		return nil, r.Context().Err()
	case "another cluster":
		info.ID = "theirs"
	case "another server":
		return w.Result(), nil
	}
	w.Header().Set(client.HeaderNode, info.Node)
	var body any
	switch path := r.URL.Path; {
	case path == denied:
		w.WriteHeader(http.StatusForbidden)
	case fault == "unavailable":
		w.WriteHeader(http.StatusServiceUnavailable)
	case path == "/v1/cluster":
		body = info
	case path == "/v1/cluster/ring":
		body = ring
	case path == "/v1/keyspaces":
		body = map[string][]schema.KeyspaceInfo{"keyspaces": {{Name: "ks", N: 3}, {Name: "single", N: 1}, {Name: "local", N: 3, LocalW: true}}}
	}
	err := json.NewEncoder(w).Encode(body)
	return w.Result(), err
}

// change calls edit when no request is running.
func (f *fakeCluster) change(edit func()) {
	synctest.Wait()
	f.mu.Lock()
	defer f.mu.Unlock()
	edit()
}

// hosts returns the hosts of the requests below a path since the last call.
func (f *fakeCluster) hosts(path string) (hosts []string) {
	f.change(func() {
		for _, r := range f.sent {
			if strings.HasPrefix(r.URL.Path, path) {
				hosts = append(hosts, r.URL.Hostname())
			}
		}
		f.sent = nil
	})
	return hosts
}

// routedClient is a routing client of a fakeCluster.
type routedClient struct {
	*client.Client
	t *testing.T
	f *fakeCluster
}

func (f *fakeCluster) client(t *testing.T, zone string, endpoints ...string) routedClient {
	c, err := client.New(client.Options{Endpoints: endpoints, RouteByKey: true, Zone: zone, Token: "secret", HTTP: &http.Client{Transport: f}})
	assert.OK(t, err)
	t.Cleanup(c.Close)
	return routedClient{c, t, f}
}

// readFor reads once a second, and returns the time that the reads took.
func (c routedClient) readFor(seconds int) (waited time.Duration) {
	c.t.Helper()
	for range seconds {
		start := time.Now()
		if _, err := c.Get(c.t.Context(), "ks", "k", client.CallOptions{}); err != nil {
			c.t.Fatal(err)
		}
		waited += time.Since(start)
		time.Sleep(time.Second)
	}
	return waited
}

// expect sends a request many times, and checks the set of hosts that get it.
func (c routedClient) expect(r client.Request, want string) {
	c.t.Helper()
	r.Path = cmp.Or(r.Path, "/v1/kv/ks/k")
	c.f.hosts("")
	for range 100 {
		if _, err := c.Do(c.t.Context(), r); err != nil {
			c.t.Fatal(err)
		}
	}
	if got := strings.Join(slices.Compact(slices.Sorted(slices.Values(c.f.hosts(r.Path)))), " "); got != want {
		c.t.Errorf("%+v went to %s, want %s", r, got, want)
	}
}

func TestRouteOrder(t *testing.T) {
	local := url.Values{"r": {"local"}}
	for _, tc := range []struct {
		zone string
		r    client.Request
		want string
	}{
		{"", client.Request{}, "n2 n3 n4"},
		{"", client.Request{Method: "PUT"}, "n2"},
		{"", client.Request{Path: "/v1/kv/single/k"}, "n2"},
		{"", client.Request{Path: "/v1/kv/unknown/k"}, "n1"},
		{"", client.Request{Path: "/v1/kv/ks"}, "n1"},
		{"", client.Request{Path: "/v1/cluster/health"}, "n1"},
		{"", client.Request{Query: local}, "n1"},
		{"", client.Request{Path: "/v1/kv/local/k"}, "n1"},
		{"c", client.Request{}, "n3"},
		{"a", client.Request{}, "n4"},
		{"c", client.Request{Method: "PUT"}, "n3"},
		{"c", client.Request{Method: "DELETE"}, "n3"},
		{"c", client.Request{Method: "POST"}, "n2"},
		{"c", client.Request{Method: "PATCH"}, "n2"},
		{"c", client.Request{Method: "PUT", Header: http.Header{"If-None-Match": {"*"}}}, "n2"},
		{"c", client.Request{Method: "DELETE", Header: http.Header{"If-Match": {"*"}}}, "n2"},
		{"c", client.Request{Query: local}, "n3"},
		{"c", client.Request{Path: "/v1/kv/single/k"}, "n3 n6 n9"},
		{"misspelled", client.Request{}, "n2 n3 n4"},
		{"misspelled", client.Request{Query: local}, "n1"},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := newFakeCluster().client(t, tc.zone, "http://n1:1")
			c.readFor(1)
			c.expect(tc.r, tc.want)
		})
	}
}

func TestRoutedUpdateUsesOneNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster()
		c := f.client(t, "", "http://n1:1")
		c.readFor(1)
		f.hosts("")
		for range 20 {
			_, err := c.Update(t.Context(), "ks", "k", func(client.Value) ([]byte, error) { return nil, nil })
			if got := f.hosts("/v1/kv"); err != nil || !slices.Equal(got, []string{"n2", "n2"}) {
				t.Fatal(got, err)
			}
		}
	})
}

// A failed primary delays at most one request, and is used again after it has recovered.
func TestRoutingAroundFailedPrimary(t *testing.T) {
	for fault, delay := range map[string]time.Duration{"refuses": 0, "unavailable": 0, "hangs": defaultHedgeDelay} {
		synctest.Test(t, func(t *testing.T) {
			f := newFakeCluster()
			c := f.client(t, "b", "http://n1:1")
			c.readFor(1)
			f.change(func() { f.faults["n2"] = fault })
			if waited := c.readFor(50); waited != delay {
				t.Errorf("n2 %s: reads waited for %v, want %v", fault, waited, delay)
			}
			c.expect(client.Request{}, "n5 n8")
			c.expect(client.Request{Method: "POST"}, "n3")
			f.change(func() { clear(f.faults) })
			c.readFor(60)
			c.expect(client.Request{}, "n2")
		})
	}
}

func TestRoutingOutlivesConfiguredEndpoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster()
		c := f.client(t, "", "http://n1:1")
		c.readFor(1)
		f.change(func() {
			maps.Copy(f.faults, map[string]string{"n1": "refuses", "n2": "refuses", "n3": "refuses", "n4": "refuses"})
		})
		c.readFor(120)
		f.change(func() { f.info.Digest, f.ring.Primaries = "2", [][]string{{"n7", "n8", "n9"}} })
		c.readFor(12)
		c.expect(client.Request{}, "n7 n8 n9")
	})
}

func TestRefusedRequestVisitsFewNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster()
		c := f.client(t, "", "http://n1:1")
		c.readFor(1)
		f.hosts("")
		f.change(func() {
			for _, m := range f.info.Members {
				f.faults[m.ID] = "unavailable"
			}
		})
		_, err := c.Do(t.Context(), client.Request{Path: client.Path("kv", "ks", "k")})
		if got := f.hosts("/v1/kv"); err == nil || len(got) != 3+1+route.MaxSpares {
			t.Error(got, err)
		}
	})
}

// Advertised addresses that do not lead to their members get no request for a key, and few probes.
func TestRoutingBehindBalancer(t *testing.T) {
	for _, fault := range []string{"refuses", "hangs", "another cluster", "another server"} {
		synctest.Test(t, func(t *testing.T) {
			f := newFakeCluster()
			for _, m := range f.info.Members {
				f.faults[m.ID] = fault
			}
			c := f.client(t, "a", "https://balancer")
			if waited := c.readFor(600); waited != 0 {
				t.Errorf("%s: reads waited for %v", fault, waited)
			}
			probes := 0
			f.change(func() {
				for _, r := range f.sent {
					direct := r.URL.Host != "balancer"
					hasToken := r.Header.Get("Authorization") != ""
					if r.URL.Scheme != "https" || (direct && (strings.HasPrefix(r.URL.Path, "/v1/kv") || (hasToken && fault != "another cluster"))) {
						t.Errorf("%s: sent %s, with token: %t", fault, r.URL, hasToken)
					}
					if r.URL.Host == "n2:1" && r.URL.Path == "/readyz" {
						probes++
					}
				}
			})
			if probes < 2 || probes > 7 {
				t.Errorf("%s: %d probes of n2 in 10 minutes", fault, probes)
			}
		})
	}
}

func TestRoutingOverConfiguredAddresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster()
		var endpoints []string
		for _, m := range f.info.Members {
			f.faults[m.ID], endpoints = "refuses", append(endpoints, "http://outside-"+m.ID)
		}
		c := f.client(t, "", endpoints...)
		c.readFor(1)
		c.expect(client.Request{}, "outside-n2 outside-n3 outside-n4")
	})
}

func TestRoutingWithoutUsableRing(t *testing.T) {
	for name, edit := range map[string]func(*fakeCluster){
		"members denied":   func(f *fakeCluster) { f.denied = "/v1/cluster" },
		"ring denied":      func(f *fakeCluster) { f.denied = "/v1/cluster/ring" },
		"keyspaces denied": func(f *fakeCluster) { f.denied = "/v1/keyspaces" },
		"no partitions":    func(f *fakeCluster) { f.ring.Primaries = nil },
		"three partitions": func(f *fakeCluster) { f.ring.Primaries = make([][]string, 3) },
		"no cluster ID":    func(f *fakeCluster) { f.info.ID = "" },
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFakeCluster()
			edit(f)
			f.client(t, "", "http://n1:1").readFor(600)
			if hosts := f.hosts(""); len(hosts) > 600+65 || !slices.Equal(slices.Compact(hosts), []string{"n1"}) {
				t.Errorf("%s: 600 reads took %d requests, or left n1", name, len(hosts))
			}
		})
	}
}

// The configured endpoint is switched to another cluster, whose members the client cannot reach.
func TestRoutingFollowsConfiguredEndpoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster()
		c := f.client(t, "", "http://outside-n1")
		c.readFor(1)
		f.change(func() { f.faults["outside-n1"] = "another cluster" })
		c.readFor(11)
		c.expect(client.Request{}, "outside-n1")
	})
}

func TestIdleAndClosedClientsSendNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster()
		c := f.client(t, "", "http://n1:1")
		c.readFor(1)
		f.hosts("")
		time.Sleep(time.Hour)
		if got := f.hosts(""); got != nil {
			t.Errorf("an idle client sent requests to %v", got)
		}
		f.change(func() { f.faults["n1"] = "hangs" })
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := c.Get(ctx, "ks", "k", client.CallOptions{}); err == nil {
			t.Error("the routes were used after an hour")
		}
		start := time.Now()
		c.Close()
		if time.Since(start) != 0 {
			t.Error("Close did not cancel the refresh")
		}
		f.change(func() { clear(f.faults); f.sent = nil })
		c.readFor(30)
		if got := f.hosts(""); len(got) != 30 || !slices.Equal(slices.Compact(got), []string{"n1"}) {
			t.Errorf("a closed client sent 30 reads as %v", got)
		}
	})
}

func FuzzKeyOf(f *testing.F) {
	f.Add("a/b %\xff")
	f.Add("..")
	f.Fuzz(func(t *testing.T, key string) {
		if keyspace, got, ok := route.KeyOf(client.Path("kv", "ks", key)); keyspace != "ks" || got != key || ok != (key != "") {
			t.Errorf("got %q, %q, %t", keyspace, got, ok)
		}
	})
}
