package drill

import (
	"encoding/json"
	"fmt"
	"net/http"
	"path"
	"time"

	"dynamo/sim"
	"dynamo/sim/oracle"
)

// exactMerges lists short drills for single rules of exact merges. Each changes a counter on three
// nodes through HTTP.
func exactMerges() []Drill {
	tinyLog := func(o *sim.Options) { o.Config.Limits.HistoryBytes = 1 }
	longSettle := func(o *sim.Options) {
		o.Config.Limits.ContextLifetime, o.Config.Limits.SettleAfter = time.Hour, 2*time.Hour
	}
	fullLawCheck := func(o *sim.Options) { o.LawRounds = 0 }
	return []Drill{
		{"default-keyspace", oracle.ExactlyOnce, 3, onCounter("{}", equalChanges), fullLawCheck},
		counterDrill("equal-changes", equalChanges, nil),
		counterDrill("chained-put", chainedPut, nil),
		counterDrill("retry-across-partition", retryAcrossPartition, nil),
		counterDrill("retry-without-quorum", retryWithoutQuorum, nil),
		counterDrill("retry-after-trimming", retryAfterTrimming, tinyLog),
		counterDrill("fork-without-log", forkWithoutLog, tinyLog),
		counterDrill("past-serves-old-contexts", pastServesOldContexts, tinyLog),
		counterDrill("log-has-every-version", logHasEveryVersion, longSettle),
		counterDrill("partition-outlasts-log", partitionOutlastsLog, tinyLog),
		counterDrill("writes-without-context", writesWithoutContext, nil),
		counterDrill("delete-beside-change", deleteBesideChange, nil),
		counterDrill("operation-is-retried", operationIsRetried, withInterceptionAndLongContexts),
		counterDrill("operations-on-both-sides", operationsOnBothSides, nil),
		counterDrill("decrement-on-both-sides", decrementOnBothSides, nil),
		counterDrill("base-on-other-side", baseOnOtherSide, nil),
		counterDrill("many-retries-on-both-sides", manyRetriesOnBothSides, longSettle),
		counterDrill("sibling-is-deferred", siblingIsDeferred, nil),
		counterDrill("isolated-operation", isolatedOperation, nil),
		counterDrill("writes-from-other-side", writesFromOtherSide, longSettle),
		counterDrill("patch-beside-renewal", patchBesideRenewal, nil),
		{"renewal-across-partition", oracle.ExactlyOnce, 3, onCounter(`{"ancestors":true,"ttl":"30s"}`, renewalAcrossPartition), longSettle},
	}
}

// writesToEvictPast is the number of writes that pushes a version out of the superseded versions
// that an object keeps. A merge then has to find it in the version log.
const writesToEvictPast = 40

// counter is a key whose value is {"count":n}. Nodes are named by their position in its preference
// list.
type counter struct {
	*stage
	nodes []string
	// path is the key's URL path, and query selects the quorums.
	path, query string
}

func counterDrill(name string, play func(*counter), configure func(*sim.Options)) Drill {
	return Drill{name, oracle.ExactlyOnce, 3, onCounter(withAncestors, play), configure}
}

// onCounter runs play in a keyspace with the given JSON options.
func onCounter(options string, play func(*counter)) func(*stage) {
	return func(s *stage) {
		s.Must(oracle.Setup(s.Ctx, s.Cluster, s.IDs, options))
		play(s.newCounter())
	}
}

// newCounter picks a key in the keyspace of the oracle, which must exist.
func (s *stage) newCounter() *counter {
	key, nodes := s.pickKey(oracle.Keyspace, 0)
	return &counter{s, nodes, "/v1/kv/" + oracle.Keyspace + "/" + key, "?w=all"}
}

func (c *counter) send(via int, q oracle.Request, status int) oracle.Response {
	q.Path, q.Body = c.path+c.query, c.padded(q.Body)
	var r oracle.Response
	if isPutOrDelete := q.Method == http.MethodPut || q.Method == http.MethodDelete; c.WritesInBatches && isPutOrDelete {
		q.Path = path.Dir(c.path) + c.query
		r = q.SendInBatch(c.Ctx, c.Cluster, c.nodes[via], path.Base(c.path))
	} else {
		r = q.Send(c.Ctx, c.Cluster, c.nodes[via])
	}
	if r.Status != status {
		c.Errorf("%s %s via %s: got %v, want %d", q.Method, q.Body, c.nodes[via], r, status)
	}
	return r
}

