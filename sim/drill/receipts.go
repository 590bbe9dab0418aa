package drill

import (
	"context"
	"fmt"
	"net/http"
	"sync/atomic"
	"time"

	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator"
	"dynamo/sim"
	"dynamo/sim/oracle"
)

// receiptDrills lists the drills on retries. In most, the first attempt has reached only one node, the holder.
func receiptDrills() []Drill {
	drill := func(name string, play func(*retries)) Drill {
		return Drill{name, oracle.ExactlyOnce, 3, func(s *stage) { play(s.newRetries()) }, withBatchKeyspaces}
	}
	return []Drill{
		{"strict-retry-is-not-marked", oracle.ExactlyOnce, 3, strictRetryIsNotMarked, withBatchKeyspaces},
		drill("receipt-holder-is-slow", receiptHolderIsSlow),
		drill("receipt-holder-is-down", receiptHolderIsDown),
		drill("receipt-holder-has-crashed", receiptHolderHasCrashed),
		drill("receipt-holder-has-no-hints", receiptHolderHasNoHints),
		counterDrill("operation-asks-majority", operationAsksMajority, withInterceptionAndLongContexts),
		drill("slow-replica-delays-no-lookup", slowReplicaDelaysNoLookup),
	}
}

// retries sends the same keyed writes several times: a put, a delete, a batch and an operation.
type retries struct {
	*account
	batch  *keyedBatch
	holder string
	// singles are the writes that run as separate requests.
	singles []coordinator.WriteRequest
}

func (s *stage) newRetries() *retries {
	r := &retries{account: s.newAccount(withAncestors), batch: s.newKeyedBatch()}
	r.holder = r.nodes[2]
	r.options = coordinator.Options{R: 1, W: 1}
	r.singles = append(r.singles, r.operation(`{"add":{"count":1}}`))
	for _, body := range []string{"first", ""} {
		req := r.put(body)
		req.Keyspace = r.batch.keyspace
		req.Key = []byte("single-" + body)
		r.singles = append(r.singles, req)
	}
	r.options = coordinator.Options{}
	r.batch.keys = r.batch.keys[:3]
	return r
}

// storeOnHolder cuts the holder off and sends it the writes. The batch has the default W, and so gets 503.
func (r *retries) storeOnHolder() {
	r.cutOff(2)
	r.batch.send(r.holder, "first")
	for _, req := range r.singles {
		r.Write(r.holder, req)
	}
}

// overwrite heals the network, replaces the values, and makes the counter forget the key of its operation.
func (r *retries) overwrite() {
	r.Converge()
	r.Wait(detectionDelay)
	r.batch.replaceAll(r.nodes[0], "later")
	for _, req := range r.singles[1:] {
		q := sim.Call{Via: r.nodes[0], Keyspace: req.Keyspace, Key: string(req.Key), Value: "later"}
		q.Token = r.Get(q).Token
		r.Put(q)
	}
	for range causal.MaxClients {
		r.Write(r.nodes[0], r.operation(`{"add":{"count":1}}`))
	}
}

// expectReplays repeats all writes through another node.
func (r *retries) expectReplays() {
	via := r.nodes[0]
	r.batch.expectReplayed(via, r.batch.send(via, "first"))
	for _, req := range r.singles {
		if resp, err := r.TryWrite(via, req); err != nil || !resp.Replayed {
			r.Errorf("retry of %s: got replayed=%t, %v; want a replay", req.Key, resp.Replayed, err)
		}
	}
	r.batch.expectAll("later")
	for _, req := range r.singles[1:] {
		r.Expect(req.Keyspace, string(req.Key), "later")
	}
	r.expect(fmt.Sprintf(`{"count":%d}`, causal.MaxClients+1))
}

// isLookup reports whether a message asks for receipts.
func isLookup(m wire.Message) bool {
	if read, ok := m.(*wire.Read); ok {
		return len(read.Receipts) > 0
	}
	return m.Kind() == wire.KindReceipts || m.Kind() == wire.KindReceiptsCheck
}

// delayLookups makes the holder answer lookups of receipts late.
func (r *retries) delayLookups(delay time.Duration) {
	r.Intercept(func(_ context.Context, q sim.Request) (wire.Message, error) {
		if isLookup(q.Message) && q.To == r.holder {
			r.Wait(delay)
		}
		return q.Send()
	})
}

func receiptHolderIsSlow(r *retries) {
	r.storeOnHolder()
	r.overwrite()
	r.delayLookups(time.Second)
	r.expectReplays()
}

func receiptHolderIsDown(r *retries) {
	r.storeOnHolder()
	r.overwrite()
	r.PowerCut(r.holder)
	r.expectReplays()
}

// receiptHolderHasCrashed cuts the holder's power right after its last response.
func receiptHolderHasCrashed(r *retries) {
	r.storeOnHolder()
	r.PowerCut(r.holder)
	r.overwrite()
	r.PowerCut(r.holder)
	r.expectReplays()
}

