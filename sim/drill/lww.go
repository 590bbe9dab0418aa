package drill

import (
	"net/http"
	"path"
	"strings"
	"time"

	"dynamo/node/schema"
	"dynamo/sim"
	"dynamo/sim/history"
	"dynamo/sim/oracle"
)

// lwwDrills check that a context is a condition under lww.
func lwwDrills() []Drill {
	lww := func(name string, nodes int, play func(*counter), configure func(*sim.Options)) Drill {
		return Drill{name, history.NotLost, nodes, onCounter(withAncestors, inKeyspace("lww", withDefaultQuorums(play))), configure}
	}
	return []Drill{
		lww("lww-stale-write", 5, staleWriteIsRefused, withLongContexts),
		lww("lww-retry", 5, retryWithContextSucceeds, withLongContexts),
		lww("lww-renewal", 5, renewalIsNoRetry, withLongContexts),
		lww("lww-retry-across-formats", 5, retryCrossesActivation, func(o *sim.Options) {
			withLongContexts(o)
			o.MaxFormat = schema.Format8
		}),
		lww("lww-overwrite", 5, overwritesIgnoreChanges, withLongContexts),
		lww("lww-split", 3, contextNeedsMajority, withLongContexts),
		lww("lww-write-after-purge", 3, contextPrecedesPurge, withLongContexts),
	}
}

// withDefaultQuorums also makes the nodes of the counter those of the key that inKeyspace has chosen.
func withDefaultQuorums(play func(*counter)) func(*counter) {
	return func(c *counter) {
		at, err := c.Node(c.IDs[0]).Requests().Locate(path.Base(path.Dir(c.path)), []byte(path.Base(c.path)))
		c.Must(err)
		c.nodes, c.query = at.PreferenceList, ""
		play(c)
	}
}

func deleteWith(token string) oracle.Request {
	return oracle.Request{Method: http.MethodDelete, Context: token}
}

// sendStale expects the refusal of a write whose key has changed.
func (c *counter) sendStale(via int, q oracle.Request) {
	if r := c.send(via, q, http.StatusConflict); r.Code != "stale_context" || !strings.Contains(r.Detail, "X-Dynamo-Replace") {
		c.Errorf("%s %s via %s: got %v, want stale_context with its remedy", q.Method, q.Body, c.nodes[via], r)
	}
}

// staleWriteIsRefused sends each kind of write after each kind of change, through primaries and other nodes.
func staleWriteIsRefused(c *counter) {
	absent := c.get(0, 0)
	count := 1
	c.put(1, c.get(1, 0), count)
	for _, c.WritesInBatches = range []bool{false, true} {
		for via := range c.nodes {
			read := c.get(via, count)
			count++
			written := c.put(via, c.get(via, count-1), count)
			count++
			c.put((via+1)%len(c.nodes), written, count)
			for _, token := range []string{absent, read, written} {
				anyValue := putRequest(token, 1000)
				anyValue.IfMatch = "*"
				for _, q := range []oracle.Request{putRequest(token, 1000), deleteWith(token), anyValue} {
					c.sendStale(via, q)
				}
			}
		}
	}
	read := c.get(0, count)
	deleted := c.send(4, deleteWith(c.get(4, count)), http.StatusNoContent).Context
	c.sendStale(0, putRequest(read, 1000))
	c.sendStale(0, putRequest(absent, 1000))
	c.put(3, deleted, 1)
	c.get(0, 1)
}

// retryWithContextSucceeds tells retries from the equal writes of other clients.
func retryWithContextSucceeds(c *counter) {
	c.put(0, "", 5)
	ann, bob := c.get(0, 5), c.get(0, 5)
	first := c.put(0, ann, 6)
	c.sendStale(0, putRequest(bob, 6))
	c.put(1, first, 7)
	for via := range c.nodes {
		retry := c.send(via, putRequest(ann, 6), http.StatusNoContent)
		if !retry.Replayed {
			c.Errorf("the retry via %s is not marked as one", c.nodes[via])
		}
		c.sendStale(via, putRequest(retry.Context, 8))
	}

	keyed := putRequest(c.get(0, 7), 8)
	keyed.IdempotencyKey = "a"
	c.send(0, keyed, http.StatusNoContent)
	c.send(4, keyed, http.StatusNoContent)
	keyed.IdempotencyKey = "b"
	c.sendStale(0, keyed)

	deletion := deleteWith(c.get(0, 8))
	c.send(0, deletion, http.StatusNoContent)
	c.put(0, "", 9)
	c.send(3, deletion, http.StatusNoContent)
	c.get(0, 9)
}

