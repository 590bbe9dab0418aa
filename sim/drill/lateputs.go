package drill

import (
	"net/http"
	"strings"
	"time"

	"dynamo/sim/history"
	"dynamo/sim/oracle"
)

// latePutDrills check the puts whose value has expired since their read.
func latePutDrills() []Drill {
	in := func(name, keyspace string, play func(*counter)) Drill {
		return Drill{name, history.NotLost, 5, onCounter(keyspace, play), withLongContexts}
	}
	underLWW := func(play func(*counter)) func(*counter) { return inKeyspace("lww", withDefaultQuorums(play)) }
	return []Drill{
		in("put-after-expiry", withAncestors, putAfterExpiryIsRefused),
		in("put-after-expiry-lww", withAncestors, underLWW(putAfterExpiryIsRefused)),
		in("retry-after-expiry", withAncestors, retryAfterExpiryIsMerged),
		in("put-after-expiry-is-kept", `{"ancestors":true,"stale_writes":"keep"}`, putAfterExpiryIsKept),
		in("overwrite-after-expiry", withAncestors, underLWW(overwriteAfterExpiry)),
	}
}

// readAndExpire gives the missing key the count 5, reads it, and waits for some time after its deadline. It returns the
// put of the 5, and the context of the read.
func (c *counter) readAndExpire(after time.Duration) (first oracle.Request, token string) {
	const ttl = 2 * time.Second
	first = putRequest(c.get(0, 0), 5)
	first.TTL = ttl.String()
	c.send(0, first, http.StatusNoContent)
	token = c.get(1, 5)
	c.Wait(ttl + after)
	return first, token
}

// putAfterExpiryIsRefused sends the put before and after the nodes have erased the value, and after it has begun again.
func putAfterExpiryIsRefused(c *counter) {
	for _, after := range []time.Duration{10 * time.Millisecond, time.Minute} {
		first, token := c.readAndExpire(after)
		keeping := putRequest(token, 6)
		keeping.Keep = "ttl, meta"
		expectRefusals := func(count int) {
			for via := range c.nodes {
				for _, q := range []oracle.Request{putRequest(token, 6), keeping} {
					c.WritesInBatches = via%2 == 1 && q.Keep == ""
					if r := c.send(via, q, http.StatusConflict); r.Code != "stale_context" || r.MaybeStored || !strings.Contains(r.Detail, "read the key again") {
						c.Errorf("PUT via %s, %v after the deadline: got %v, want stale_context", c.nodes[via], after, r)
					}
				}
			}
			c.WritesInBatches = false
			c.get(0, count)
		}
		expectRefusals(0)
		c.send(4, first, http.StatusNoContent) // a retry that does not say so
		c.put(3, c.get(2, 0), 1)
		expectRefusals(1)

		replacement := putRequest(token, 7)
		replacement.Replace, replacement.TTL = true, "1s"
		c.send(4, replacement, http.StatusNoContent)
		c.Wait(2 * time.Second)
	}
}

// retryAfterExpiryIsMerged sends a put whose first attempt may be stored elsewhere. It counts as its change.
func retryAfterExpiryIsMerged(c *counter) {
	for via := range c.nodes {
		_, token := c.readAndExpire(10 * time.Millisecond)
		q := putRequest(token, 6)
		q.TTL, q.RetryAge = "1s", time.Millisecond // The header has 0 seconds.
		c.WritesInBatches = via%2 == 1
		c.send(via, q, http.StatusNoContent)
		c.WritesInBatches = false
		c.Wait(2 * time.Second)
	}
}

func putAfterExpiryIsKept(c *counter) {
	_, token := c.readAndExpire(10 * time.Millisecond)
	c.send(4, putRequest(token, 6), http.StatusNoContent)
	c.get(0, 6)
}

// overwriteAfterExpiry sends a put under lww whose W makes it overwrite.
func overwriteAfterExpiry(c *counter) {
	_, token := c.readAndExpire(10 * time.Millisecond)
	c.query = "?w=1"
	c.put(4, token, 6)
	c.query = "?r=all"
	c.get(0, 6)
}
