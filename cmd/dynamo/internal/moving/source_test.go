package moving

import (
	"context"
	"io"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/client"
	"dynamo/cmd/dynamo/internal/clustertest"
	"dynamo/sim"
)

// The source n1 begins to leave, and is removed while it is down. The others then refuse it, so its view stays
// at "leaving".
func TestAwaitThroughRemovedNode(t *testing.T) {
	for name, test := range map[string]struct {
		endpoints []string
		// arePrivate makes the members' own addresses unreachable.
		arePrivate bool
		want       string
	}{
		"address of a member": {[]string{"http://n1"}, false, "done: n1 removed"},
		"second endpoint":     {[]string{"http://n1", "http://n2"}, true, "done: n1 removed"},
		"no other node":       {[]string{"http://n1"}, true, "--endpoint of a member that stays"},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := clustertest.Start(t, 1, sim.Config(4, 16))
			c.Do("POST", "/v1/cluster/leave", `{"id":"n1"}`)
			c.Must(c.Stop(t.Context(), "n1"))
			time.Sleep(10 * time.Second)
			_, err := c.Client("n2").Do(t.Context(), client.Request{Method: "POST", Path: "/v1/cluster/remove", Body: []byte(`{"id":"n1"}`)})
			c.Must(err)
			time.Sleep(10 * time.Second)
			c.Must(c.Boot(t.Context(), "n1"))

			network := clustertest.Interceptor(func(r *http.Request) (*http.Response, error) {
				if r.URL.Port() != "" && test.arePrivate {
					return nil, syscall.ECONNREFUSED
				}
				r = r.Clone(r.Context())
				r.URL.Host = r.URL.Hostname()
				return c.RoundTrip(r)
			})
			source := Source{Client: c.Client("n1"), Endpoints: test.endpoints, Dial: func(endpoint string) (*client.Client, error) {
				return client.New(client.Options{Endpoints: []string{endpoint}, HTTP: &http.Client{Transport: network}})
			}}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			var out strings.Builder
			err = source.Await(ctx, map[string]string{"n1": "removed"}, &out)
			succeeds := strings.HasPrefix(test.want, "done")
			if ctx.Err() != nil || (err == nil) != succeeds || !strings.Contains(out.String(), test.want) {
				t.Errorf("%s: got %v, want %q in:\n%s", name, err, test.want, &out)
			}
		})
	}
}

// A lost node has the status "removed" at once, but its partitions are reassigned only a moment later.
func TestAwaitRemovalOfLostNode(t *testing.T) {
	for name, lags := range map[string]bool{"one node answers": false, "the node that reports the transfers lags": true} {
		synctest.Test(t, func(t *testing.T) {
			c := clustertest.Start(t, 1, sim.Config(4, 16))
			c.Must(c.Stop(t.Context(), "n4"))
			time.Sleep(10 * time.Second)
			n2 := c.Client("n2")
			_, err := n2.Do(t.Context(), client.Request{Method: "POST", Path: "/v1/cluster/remove", Body: []byte(`{"id":"n4"}`)})
			c.Must(err)
			v, err := readView(t.Context(), n2)
			c.Must(err)
			if len(v.transfers.Waiting) == 0 {
				t.Errorf("%s: the node reports no unfinished change right after the removal", name)
			}

			network := clustertest.Interceptor(func(r *http.Request) (*http.Response, error) {
				response, err := c.RoundTrip(r)
				if err == nil && lags && strings.HasSuffix(r.URL.Path, "/transfers") {
					c.Must(response.Body.Close())
					response.Body, response.ContentLength = io.NopCloser(strings.NewReader(`{"moving":false}`)), -1
				}
				return response, err
			})
			source, err := client.New(client.Options{Endpoints: []string{"http://n2"}, HTTP: &http.Client{Transport: network}})
			c.Must(err)
			defer source.Close()
			c.Must(Await(t.Context(), source, map[string]string{"n4": "removed"}, io.Discard))
			info, err := readInfo(t.Context(), n2)
			c.Must(err)
			for _, m := range info.Members {
				if m.ID != "n4" && (info.Moving || m.Replicas != info.Partitions) {
					t.Errorf("%s: the wait has ended while %s has %d of %d partitions, and moving is %t", name, m.ID, m.Replicas, info.Partitions, info.Moving)
				}
			}
		})
	}
}