// sendRetry expects that each node takes q for a retry.
func (c *counter) sendRetry(q oracle.Request) {
	for via := range c.nodes {
		if !c.send(via, q, http.StatusNoContent).Replayed {
			c.Errorf("the retry of %+v via %s is not marked as one", q, c.nodes[via])
		}
	}
}

// renewalIsNoRetry sends a context and a body again with each other set of attributes, also after a later write.
func renewalIsNoRetry(c *counter) {
	draft := map[string]string{"state": "draft"}
	attributes := []oracle.Request{
		{},
		{TTL: "0"},
		{TTL: "1h"},
		{TTL: "2h"},
		{Meta: draft},
		{Meta: map[string]string{"state": "published"}},
		{TTL: "1h", Meta: draft},
		{Keep: "ttl"},
		{Keep: "meta"},
	}
	c.put(0, "", 1)
	for i := range attributes {
		put := putRequest(c.get(0, 1), 2)
		with := func(a oracle.Request) oracle.Request {
			put.TTL, put.Meta, put.Keep = a.TTL, a.Meta, a.Keep
			return put
		}
		check := func() {
			c.Wait(time.Second) // so that the same TTL gives another deadline
			for j, other := range attributes {
				if j != i {
					c.sendStale(j%len(c.nodes), with(other))
				}
			}
			c.sendRetry(with(attributes[i]))
		}
		c.send(i%len(c.nodes), with(attributes[i]), http.StatusNoContent)
		check()
		c.put(0, c.get(0, 2), 1)
		check()
	}

	keyed := putRequest(c.get(0, 1), 2)
	keyed.IdempotencyKey, keyed.TTL = "a", "1h"
	c.send(0, keyed, http.StatusNoContent)
	keyed.TTL = "59m"
	c.sendRetry(keyed)

	brief := putRequest(c.get(0, 2), 3)
	brief.TTL = "5s"
	c.send(0, brief, http.StatusNoContent)
	c.Wait(10 * time.Second)
	brief.TTL = "1h"
	c.sendStale(4, brief)
}

// retryCrossesActivation repeats a put whose receipt is from before storage format 9.
func retryCrossesActivation(c *counter) {
	c.put(0, "", 1)
	put := putRequest(c.get(0, 1), 2)
	put.TTL, put.Meta = "1h", map[string]string{"state": "draft"}
	c.send(4, put, http.StatusNoContent)
	c.put(0, c.get(0, 2), 3)
	c.sendRetry(put)
	c.ActivateLatestFormat()
	c.sendRetry(put)
	c.get(0, 3)
}

// overwritesIgnoreChanges sends the writes whose context is no condition.
func overwritesIgnoreChanges(c *counter) {
	stale := c.get(0, 0)
	for _, c.WritesInBatches = range []bool{false, true} {
		for via := range c.nodes {
			c.put(via, "", 1)
			replacement := putRequest(stale, 2)
			replacement.Replace = true
			c.send(via, replacement, http.StatusNoContent)
			c.get(via, 2)
			for _, c.query = range []string{"?w=1", "?w=local"} {
				c.put(via, stale, 3)
			}
			c.query = "?r=all"
			c.get(via, 3)
			c.query = ""
			c.send(via, deleteWith(""), http.StatusNoContent)
			c.get(via, 0)
		}
	}
}

// contextNeedsMajority writes on both sides of a split.
func contextNeedsMajority(c *counter) {
	c.put(0, "", 1)
	minority, majority := c.get(0, 1), c.get(1, 1)
	c.split()
	c.put(0, minority, 2)
	c.query = "?r=1"
	c.send(0, putRequest(minority, 3), http.StatusServiceUnavailable)
	c.query = ""
	written := c.put(1, majority, 4)
	c.heal()
	c.Wait(detectionDelay)
	c.sendStale(0, putRequest(minority, 3))
	c.put(0, written, 5) // the write of the minority has lost
	c.get(2, 5)
}

func contextPrecedesPurge(c *counter) {
	c.put(0, "", 1)
	read := c.get(0, 1)
	c.request(0, http.MethodDelete, strings.Replace(c.path, "/kv/", "/history/", 1), "", http.StatusNoContent)
	c.sendStale(1, putRequest(read, 2))
	c.put(1, c.get(1, 0), 3)
}