func putRequest(token string, count int) oracle.Request {
	return oracle.Request{Method: http.MethodPut, Context: token, Body: fmt.Appendf(nil, `{"count":%d}`, count)}
}

func incrementRequest(idempotencyKey string) oracle.Request {
	return oracle.Request{Method: http.MethodPost, IdempotencyKey: idempotencyKey, Body: []byte(`{"add":{"count":1}}`)}
}

// put writes a count and returns the context of the answer.
func (c *counter) put(via int, token string, count int) string {
	return c.send(via, putRequest(token, count), http.StatusNoContent).Context
}

// get checks the count and returns the context of the answer. A count of 0 stands for no value.
func (c *counter) get(via, want int) string { return c.read(via, want).Context }

// read is like get, but returns the whole answer.
func (c *counter) read(via, want int) oracle.Response {
	if want == 0 {
		return c.send(via, oracle.Request{Method: http.MethodGet}, http.StatusNotFound)
	}
	r := c.send(via, oracle.Request{Method: http.MethodGet}, http.StatusOK)
	var got struct{ Count int }
	if err := json.Unmarshal(r.Body, &got); r.Status == http.StatusOK && (err != nil || got.Count != want) {
		c.Errorf("GET via %s: got %s, want count %d", c.nodes[via], r.Body, want)
	}
	return r
}

// expectHealed checks that every node returns the count with no sibling left out, and that the key
// accepts an operation.
func (c *counter) expectHealed(want int) {
	c.Wait(detectionDelay) // replicas can be equal before every node knows that all are back
	for via := range c.nodes {
		if r := c.read(via, want); r.Deferred != 0 {
			c.Errorf("GET via %s: %d siblings are deferred after the network has healed", c.nodes[via], r.Deferred)
		}
	}
	c.send(2, incrementRequest("healed/1"), http.StatusNoContent)
	c.get(0, want+1)
}

// increment reads and increments the count several times, starting at from.
func (c *counter) increment(via, from, times int) {
	for i := 0; i < times && !c.report.violated(); i++ {
		c.put(via, c.get(via, from+i), from+i+1)
	}
}

// split cuts node 0 off from the others and lowers the quorums to 1.
func (c *counter) split() {
	c.Cut(c.nodes[:1], c.nodes[1:])
	c.query = "?r=1&w=1"
	c.Wait(detectionDelay)
}

// splitWithoutMajority is like split, but separates all nodes. A merge then has no reason to prefer the attempts
// of one side.
func (c *counter) splitWithoutMajority() {
	c.Cut(c.nodes[:1], c.nodes[1:2], c.nodes[2:])
	c.query = "?r=1&w=1"
	c.Wait(detectionDelay)
}

func (c *counter) heal() {
	c.query = "?w=all"
	c.Converge()
}

// awaitTrimming gives the nodes time to trim their version logs.
func (c *counter) awaitTrimming() { c.Wait(6 * time.Second) }

// equalChanges has two clients make the same change, first to a stored value and then to a merged
// one. Both read 5 and write 6, which merges to 7. Both then read 7 and write 8, which merges to 9.
// The first argument of get and put selects the node, and get checks the count that it reads.
func equalChanges(c *counter) {
	c.put(0, c.get(0, 0), 5)
	for _, count := range []int{5, 7} {
		first, second := c.get(0, count), c.get(0, count)
		c.put(0, first, count+1)
		c.put(1, second, count+1)
	}
	c.get(2, 9)
}

// pastServesOldContexts writes with contexts that are 20 versions old, at every stage of a busy key. No node has a log.
func pastServesOldContexts(c *counter) {
	const lag, rounds = 20, 4
	count := 1
	c.put(0, c.get(0, 0), count)
	for range rounds {
		old, oldCount := c.get(0, count), count
		c.increment(0, count, lag)
		c.awaitTrimming()
		c.put(0, old, oldCount+2)
		count += lag + 2
	}
	c.get(1, count)
}

