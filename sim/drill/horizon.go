package drill

import (
	"context"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"dynamo/node/cluster/peer"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/storage/store"
	"dynamo/sim"
	"dynamo/sim/oracle"
)

// weekend is long enough for all log entries and receipts to expire, if settleAfter stands for a day.
const weekend = 3 * settleAfter

// smallHistoryBytes is a history_bytes that a few dozen writes exceed.
const smallHistoryBytes = 8 << 10

// horizonDrills lists the drills in which nodes or clients are absent for longer than the store remembers.
func horizonDrills() []Drill {
	shortReceipts := func(o *sim.Options) { o.MinReceiptAge = 2 * time.Second }
	smallHistory := func(o *sim.Options) {
		withInterceptionAndLongContexts(o)
		shortReceipts(o)
		o.Config.Limits.HistoryBytes = smallHistoryBytes
	}
	return []Drill{
		counterDrill("node-returns-after-weekend", nodeReturnsAfterWeekend, nil),
		counterDrill("absence-delays-no-erasure", absenceDelaysNoErasure, nil),
		counterDrill("absence-overflows-log", absenceOverflowsLog, smallHistory),
		counterDrill("expired-contexts-return-together", expiredContextsReturnTogether, nil),
		counterDrill("idle-key-knows-retry", idleKeyKnowsRetry, shortReceipts),
		counterDrill("job-outlives-receipt", jobOutlivesReceipt, shortReceipts),
		{"late-retries", oracle.ExactlyOnce, 4, onCounter(withAncestors, lateRetriesOfAllKinds), withInterceptionAndLongContexts},
		counterDrill("receipts-shorten-horizon", receiptsShortenHorizon, smallHistory),
		counterDrill("rate-forecasts-horizon", rateForecastsHorizon, func(o *sim.Options) {
			o.Config.Limits.ContextLifetime, o.Config.Limits.SettleAfter = 24*time.Hour, 25*time.Hour
			o.Config.Limits.HistoryBytes = 8 << 20
		}),
		counterDrill("ttl-counts-from-first-attempt", ttlCountsFromFirstAttempt, nil),
		counterDrill("random-keys-are-sent-as-deltas", randomKeysAreSentAsDeltas, withInterceptionAndLongContexts),
	}
}

// retried returns q as a retry whose first attempt was that long ago.
func retried(q oracle.Request, age time.Duration) oracle.Request {
	q.RetryAge = age
	return q
}

func (c *counter) expectTooLate(via int, q oracle.Request) {
	if r := c.send(via, q, http.StatusConflict); r.Code != "retry_too_late" || !r.MaybeStored {
		c.Errorf("%s %s: got %v, want retry_too_late with maybe_stored", q.Method, c.path, r)
	}
}

func (c *counter) expectWarning(via int, text string) {
	warnings := c.Node(c.nodes[via]).Cluster().Info().Warnings
	if !strings.Contains(strings.Join(warnings, "\n"), text) {
		c.Errorf("%s has the warnings %q, want %q", c.nodes[via], warnings, text)
	}
}

// nodeReturnsAfterWeekend lets both sides of a partition write, and keeps one of them down for a weekend. The others
// restart meanwhile. Both logs must last until the merge, and must be trimmed afterwards.
func nodeReturnsAfterWeekend(c *counter) {
	c.put(0, c.get(0, 0), 1)
	c.split()
	c.increment(0, 1, writesToEvictPast)
	c.increment(1, 1, writesToEvictPast)
	c.Stop(c.nodes[0])
	c.Wait(weekend)
	c.Stop(c.nodes[1:]...)
	c.Start(c.nodes...)
	c.awaitTrimming()
	c.heal()
	c.expectHealed(1 + 2*writesToEvictPast)

	c.Wait(weekend)
	for _, id := range c.nodes {
		if size := c.Node(id).HistoryStats().Bytes; size > 0 {
			c.Errorf("the version log of %s still has %d bytes", id, size)
		}
	}
}

// expiredContextsReturnTogether has many clients write to one key after a weekend, with contexts whose versions are
// gone. The nodes are distant, so a search of the logs for each client would make most of them time out.
func expiredContextsReturnTogether(c *counter) {
	const clients, latency = 16, 80 * time.Millisecond
	var tokens []string
	for count := range clients {
		c.put(0, c.get(0, count), count+1)
		tokens = append(tokens, c.get(0, count+1))
	}
	c.increment(0, clients, writesToEvictPast)
	c.Wait(weekend)
	c.Slow(peer.Faults{MinDelay: latency, MaxDelay: latency}, c.nodes...)
	defer c.ClearSlow()
	var wg sync.WaitGroup
	for _, token := range tokens {
		wg.Go(func() { c.send(0, putRequest(token, 1000), http.StatusBadRequest) })
	}
	wg.Wait()
}

