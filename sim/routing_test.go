package sim

import (
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/node/config"
	"dynamo/node/schema"
)

// byHostname lets a client reach the nodes at their advertised addresses, such as "n1:1".
type byHostname struct{ *Cluster }

func (c byHostname) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.URL.Host = r.URL.Hostname()
	return c.Cluster.RoundTrip(r)
}

// A routing client that knows only n1 loses no write while nodes join, are cut off, crash and leave. After
// each change, its reads go to primaries again.
func TestRoutingClient(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: takes a second or more")
	}
	simulate(t, optionsWithSpares(4, 1, 1, keyspace("notes", config.PolicySiblings)), func(t *testing.T, h *Harness) {
		cl, err := client.New(client.Options{
			Endpoints: []string{"http://n1:1"}, HTTP: &http.Client{Transport: byHostname{h.Cluster}}, RouteByKey: true, FailFast: true, RetryTimeout: time.Minute,
		})
		assert.OK(t, err)
		defer cl.Close()

		var writer sync.WaitGroup
		var stop atomic.Bool
		defer writer.Wait()
		defer stop.Store(true)
		written := 0
		writer.Go(func() {
			for ; !stop.Load(); time.Sleep(500 * time.Millisecond) {
				key := strconv.Itoa(written)
				if _, err := cl.Update(h.Ctx, "notes", key, func(client.Value) ([]byte, error) { return []byte(key), nil }); err != nil {
					t.Errorf("key %s: %v", key, err)
					return
				}
				written++
			}
		})
		expectRoutes := func(want ...string) {
			t.Helper()
			time.Sleep(30 * time.Second)
			var used []string
			for i := range 100 {
				key := fmt.Sprintf("a/%d %%", i)
				v, err := cl.Get(h.Ctx, "notes", key, client.CallOptions{})
				assert.OK(t, err)
				var at schema.Location
				locate := client.Request{Path: "/v1/cluster/ring", Query: map[string][]string{"keyspace": {"notes"}, "key": {key}}}
				assert.OK(t, userAt(t, h, "n2").JSON(h.Ctx, locate, &at))
				if !slices.Contains(at.PreferenceList[:at.N], v.Node) {
					t.Errorf("%q went to %s, but its location is %+v", key, v.Node, at)
				}
				used = append(used, v.Node)
			}
			slices.Sort(used)
			if !slices.Equal(slices.Compact(slices.Clone(used)), want) {
				t.Errorf("reads went to %v, want %v", slices.Compact(used), want)
			}
		}
		expectRoutes("n1", "n2", "n3", "n4")

		_, err = h.Node("n1").Membership().Join(h.Ctx, h.Member("n5"), "", false)
		assert.OK(t, err)
		h.Start("n5")
		waitForStatuses(h, map[string]string{"n1": "up", "n2": "up", "n3": "up", "n4": "up", "n5": "up"})
		expectRoutes("n1", "n2", "n3", "n4", "n5")

		h.Cut([]string{"n3"}, []string{"n1", "n2", "n4", "n5"})
		time.Sleep(20 * time.Second)
		h.Heal()
		h.Crash("n4", 0)
		expectRoutes("n1", "n2", "n3", "n5")
		h.Start("n4")

		_, err = h.Node("n2").Membership().Leave(h.Ctx, "n1", false)
		assert.OK(t, err)
		waitForStatuses(h, map[string]string{"n1": "removed", "n2": "up", "n3": "up", "n4": "up", "n5": "up"})
		expectRoutes("n2", "n3", "n4", "n5")
		h.Stop("n1")
		time.Sleep(time.Minute)
		expectRoutes("n2", "n3", "n4", "n5")

		stop.Store(true)
		writer.Wait()
		for i := range written {
			key := strconv.Itoa(i)
			if v, err := cl.Get(h.Ctx, "notes", key, client.CallOptions{R: "all"}); err != nil || string(v.Bytes) != key {
				t.Errorf("key %s: %+v, %v", key, v, err)
			}
		}
	})
}