// logHasEveryVersion restarts a replica of a busy key while some versions are logged ahead, and lets it miss writes. It
// must then be able to merge a write with each earlier context by itself.
func logHasEveryVersion(c *counter) {
	var tokens []string
	write := func(times int) {
		for range times {
			token := c.get(0, len(tokens))
			tokens = append(tokens, token)
			c.put(0, token, len(tokens))
		}
	}
	write(2 * writesToEvictPast)
	c.Stop(c.nodes[2])
	c.query = ""
	write(writesToEvictPast / 4)
	c.Start(c.nodes[2])
	c.heal()
	write(writesToEvictPast)
	c.Stop(c.nodes[:2]...)
	c.Wait(detectionDelay)
	c.query = "?r=1&w=1"
	for count, token := range tokens {
		c.put(2, token, count+2) // another body than the first time, so that it is no retry
	}
	c.get(2, 3*len(tokens))
}

// chainedPut writes with the context of a PUT that was merged with another client's change.
func chainedPut(c *counter) {
	equalChanges(c)
	mine := c.get(0, 9)
	c.put(1, c.get(1, 9), 109)
	c.put(2, c.put(0, mine, 10), 11)
	c.get(0, 111)
}

// retryAcrossPartition sends the same write to both sides of a network partition. It must count
// once, which requires the version logs of both sides.
func retryAcrossPartition(c *counter) {
	c.put(0, c.get(0, 0), 9)
	token := c.get(0, 9)
	c.split()
	for via := range 2 {
		c.put(via, token, 10)
		c.increment(via, 10, writesToEvictPast)
	}
	c.heal()
	c.expectHealed(10 + 2*writesToEvictPast)
}

// retryWithoutQuorum retries writes that only their isolated coordinator has stored, now with w=2.
// The retries must fail instead of being acknowledged as duplicates.
func retryWithoutQuorum(c *counter) {
	token := c.put(0, c.get(0, 0), 1)
	c.split()
	for _, q := range []oracle.Request{putRequest(token, 2), incrementRequest("a/1")} {
		c.query = "?r=1&w=1"
		c.send(0, q, http.StatusNoContent)
		c.query = "?r=1&w=2"
		c.send(0, q, http.StatusServiceUnavailable)
	}
	c.heal()
	c.get(1, 3)
}

// retryAfterTrimming repeats a write whose first copy is no longer in any log. The retry must be
// refused, and the client can then read and write through the same node.
func retryAfterTrimming(c *counter) {
	token := c.get(0, 0)
	c.put(0, token, 1)
	c.increment(0, 1, writesToEvictPast)
	c.awaitTrimming()
	c.send(1, putRequest(token, 1), http.StatusConflict)
	c.increment(1, 1+writesToEvictPast, 2)
}

// forkWithoutLog makes a few writes on both sides of a network partition. With the version log
// trimmed, the merge must succeed using only the superseded versions kept in the object.
func forkWithoutLog(c *counter) {
	c.put(0, c.get(0, 0), 1)
	c.split()
	c.increment(0, 1, 2)
	c.increment(1, 1, 2)
	c.awaitTrimming()
	c.heal()
	c.get(2, 5)
}

// partitionOutlastsLog keeps the network partitioned until the common ancestor has been trimmed
// from the version logs. Readers then get the siblings, and operations are refused. Of two clients
// that resolve the siblings, only the first succeeds.
func partitionOutlastsLog(c *counter) {
	c.put(0, c.get(0, 0), 1)
	c.split()
	c.increment(0, 1, writesToEvictPast)
	c.increment(1, 1, writesToEvictPast+1)
	c.awaitTrimming()
	c.heal()
	read := oracle.Request{Method: http.MethodGet}
	first, second := c.send(0, read, http.StatusMultipleChoices), c.send(1, read, http.StatusMultipleChoices)
	c.send(2, incrementRequest("a/1"), http.StatusConflict)
	if r := c.send(0, putRequest(first.Context, 100), http.StatusNoContent); r.Inexact != "resolved" {
		c.Errorf("the resolution has X-Dynamo-Inexact %q, want resolved", r.Inexact)
	}
	c.send(1, putRequest(second.Context, 101), http.StatusConflict)
	c.increment(1, 100, 2)
	c.expectHealed(102)
}

