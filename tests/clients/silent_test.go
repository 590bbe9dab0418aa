package clients

import (
	"fmt"
	"net/url"
	"slices"
	"sync"
	"testing"
	"time"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/node/schema"
	"dynamo/tests/testcluster"
)

// callDeadline is half of a test cluster's request_timeout, like one second with the default. A call that waits for
// a silent node exceeds it, and one on a busy machine does not.
const callDeadline = 15 * time.Second

// Two of five nodes are silent, as after a power failure. A call that needs no majority of a key's primaries must
// not wait for them.
func TestShortDeadlineWithSilentNodes(t *testing.T) {
	var builder testcluster.Builder
	t.Cleanup(builder.Remove)
	c := startCluster(t, testcluster.Config{Binary: builder.Binary(t), Nodes: testcluster.Nodes(t, 5)})
	defer c.Close()
	working, silent := c.IDs()[:3], c.IDs()[3:]
	withEachClient(t, func() { pauseUntilNoticed(t, c, working, silent) }, func(t *testing.T, language string, awaitFailure func()) {
		run := startDriver(t, language, []string{c.Node("n1").URL()})
		keyspace := language + "-exact"
		// This call has no deadline, because it includes the start of the driver.
		assert.OK(t, checkResult(run(fmt.Sprintf(`{"op":"get","ks":%q,"key":"k"}`, keyspace)), `{"found":false}`))
		awaitFailure()
		for silentPrimaries := 1; silentPrimaries <= len(silent); silentPrimaries++ {
			callWithinDeadline(t, run, keyspace, keyWithPrimaries(t, c, keyspace, "k", silent, silentPrimaries))
		}
	})
	t.Run("64 callers", func(t *testing.T) { callTogetherWithinDeadline(t, c, silent) })
}

// callTogetherWithinDeadline runs callWithinDeadline for 64 keys through one client, until that has coalesced calls.
func callTogetherWithinDeadline(t *testing.T, c *testcluster.Cluster, silent []string) {
	const keyspace, callers = "go-exact", 64
	shared, err := client.New(client.Options{Endpoints: []string{c.Node("n1").URL()}, Token: token})
	assert.OK(t, err)
	defer shared.Close()
	round := 0
	testcluster.Eventually(t, "coalesced calls", func() error {
		round++
		keys := make([]string, callers)
		for i := range keys {
			keys[i] = keyWithPrimaries(t, c, keyspace, fmt.Sprint("round", round, "-caller", i, "-"), silent, 1+i%len(silent))
		}
		var wg sync.WaitGroup
		for _, key := range keys {
			wg.Go(func() {
				t.Run(key, func(t *testing.T) {
					callWithinDeadline(t, (&goDriver{client: shared}).start(t.Context(), t), keyspace, key)
				})
			})
		}
		wg.Wait()
		if calls := c.Metric("n1", testcluster.CoalescedCalls); calls < 2*callers && !t.Failed() {
			return fmt.Errorf("there are %v", calls)
		}
		return nil
	})
}

// callWithinDeadline creates, changes and deletes a key, and creates it again.
func callWithinDeadline(t *testing.T, run driver, keyspace, key string) {
	for _, call := range []struct{ fields, want string }{
		{`"op":"update"`, `{}`},
		{`"op":"update"`, `{}`},
		{`"op":"apply","value":"{\"add\":{\"n\":10}}"`, `{}`},
		{`"op":"get"`, `{"value":"{\"n\":12}"}`},
		{`"op":"put","context":true,"value":"{\"n\":20}"`, `{}`},
		{`"op":"get"`, `{"value":"{\"n\":20}"}`},
		{`"op":"put","replace":true,"value":"{\"n\":30}"`, `{}`},
		{`"op":"get"`, `{"value":"{\"n\":30}"}`},
		{`"op":"delete","context":true`, `{}`},
		{`"op":"get"`, `{"found":false}`},
		{`"op":"update"`, `{}`},
		{`"op":"get"`, `{"value":"{\"n\":1}"}`},
	} {
		command := fmt.Sprintf(`{"ks":%q,"key":%q,%s}`, keyspace, key, call.fields)
		started := time.Now()
		if err := checkResult(run(command), call.want); err != nil {
			t.Fatalf("%s: %v", command, err)
		}
		elapsed := time.Since(started)
		if elapsed > callDeadline {
			t.Fatalf("%s took %v, but the deadline is %v", command, elapsed, callDeadline)
		}
	}
}

// pauseUntilNoticed pauses the silent nodes, and waits until the working ones reach only each other.
func pauseUntilNoticed(t *testing.T, c *testcluster.Cluster, working, silent []string) {
	for _, id := range silent {
		assert.OK(t, c.Node(id).Pause())
	}
	for _, id := range working {
		testcluster.Eventually(t, id+" notices the outage", func() error {
			var info schema.ClusterInfo
			err := c.Client(id).JSON(t.Context(), client.Request{Path: client.Path("cluster")}, &info)
			for _, m := range info.Members {
				if m.Reachable != slices.Contains(working, m.ID) {
					return fmt.Errorf("%s is reachable: %t", m.ID, m.Reachable)
				}
			}
			return err
		})
	}
}

// keyWithPrimaries returns a key that has exactly count of its three primaries among the given nodes.
func keyWithPrimaries(t *testing.T, c *testcluster.Cluster, keyspace, prefix string, ids []string, count int) string {
	for i := range 1000 {
		key := fmt.Sprint(prefix, i)
		var location schema.Location
		locate := client.Request{Path: client.Path("cluster", "ring"), Query: url.Values{"keyspace": {keyspace}, "key": {key}}}
		assert.OK(t, c.Client("n1").JSON(t.Context(), locate, &location))
		matching := slices.DeleteFunc(location.PreferenceList[:3], func(id string) bool { return !slices.Contains(ids, id) })
		if len(matching) == count {
			return key
		}
	}
	t.Fatalf("no key has %d primaries among %v", count, ids)
	return ""
}
