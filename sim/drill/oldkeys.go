package drill

import (
	"fmt"
	"net/http"
	"slices"
	"time"

	"dynamo/sim"
	"dynamo/sim/oracle"
)

// oldKeyDrills lists the drills on keys that are older than the version log.
func oldKeyDrills() []Drill {
	minuteOfHistory := func(o *sim.Options) {
		o.Config.Limits.ContextLifetime, o.Config.Limits.SettleAfter = 30*time.Second, time.Minute
	}
	return []Drill{
		{"old-keys-without-primaries", oracle.ExactlyOnce, 5, onCounter(withAncestors, oldKeysWithoutPrimaries), minuteOfHistory},
	}
}

// beside returns another counter with the same primaries.
func (c *counter) beside() *counter {
	primaries := func(nodes []string) []string { return slices.Sorted(slices.Values(nodes[:3])) }
	for number := 1; ; number++ {
		key, nodes := c.pickKey(oracle.Keyspace, number)
		if slices.Equal(primaries(nodes), primaries(c.nodes)) {
			return &counter{c.stage, nodes, "/v1/kv/" + oracle.Keyspace + "/" + key, c.query}
		}
	}
}

// oldKeysWithoutPrimaries lets an idle and a busy key outlive the log. Two fallbacks then take operations
// on both, of which one is a retry.
func oldKeysWithoutPrimaries(idle *counter) {
	const fallback = 3
	busy := idle.beside()
	counts := map[*counter]int{}
	sell := func(c *counter, via int) oracle.Request {
		counts[c]++
		q := incrementRequest(fmt.Sprint("sale-", counts[c]))
		c.send(via, q, http.StatusNoContent)
		return q
	}
	both := []*counter{idle, busy}
	for range writesToEvictPast {
		sell(idle, 0)
	}
	var last oracle.Request
	for range 3 * idle.limits.SettleAfter / time.Second {
		last = sell(busy, 0)
		busy.Wait(time.Second)
	}

	idle.Cut(idle.nodes[:fallback], idle.nodes[fallback:])
	idle.Wait(detectionDelay)
	for _, c := range both {
		c.query = ""
		sell(c, fallback)
		c.send(fallback, oracle.Request{Method: http.MethodGet}, http.StatusServiceUnavailable)
	}
	busy.send(fallback, last, http.StatusNoContent)
	sell(busy, 0)

	for _, c := range both {
		c.heal()
		c.Wait(detectionDelay)
		if r := c.read(fallback, counts[c]); r.Inexact != "" {
			c.Errorf("%s is marked %s", c.path, r.Inexact)
		}
		c.expectHealed(counts[c])
	}
}