// writesWithoutContext writes the counts 1, 2 and 3 without a context. Such writes replace the
// value instead of changing it, so the result must be 3 and not their sum.
func writesWithoutContext(c *counter) {
	c.uniteBlindPuts()
	for via := range 3 {
		if r := c.send(via, putRequest("", via+1), http.StatusNoContent); (r.Inexact == "no-context") != (via > 0) {
			c.Errorf("write %d has X-Dynamo-Inexact %q", via+1, r.Inexact)
		}
	}
	c.get(0, 3)
}

// deleteBesideChange deletes a count of 5 while another client raises it to 7. Only the increment
// of 2 must remain.
func deleteBesideChange(c *counter) {
	c.put(0, c.get(0, 0), 5)
	first, second := c.get(0, 5), c.get(1, 5)
	c.send(0, oracle.Request{Method: http.MethodDelete, Context: first}, http.StatusNoContent)
	c.put(1, second, 7)
	c.get(2, 2)
}

// operationIsRetried repeats an operation after a PUT has replaced its version. The operation's
// context is not valid for a PUT, because its client has not seen the value.
// The receipt stays on node 0, out of reach, so only the object can recognize the retry.
func operationIsRetried(c *counter) {
	c.loseOwnHints()
	c.split()
	c.send(0, incrementRequest("a/1"), http.StatusNoContent)
	c.Wait(detectionDelay) // a heal would deliver the messages that have not timed out yet
	c.heal()
	c.increment(1, 1, 1)
	c.split()
	for _, id := range c.nodes[1:] {
		if c.receiptCount(id) != 0 {
			c.Errorf("the receipt has reached %s", id)
		}
	}
	r := c.send(2, incrementRequest("a/1"), http.StatusNoContent)
	c.heal()
	c.send(0, putRequest(r.Context, 7), http.StatusBadRequest)
	c.get(0, 2)
}

// operationsOnBothSides runs the same operations on both sides of a partition. One side has no
// changes of its own, so the merge must not call the resolver for each operation.
func operationsOnBothSides(c *counter) {
	const shared = 10
	c.split()
	for i := range 2 * shared {
		c.send(i%2, incrementRequest(fmt.Sprint("a/", 1+i/2)), http.StatusNoContent)
	}
	c.increment(1, shared, 1)
	before := c.resolverCalls()
	c.heal()
	c.get(0, shared+1)
	if calls := c.resolverCalls() - before; calls >= shared {
		c.Errorf("merging %d shared operations took %d resolver calls", shared, calls)
	}
}

// decrementOnBothSides retries a decrement across a partition, on a field that the ancestor lacks.
func decrementOnBothSides(c *counter) {
	c.send(0, oracle.Request{Method: http.MethodPut, Context: c.get(0, 0), Body: []byte("{}")}, http.StatusNoContent)
	c.split()
	for via, amounts := range [][]int{{3, -2, 10}, {4, -2, 20}} {
		for _, n := range amounts {
			q := incrementRequest(fmt.Sprint("add", n))
			q.Body = fmt.Appendf(nil, `{"add":{"count":%d}}`, n)
			c.send(via, q, http.StatusNoContent)
		}
	}
	c.heal()
	c.get(2, 35)
}

// baseOnOtherSide stores a write whose base, a merged value, is unreachable. After a second partition
// that write is part of the common ancestor.
func baseOnOtherSide(c *counter) {
	c.put(0, c.get(0, 0), 1)
	c.split()
	c.query = "?r=2&w=2"
	for _, token := range []string{c.get(1, 1), c.get(1, 1)} {
		c.put(1, token, 2)
	}
	merged := c.get(1, 3)
	c.increment(1, 3, 2)
	c.query = "?r=1&w=1"
	c.put(0, merged, 4)
	c.heal()
	c.split()
	c.increment(0, 6, 3)
	c.increment(1, 6, 3)
	c.heal()
	c.expectHealed(12)
}