// receiptHolderHasNoHints is like a crash between a write and its hints. The holder is up, but answers last.
func receiptHolderHasNoHints(r *retries) {
	r.loseOwnHints()
	r.storeOnHolder()
	r.overwrite()
	r.delayLookups(3 * time.Millisecond)
	r.expectReplays()
}

// operationAsksMajority counts the peers that the queue's node asks for the receipt of an operation. One suffices, unless
// a receipt on the other one could change the value or the response.
func operationAsksMajority(c *counter) {
	var lookups atomic.Int64
	c.Intercept(func(_ context.Context, q sim.Request) (wire.Message, error) {
		if isLookup(q.Message) {
			lookups.Add(1)
		}
		return q.Send()
	})
	sent := 0
	next := func() oracle.Request {
		sent++
		return incrementRequest(fmt.Sprint("order-", sent))
	}
	expect := func(situation string, via int, change func(*oracle.Request), want int64) {
		fewest := int64(len(c.nodes))
		for range 2 { // now and then, a read asks all replicas
			q := next()
			change(&q)
			c.Wait(10 * time.Millisecond) // until the replicas are equal
			lookups.Store(0)
			c.send(via, q, http.StatusNoContent)
			fewest = min(fewest, lookups.Load())
		}
		if fewest != want {
			c.Errorf("%s: an operation asked %d peers for its receipt, want %d", situation, fewest, want)
		}
	}
	unchanged := func(*oracle.Request) {}

	c.send(0, next(), http.StatusNoContent)
	expect("usual", 0, unchanged, 1)
	expect("declared retry", 0, func(q *oracle.Request) { q.RetryAge = time.Second }, 2)
	expect("forwarded", 1, unchanged, 2)
	c.query = "?w=1"
	expect("w=1", 0, unchanged, 2)
	c.query = ""
	for range causal.MaxClients {
		c.send(0, next(), http.StatusNoContent)
	}
	expect("the key has forgotten operations", 0, unchanged, 2)
	c.get(0, sent)

	key, nodes := c.pickKey(oracle.Keyspace, 1)
	c.path, c.nodes = "/v1/kv/"+oracle.Keyspace+"/"+key, nodes
	c.send(0, next(), http.StatusNoContent)
	expect("another key", 0, unchanged, 1)
	expect("with a deadline", 0, func(q *oracle.Request) { q.TTL = "5s" }, 2)
	expect("the key has a deadline", 0, unchanged, 2)
	c.Wait(6 * time.Second)
	c.send(0, next(), http.StatusNoContent)
	// From format 9 on, the new value has the expired writes in its history, where a merge finds any attempt.
	expect("the key has expired before", 0, unchanged, byFormat[int64](c.stage, 2, 1))
}

// loseOwnHints keeps coordinators from storing hints for their receipts, until the next call of Intercept.
func (s *stage) loseOwnHints() {
	s.Intercept(func(_ context.Context, q sim.Request) (wire.Message, error) {
		if m, ok := q.Message.(*wire.Apply); ok && m.HintFor != "" && q.From == q.To {
			return nil, errLost()
		}
		return q.Send()
	})
}

func slowReplicaDelaysNoLookup(r *retries) {
	const writes, delay = 100, 30 * time.Millisecond
	measure := func() time.Duration {
		began := r.opts.Now()
		for range writes {
			req := r.put("value")
			req.Keyspace = newest
			r.Write(r.nodes[0], req)
		}
		return r.opts.Now().Sub(began)
	}
	usual := measure()
	r.delayLookups(delay)
	if slow := measure(); slow > usual+writes*delay/10 {
		r.Errorf("%d keyed writes take %v beside a slow replica, and %v without", writes, slow, usual)
	}
}

// strictRetryIsNotMarked repeats a delete with sloppy=false while the other nodes refuse reads, but look up receipts, as
// they do after a pause. The first attempt has had its quorum, so there is no reason for a mark.
func strictRetryIsNotMarked(s *stage) {
	key, at := s.pickKey(notes, 0)
	s.Wait(10 * time.Second)
	s.Put(sim.Call{Via: at[0], Keyspace: notes, Key: key, Value: "v"})
	remove := coordinator.WriteRequest{
		Keyspace: notes, Key: []byte(key), Value: causal.Value{Deleted: true},
		IdempotencyKey: "once", Options: coordinator.Options{PrimariesOnly: true},
	}
	s.Write(at[0], remove)
	s.block(wire.KindRead)
	answer, err := s.TryWrite(at[0], remove)
	s.block()
	if err != nil || !answer.Replayed || answer.Inexact != "" {
		s.Errorf("the retry got %v, replayed %t and the mark %q; want a replay without a mark", err, answer.Replayed, answer.Inexact)
	}
}