// absenceDelaysNoErasure lets a key expire while a member is down. Its logged versions must go with it.
func absenceDelaysNoErasure(c *counter) {
	c.Stop(c.nodes[2])
	c.Wait(detectionDelay)
	c.query = ""
	for i := range writesToEvictPast {
		q := incrementRequest(fmt.Sprint("till/", i))
		q.TTL = "5s"
		c.send(0, q, http.StatusNoContent)
	}
	if c.countLoggedValues(0) == 0 {
		c.Errorf("no version was logged")
	}
	c.Wait(2 * settleAfter) // the replicas wait settle_after for a renewal from the absent member
	if n := c.countLoggedValues(0); n > 0 {
		c.Errorf("%d versions of the expired key are still logged", n)
	}
}

// countLoggedValues returns the number of entries that a node's version log has for its keys.
func (c *counter) countLoggedValues(via int) (count int) {
	disk := c.storeOf(c.nodes[via])
	for _, tree := range disk.Trees() {
		var dots causal.Dots
		c.Must(disk.Scan(tree.Partition, tree.Keyspace, nil, nil, func(_ []byte, r store.Record) bool {
			dots = dots.Union(r.Object.Basis().All())
			return true
		}))
		c.Must(disk.History(tree.Keyspace, dots, func(causal.Dot, []byte) bool {
			count++
			return true
		}))
	}
	return count
}

// absenceOverflowsLog fills the log while a member is absent. The status must name that member before the log
// overflows and afterwards, and its return must give a conflict instead of a wrong value.
func absenceOverflowsLog(c *counter) {
	c.put(0, c.get(0, 0), 1)
	c.Wait(detectionDelay) // gossip reports a node as down only if it has seen it up
	c.split()
	c.increment(0, 1, 1)
	count := 1
	for ; c.Node(c.nodes[1]).HistoryStats().Bytes < smallHistoryBytes*8/10 && !c.report.violated(); count++ {
		c.increment(1, count, 1)
	}
	c.expectWarning(1, "member "+c.nodes[0]+" is unreachable, and the history that node")
	c.increment(1, count, writesToEvictPast)
	c.awaitTrimming()
	c.expectWarning(1, "member "+c.nodes[0]+" is unreachable, and history that its return may need was removed")
	c.heal()
	c.Wait(detectionDelay)
	c.send(1, oracle.Request{Method: http.MethodGet}, http.StatusMultipleChoices)
	list := c.request(1, http.MethodGet, "/v1/conflicts/"+oracle.Keyspace, "", http.StatusOK)
	if !strings.Contains(string(list.Body), "history_missing") {
		c.Errorf("the list of conflicts is %s, want history_missing", list.Body)
	}
	c.expectWarning(0, "the horizon of keyspace "+oracle.Keyspace)
}

// rateForecastsHorizon writes faster than history_bytes allows for settle_after. Every member's report must say so
// long before anything is removed, but not after a burst, and not once the writes have stopped.
func rateForecastsHorizon(c *counter) {
	count := 0
	write := func(times int, pause time.Duration) {
		for range times {
			count++
			c.send(0, incrementRequest(fmt.Sprint("order-", count)), http.StatusNoContent)
			c.Wait(pause)
		}
	}
	expect := func(when string, want int) {
		var warnings []string
		for _, n := range c.Node(c.nodes[1]).Cluster().Health(c.Ctx).Nodes {
			warnings = append(warnings, n.HorizonWarnings...)
		}
		if len(warnings) != want {
			c.Errorf("%s: got the warnings %q, want %d", when, warnings, want)
		}
	}
	c.put(0, c.get(0, 0), 0)
	c.Wait(time.Minute)
	write(40, 0)
	for range 8 {
		c.Wait(5 * time.Second)
		expect("after a burst", 0)
	}
	write(40, time.Second)
	expect("during steady writes", len(c.nodes))
	c.expectWarning(0, "raise limits.history_bytes")
	c.Wait(30 * time.Second)
	expect("after the writes", 0)
}

// idleKeyKnowsRetry repeats writes after their receipts and the key's history are gone.
func idleKeyKnowsRetry(c *counter) {
	put := putRequest(c.get(0, 0), 1)
	operation := incrementRequest("order-17")
	operation.Context = c.send(0, put, http.StatusNoContent).Context
	c.send(0, operation, http.StatusNoContent)
	c.Wait(weekend)
	c.expectTooLate(1, retried(put, weekend))
	c.send(1, retried(operation, weekend), http.StatusNoContent)
	c.Wait(weekend)
	c.send(2, incrementRequest("order-17"), http.StatusNoContent)
	c.expectHealed(2)
}

// jobOutlivesReceipt repeats a conditional put with the key's current ETag and no context, as an update with an
// idempotency key does. An absent member makes the version of the first attempt outlast its receipt.
func jobOutlivesReceipt(c *counter) {
	job := func(count int) oracle.Request {
		q := putRequest("", count)
		q.IdempotencyKey = "job-17"
		q.IfMatch = c.send(0, oracle.Request{Method: http.MethodGet}, http.StatusOK).ETag
		return q
	}
	c.put(0, c.get(0, 0), 1)
	c.query = "?sloppy=false"
	c.send(0, job(2), http.StatusNoContent)
	c.increment(0, 2, 1)
	c.Stop(c.nodes[2])
	c.Wait(weekend)
	c.send(1, retried(job(4), weekend), http.StatusUnprocessableEntity)
	c.send(1, retried(job(2), weekend), http.StatusNoContent)
	c.Start(c.nodes[2])
	c.expectHealed(3)
}