// manyRetriesOnBothSides runs the same operations on both sides of a partition. There are too many to
// build an ancestor from, so the merge has to replay one side.
func manyRetriesOnBothSides(c *counter) {
	const shared = 300
	c.put(0, c.get(0, 0), 1)
	c.split()
	for via := range 2 {
		for i := range shared {
			c.send(via, incrementRequest(fmt.Sprint("a/", i)), http.StatusNoContent)
		}
		c.increment(via, 1+shared, 2)
	}
	c.heal()
	c.expectHealed(1 + shared + 4)
}

// siblingIsDeferred writes with a context from the other side of a partition. This side must go on
// showing one value and taking operations, and say that it leaves a sibling out. A strict read fails.
func siblingIsDeferred(c *counter) {
	c.put(0, c.get(0, 0), 1)
	c.split()
	c.increment(0, 1, 1)
	c.increment(1, 1, 5)
	c.put(0, c.get(1, 6), 7)
	c.increment(0, 2, 2)
	c.send(0, incrementRequest("a/1"), http.StatusNoContent)
	if r := c.read(0, 5); r.Deferred != 1 {
		c.Errorf("X-Dynamo-Deferred is %d, want 1", r.Deferred)
	}
	c.query = "?r=1&sloppy=false"
	if r := c.send(0, oracle.Request{Method: http.MethodGet}, http.StatusServiceUnavailable); r.Code != "history_unreachable" {
		c.Errorf("strict read: got %v, want history_unreachable", r)
	}
	c.heal()
	c.expectHealed(11)
}

// writesFromOtherSide sends a busy key more writes with contexts from the other side of a partition
// than it may have siblings. All of them must be stored.
func writesFromOtherSide(c *counter) {
	equalChanges(c)
	c.split()
	c.increment(0, 9, 1)
	c.increment(1, 9, 2)
	writes := c.limits.SiblingRefusal + 1
	for i := 0; i < writes && !c.report.violated(); i++ {
		c.put(0, c.get(1, 11+i), 12+i)
		c.increment(1, 11+i, 1)
	}
	c.increment(0, 10, 1)
	c.heal()
	c.expectHealed(11 + 2*writes + 2)
}

// isolatedOperation sends an operation to a node that cannot reach a write quorum. The node must not
// store it.
func isolatedOperation(c *counter) {
	c.put(0, c.get(0, 0), 1)
	c.split()
	c.query = ""
	if r := c.send(0, incrementRequest("a/1"), http.StatusServiceUnavailable); r.MaybeStored {
		c.Errorf("the refusal says that the operation may be stored: %v", r)
	}
	c.heal()
	c.expectHealed(1)
}

// patchBesideRenewal revokes a right with a PATCH, while a PUT that has not seen it extends the TTL.
// The right must not come back at the old deadline.
func patchBesideRenewal(c *counter) {
	put := func(token, body string, ttl time.Duration) {
		c.send(0, oracle.Request{Method: http.MethodPut, Context: token, Body: []byte(body), TTL: ttl.String()}, http.StatusNoContent)
	}
	put(c.get(0, 0), `{"admin":true,"count":1}`, lifetime)
	token := c.get(0, 1)
	patch := oracle.Request{Method: http.MethodPatch, ContentType: "application/merge-patch+json", Body: []byte(`{"admin":false}`)}
	c.send(1, patch, http.StatusNoContent)
	put(token, `{"admin":true,"count":2}`, 4*lifetime)
	c.Wait(lifetime + sweepDelay)
	if got, want := string(c.read(2, 2).Body), `{"admin":false,"count":2}`; got != want {
		c.Errorf("after the first deadline: got %s, want %s", got, want)
	}
	c.Wait(3 * lifetime)
	c.get(2, 0)
}

// renewalAcrossPartition lets the key expire on the side with an operation, while the other side
// keeps renewing it. The operation must take effect after the network has healed.
func renewalAcrossPartition(c *counter) {
	c.put(0, c.get(0, 0), 1)
	c.split()
	c.send(0, incrementRequest("a/1"), http.StatusNoContent)
	for i := range 3 {
		c.Wait(15 * time.Second)
		c.increment(1, 1+i, 1)
	}
	c.get(0, 0)
	c.heal()
	c.expectHealed(5)
}
