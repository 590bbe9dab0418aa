package drill

import (
	"net/http"

	"dynamo/sim/history"
	"dynamo/sim/oracle"
)

// contextDrills check writes for which the value that their client had read may be unknown.
func contextDrills() []Drill {
	return []Drill{
		{"context-of-missing-key", history.NotLost, 3, onCounter(withAncestors, inKeyspace("siblings", contextOfMissingKey)), nil},
		counterDrill("context-of-lost-versions", contextOfLostVersions, withLongContexts),
		counterDrill("unchecked-second-resolver", uncheckedSecondResolver, nil),
		counterDrill("put-without-context-is-marked", putWithoutContextIsMarked, nil),
	}
}

// contextOfMissingKey deletes with the context of a 404. A value that was created since must stay.
func contextOfMissingKey(c *counter) {
	token := c.get(0, 0)
	c.put(1, "", 1)
	c.send(2, oracle.Request{Method: http.MethodDelete, Context: token}, http.StatusNoContent)
	c.get(0, 1)
}

func (c *counter) expectMark(r oracle.Response, want string) {
	if r.Inexact != want {
		c.Errorf("%v: X-Dynamo-Inexact is %q, want %q", r, r.Inexact, want)
	}
}

// uncheckedSecondResolver uploads rules after another resolver, and without the law check.
func uncheckedSecondResolver(c *counter) {
	const keyspace = "/v1/keyspaces/other"
	c.path = "/v1/kv/other/k"
	c.request(0, http.MethodPut, keyspace, "{}", http.StatusCreated)
	c.request(0, http.MethodPut, keyspace+"/resolver?check=off&builtin=max", "", http.StatusOK)
	c.request(0, http.MethodPut, keyspace+"/resolver?check=off", `{"count":"sum"}`, http.StatusOK)
	c.put(0, c.get(0, 0), 10)
	first, second := c.get(0, 10), c.get(1, 10)
	c.put(0, first, 12)
	c.put(1, second, 13)
	c.expectMark(c.read(2, 15), "unverified")
	c.expectMark(c.send(0, incrementRequest("a/1"), http.StatusNoContent), "unverified")
}

// putWithoutContextIsMarked merges two puts without a context, and repeats one after a change.
func putWithoutContextIsMarked(c *counter) {
	c.uniteBlindPuts()
	c.put(0, "", 90)
	c.put(1, "", 30)
	c.expectMark(c.read(2, 90), "no-context")
	c.put(0, c.get(0, 90), 60)

	// Without an idempotency key, this may be a retry, which must not undo the change.
	again := putRequest("", 90)
	c.expectMark(c.send(0, again, http.StatusNoContent), "no-context")
	c.get(1, 60)
	again.IdempotencyKey = "new"
	c.send(0, again, http.StatusNoContent)
	c.expectMark(c.read(1, 90), "no-context")
}

// contextOfLostVersions writes with contexts whose versions no node has any more, as after a restore.
func contextOfLostVersions(c *counter) {
	c.put(0, c.get(0, 0), 5)
	c.split()
	changed := c.put(0, c.get(0, 5), 999)
	c.send(0, oracle.Request{Method: http.MethodDelete, Context: changed}, http.StatusNoContent)
	deleted := c.get(0, 0)
	c.Stop(c.nodes[0])
	c.Wipe(c.nodes[0])
	c.heal()
	c.Wait(detectionDelay)
	for via := range c.nodes {
		c.send(via, putRequest(changed, 1000), http.StatusConflict)
		c.send(via, putRequest(deleted, 1), http.StatusConflict)
	}
	c.expectHealed(5)
}