// lateRetriesOfAllKinds sends each kind of write with an age beyond the horizon, through all nodes and in a batch. It must be
// refused until an attempt inside the horizon has been stored, and be recognized from then on.
func lateRetriesOfAllKinds(c *counter) {
	late := 2 * c.limits.SettleAfter
	check := func(q oracle.Request) {
		for via := range c.nodes {
			c.expectTooLate(via, retried(q, late))
		}
		if q.IfMatch == "" {
			line := retried(q, late)
			line.Path = path.Dir(c.path)
			if r := line.SendInBatch(c.Ctx, c.Cluster, c.nodes[0], path.Base(c.path)); r.Code != "retry_too_late" || !r.MaybeStored {
				c.Errorf("%s %s in a batch: got %v, want retry_too_late", q.Method, c.path, r)
			}
		}
		if r := c.send(0, retried(q, c.limits.SettleAfter*9/10), http.StatusNoContent); r.Replayed {
			c.Errorf("%s %s: a refused attempt was stored", q.Method, c.path)
		}
		for via := range c.nodes {
			if r := c.send(via, retried(q, late), http.StatusNoContent); !r.Replayed {
				c.Errorf("%s %s via %s: a late retry was stored", q.Method, c.path, c.nodes[via])
			}
		}
	}
	check(putRequest(c.get(0, 0), 1))
	check(incrementRequest("operation"))
	c.get(0, 2)
	for _, keyspace := range []string{oracle.Keyspace, notes} {
		c.path = "/v1/kv/" + keyspace + "/other"
		value := []byte(`{"count":1}`)
		check(oracle.Request{Method: http.MethodPut, IdempotencyKey: "blind", Body: value})
		check(oracle.Request{Method: http.MethodPut, IdempotencyKey: "change", Body: value, Context: c.get(0, 1)})
		check(oracle.Request{Method: http.MethodPut, IdempotencyKey: "condition", Body: value, IfMatch: "*"})
		check(oracle.Request{Method: http.MethodDelete, IdempotencyKey: "delete"})
		c.get(0, 0)
	}
}

// receiptsShortenHorizon makes a keyspace without a version log lose receipts for lack of space. A node with a new disk
// has lost none itself, and must still refuse the retry. Another keyspace keeps its horizon.
func receiptsShortenHorizon(quiet *counter) {
	const periods = 3
	busy := &counter{quiet.stage, quiet.nodes, "/v1/kv/" + notes + "/k", quiet.query}
	write := func(n int) oracle.Request {
		return oracle.Request{Method: http.MethodPut, IdempotencyKey: fmt.Sprint("write-", n), Body: []byte("{}")}
	}
	quiet.send(0, incrementRequest("first"), http.StatusNoContent)
	for n := range periods * writesToEvictPast {
		busy.send(0, write(n), http.StatusNoContent)
		if n%writesToEvictPast == writesToEvictPast-1 {
			busy.awaitTrimming()
		}
	}
	busy.Stop(busy.nodes[0])
	busy.Wipe(busy.nodes[0])
	busy.Converge()
	busy.expectWarning(0, "the horizon of keyspace "+notes)
	busy.expectTooLate(0, retried(write(0), time.Minute))
	quiet.send(0, retried(incrementRequest("second"), time.Minute), http.StatusNoContent)
	quiet.get(0, 2)
}

// ttlCountsFromFirstAttempt retries PUTs whose first attempts have reached no node.
func ttlCountsFromFirstAttempt(c *counter) {
	q := putRequest(c.get(0, 0), 1)
	q.TTL = "10s"
	c.send(0, retried(q, 7*time.Second), http.StatusNoContent)
	c.get(1, 1)
	c.Wait(4 * time.Second)
	q.Context = c.get(1, 0)
	if r := c.send(0, retried(q, 12*time.Second), http.StatusNoContent); r.Expires.IsZero() {
		c.Errorf("a retry after its TTL got no deadline")
	}
	c.get(1, 0)
}

// randomKeysAreSentAsDeltas compares the traffic of operations with numbered and with unrelated idempotency keys.
func randomKeysAreSentAsDeltas(c *counter) {
	const operations = causal.MaxClients / 2
	var traffic atomic.Int64
	c.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
		reply, err := r.Send()
		if err == nil && slices.Contains([]wire.Kind{wire.KindApply, wire.KindChange, wire.KindRead}, r.Message.Kind()) {
			traffic.Add(int64(len(r.Message.AppendTo(nil)) + len(reply.AppendTo(nil))))
		}
		return reply, err
	})
	c.query += "&return=value"
	measure := func(prefix string) int64 {
		for i := range operations {
			c.send(i%len(c.nodes), incrementRequest(fmt.Sprint(prefix, i)), http.StatusOK)
		}
		return traffic.Swap(0)
	}
	numbered := measure("till/")
	if random := measure("order-"); random > 2*numbered {
		c.Errorf("unrelated idempotency keys took %d bytes, and numbered ones %d", random, numbered)
	}
}
