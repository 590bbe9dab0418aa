package drill

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
	"dynamo/sim"
	"dynamo/sim/oracle"
)

// minorityDrills lists the drills on writes that depend on a value which their coordinator may lack.
func minorityDrills() []Drill {
	drill := func(name string, nodes int, options string, play func(*account)) Drill {
		return Drill{name, oracle.ExactlyOnce, nodes, func(s *stage) { play(s.newAccount(options)) }, withInterceptionAndLongContexts}
	}
	const withTTL, strict = `{"ancestors":true,"ttl":"1h"}`, `{"ancestors":true,"strict":true}`
	return []Drill{
		drill("deadline-after-retry-in-minority", 3, withAncestors, deadlineAfterRetryInMinority),
		drill("fragment-keeps-attributes", 5, withAncestors, fragmentKeepsAttributes),
		drill("fragment-keeps-attributes-with-ttl", 5, withTTL, fragmentKeepsAttributes),
		drill("fragment-expires-with-value", 5, withAncestors, fragmentExpiresWithValue),
		drill("removal-at-recovering-node", 3, withAncestors, removalAtRecoveringNode),
		drill("removal-at-new-disk", 3, withAncestors, removalAtNewDisk),
		drill("removal-before-detection", 3, withAncestors, removalBeforeDetection),
		drill("removal-with-small-quorum", 3, withAncestors, removalWithSmallQuorum),
		drill("removal-is-retried-at-majority", 3, withAncestors, removalIsRetriedAtMajority),
		drill("operations-without-primaries", 5, withAncestors, operationsWithoutPrimaries),
		drill("fallback-has-the-value", 5, withAncestors, fallbackHasTheValue),
		drill("minority-writes-are-marked", 5, strict, minorityWritesAreMarked),
		drill("attributes-are-unreachable", 5, withAncestors, attributesAreUnreachable),
		drill("majority-lacks-attributes", 5, withAncestors, majorityLacksAttributes),
		drill("minority-lacks-attributes", 5, withAncestors, minorityLacksAttributes),
		drill("deferred-put-lacks-attributes", 3, withAncestors, deferredPutLacksAttributes),
		drill("late-put-after-restart", 3, withAncestors, latePutAfterRestart),
		drill("delete-has-seen-retry", 3, withAncestors, deleteHasSeenRetry),
		drill("deferred-put-is-marked", 3, withAncestors, deferredPutIsMarked),
		drill("change-meets-old-tombstone", 3, withAncestors, changeMeetsOldTombstone),
		drill("change-beside-deferred-put", 3, withAncestors, changeBesideDeferredPut),
		drill("blind-put-at-lagging-node", 3, withAncestors, blindPutAtLaggingNode),
		drill("put-needs-context", 4, withAncestors, putNeedsContext),
		drill("put-needs-context-at-lagging-node", 3, withAncestors, putNeedsContextAtLaggingNode),
		drill("creation-at-isolated-node", 3, withAncestors, creationAtIsolatedNode),
		drill("key-is-created-on-two-sides", 3, withAncestors, keyIsCreatedOnTwoSides),
		drill("strict-queued-retry-is-not-marked", 3, withAncestors, strictQueuedRetryIsNotMarked),
	}
}

const (
	partialMark = "partial"
	// atFallback is the position of the first node that is not a primary.
	atFallback = 3
)

// account is a key with a sum, count, and a set, items. Nodes are named by their position in its preference list.
type account struct {
	*stage
	key   string
	nodes []string
	// options are the quorums of the next requests.
	options  coordinator.Options
	requests int
}

func (s *stage) newAccount(options string) *account {
	s.Must(oracle.Setup(s.Ctx, s.Cluster, s.IDs, options))
	s.awaitRecovery(s.IDs...)
	key, nodes := s.pickKey(oracle.Keyspace, 0)
	return &account{stage: s, key: key, nodes: nodes}
}

// put returns a put with a new idempotency key, or a delete if body is empty.
func (a *account) put(body string) coordinator.WriteRequest {
	a.requests++
	return coordinator.WriteRequest{
		Keyspace: oracle.Keyspace, Key: []byte(a.key), IdempotencyKey: fmt.Sprint("request-", a.requests), Options: a.options,
		Value: causal.Value{Bytes: []byte(body), ContentType: "application/json", Deleted: body == ""},
	}
}

func (a *account) operation(body string) coordinator.WriteRequest {
	req := a.put(body)
	req.Operation = true
	req.ReturnValue = true
	return req
}

// write sends a request that must succeed with the given mark.
func (a *account) write(via int, req coordinator.WriteRequest, mark string) coordinator.Response {
	resp, err := a.TryWrite(a.nodes[via], req)
	if err != nil || resp.Inexact != mark {
		a.Errorf("%s via %s: got mark %q, %v; want mark %q", req.Value.Bytes, a.nodes[via], resp.Inexact, err, mark)
	}
	return resp
}

// create stores a value on all primaries.
func (a *account) create(body string) {
	a.write(0, a.put(body), "")
	a.Wait(deliveryTime)
}

// expectRefusal sends a request that must get 503 and store nothing.
func (a *account) expectRefusal(via int, req coordinator.WriteRequest) {
	_, err := a.TryWrite(a.nodes[via], req)
	if e, ok := errors.AsType[*problem.Error](err); !ok || e.Code != problem.QuorumUnmet || e.MaybeStored {
		a.Errorf("%s via %s: got %v, want quorum_unmet with nothing stored", req.Value.Bytes, a.nodes[via], err)
	}
}

func (a *account) via(position int) sim.Call {
	return sim.Call{Via: a.nodes[position], Keyspace: oracle.Keyspace, Key: a.key, Options: a.options}
}

// cutOff separates the nodes at the given positions from the others, and waits until that is detected.
func (a *account) cutOff(positions ...int) {
	var side, others []string
	for i, node := range a.nodes {
		if slices.Contains(positions, i) {
			side = append(side, node)
		} else {
			others = append(others, node)
		}
	}
	a.Heal()
	a.Cut(side, others)
	a.Wait(detectionDelay)
}

// expect heals the network and checks the value.
func (a *account) expect(want ...string) {
	a.Converge()
	a.Wait(detectionDelay)
	a.Expect(oracle.Keyspace, a.key, want...)
}

// removalAtRecoveringNode runs a removal on a node that has missed the element. The only other running node has
// the element.
func removalAtRecoveringNode(a *account) {
	a.create(`{"items":["a"]}`)
	a.PowerCut(a.nodes[0])
	removeMissedElement(a)
}

// removalAtNewDisk is like removalAtRecoveringNode, but the node does not count for reads.
func removalAtNewDisk(a *account) {
	a.create(`{"items":["a"]}`)
	a.PowerCut(a.nodes[0])
	a.Wipe(a.nodes[0])
	removeMissedElement(a)
}

func removeMissedElement(a *account) {
	a.write(1, a.operation(`{"insert":{"items":["b"]}}`), "")
	a.Stop(a.nodes[2])
	a.loseRepairs()
	a.Boot(a.nodes[0])
	removal := a.operation(`{"remove":{"items":["b"]}}`)
	a.Until(sim.ConvergeTimeout, "the removal succeeds", func() bool {
		_, err := a.TryWrite(a.nodes[0], removal)
		return err == nil
	})
	a.Intercept(nil)
	a.expect(`{"items":["a"]}`)
}

// removalBeforeDetection sends a removal to a stale node whose reads fail, although its peers seem to be up.
func removalBeforeDetection(a *account) {
	a.makeFirstPrimaryStale()
	a.refuseReads()
	removal := a.operation(`{"remove":{"items":["b"]}}`)
	a.expectRefusal(0, removal)
	a.Intercept(nil)
	a.write(0, removal, "")
	a.expect(`{"items":["a"]}`)
}

// removalWithSmallQuorum checks that r=1 does not make an operation ignore the primaries that are up.
func removalWithSmallQuorum(a *account) {
	a.makeFirstPrimaryStale()
	a.options.R = 1
	a.write(0, a.operation(`{"remove":{"items":["b"]}}`), "")
	a.Intercept(nil)
	a.expect(`{"items":["a"]}`)
}

// makeFirstPrimaryStale stores the items a and b, of which that node has only a.
func (a *account) makeFirstPrimaryStale() {
	a.create(`{"items":["a"]}`)
	a.cutOff(0)
	a.write(1, a.operation(`{"insert":{"items":["b"]}}`), "")
	a.Wait(a.limits.MaxTimeout)
	a.loseRepairs()
	a.Heal()
	a.Wait(detectionDelay)
}

// removalIsRetriedAtMajority loses the response to a removal that found nothing to remove on a stale node. The
// retry has no mark, so it must have its effect, whichever side has more writes.
func removalIsRetriedAtMajority(a *account) {
	a.create(`{"count":0,"items":["a"]}`)
	count := 0
	for _, round := range []struct {
		// sales are the operations of each side, and retried those that run on both.
		sales   [2]int
		retried int
	}{
		{},
		{sales: [2]int{5, 0}},
		{sales: [2]int{0, 5}},
		{sales: [2]int{5, 0}, retried: causal.MaxMerges}, // too many for an ancestor, so one side is replayed
	} {
		a.options = coordinator.Options{}
		a.cutOff(0)
		a.write(1, a.operation(`{"insert":{"items":["b"]}}`), "")
		a.options.W = 1
		removal := a.operation(`{"remove":{"items":["b"]}}`)
		for side, mark := range []string{partialMark, ""} {
			for range round.sales[side] {
				a.write(side, a.operation(`{"add":{"count":1}}`), mark)
				count++
			}
			a.write(side, removal, mark)
		}
		for range round.retried {
			sale := a.operation(`{"add":{"count":1}}`)
			a.write(0, sale, partialMark)
			a.write(1, sale, "")
			count++
		}
		a.expect(fmt.Sprintf(`{"count":%d,"items":["a"]}`, count))
	}
}

// deadlineAfterRetryInMinority loses the response to an operation that had a majority. Its client repeats it on an
// isolated node that has the same input, and then sets a deadline there. The first attempt must not lift that.
func deadlineAfterRetryInMinority(a *account) {
	a.create(`{"count":1}`)
	a.cutOff(0)
	a.options.W = 1
	sale := a.operation(`{"add":{"count":1}}`)
	a.write(1, sale, "")
	a.write(0, sale, partialMark)
	last := a.operation(`{"add":{"count":1}}`)
	last.TTL = new(time.Hour)
	want := a.write(0, last, partialMark).ExpiresMs
	a.expect(`{"count":3}`)
	if got := a.Get(a.via(1)).ExpiresMs; got != want || got == 0 {
		a.Errorf("got deadline %d, want %d", got, want)
	}
}

// operationsWithoutPrimaries sends every kind of operation to a side that has no copy of the key, before and after
// it has taken additions.
func operationsWithoutPrimaries(a *account) {
	a.create(`{"count":62,"items":["a","b"],"public":true}`)
	a.cutOff(atFallback, atFallback+1)
	patch := a.operation(`{"public":false}`)
	patch.Value.ContentType = "application/merge-patch+json"
	document := a.operation(`{"count":50}`)
	document.Base = &causal.Value{Bytes: []byte(`{"count":62}`), ContentType: "application/json"}
	replacement := a.put(`{"count":7}`)
	replacement.IfMatch = "*"
	var addition coordinator.WriteRequest
	for range 2 {
		for _, req := range []coordinator.WriteRequest{
			patch, document, replacement, a.put(""),
			a.operation(`{"remove":{"items":["a"]}}`),
			a.operation(`{"add":{"count":1},"remove":{"items":["b"]}}`),
			a.operation(`{"add":{"public":1}}`),
		} {
			a.expectRefusal(atFallback, req)
		}
		for i, body := range []string{`{"add":{"count":1}}`, `{"insert":{"items":["a","c"]}}`} {
			addition = a.operation(body)
			if resp := a.write(atFallback+i, addition, partialMark); resp.Found() || !resp.Withheld {
				a.Errorf("%s returns %q, want no value", body, sim.Values(resp))
			}
		}
		if resp, err := a.TryGet(a.via(atFallback)); err == nil {
			a.Errorf("a read without primaries shows %q", sim.Values(resp))
		}
	}
	a.expect(`{"count":64,"items":["a","b","c"],"public":true}`)
	if resp := a.write(0, addition, partialMark); !resp.Replayed || resp.Found() {
		a.Errorf("the retry has replayed=%t and the value %q, want a replay without a value", resp.Replayed, sim.Values(resp))
	}
}

// fallbackHasTheValue checks that a hint from a primary keeps the key readable and takes removals.
func fallbackHasTheValue(a *account) {
	a.Stop(a.nodes[2])
	a.Wait(detectionDelay)
	creation := a.put(`{"items":["a","b"]}`)
	creation.IfNoneMatch = a.opts.Seed%2 == 0 // its dot is not from the actor of a disk
	a.write(0, creation, "")
	a.Wait(deliveryTime)
	a.cutOff(atFallback, atFallback+1)
	a.write(atFallback, a.operation(`{"remove":{"items":["b"]}}`), partialMark)
	a.ExpectNow(a.via(atFallback), `{"items":["a"]}`)
	a.expect(`{"items":["a"]}`)
}

// addWithoutPrimaries stores a count of 1 with a deadline and metadata, and then has fallbacks add 2.
func (a *account) addWithoutPrimaries(ttl time.Duration) (before causal.Value) {
	creation := a.put(`{"count":1}`)
	creation.TTL = &ttl
	creation.Value.Metadata = []causal.Field{{Name: "device", Value: "phone"}}
	a.write(0, creation, "")
	before = a.Get(a.via(0)).Newest()
	a.cutOff(atFallback, atFallback+1)
	for range 2 {
		a.write(atFallback, a.operation(`{"add":{"count":1}}`), partialMark)
	}
	return before
}

func fragmentKeepsAttributes(a *account) {
	before := a.addWithoutPrimaries(10 * time.Minute)
	a.expect(`{"count":3}`)
	for _, resp := range []coordinator.Response{a.Get(a.via(1)), a.write(1, a.operation(`{"add":{"count":1}}`), "")} {
		got := cmp.Or(resp.Value, &causal.Value{})
		if resp.ExpiresMs != before.ExpiresMs || !slices.Equal(got.Metadata, before.Metadata) {
			a.Errorf("got deadline %d and metadata %v, want %d and %v", resp.ExpiresMs, got.Metadata, before.ExpiresMs, before.Metadata)
		}
	}
}

// fragmentExpiresWithValue ends the partition after the deadline.
func fragmentExpiresWithValue(a *account) {
	const ttl = 20 * time.Second
	a.addWithoutPrimaries(ttl)
	a.Wait(ttl)
	a.expect()
}

// minorityWritesAreMarked sends puts and deletes that depend on the value or on receipts to a side with one primary.
func minorityWritesAreMarked(a *account) {
	a.cutOff(0, atFallback)
	for _, via := range []int{0, atFallback} {
		a.write(via, unkeyed(a.put(`{"count":1}`)), partialMark)
		a.write(via, unkeyed(a.put("")), partialMark)
	}
	a.write(1, a.put(`{"count":2}`), "")

	a.key, a.nodes = a.pickKey(notes, 0)
	a.cutOff(0, atFallback)
	plain := func(body string) coordinator.WriteRequest {
		req := a.put(body)
		req.Keyspace = notes
		return req
	}
	for _, via := range []int{0, atFallback} {
		a.write(via, plain("keyed"), partialMark)
		a.write(via, unkeyed(plain("not keyed")), "")
		a.write(via, unkeyed(plain("")), partialMark)
	}
	a.write(1, plain("at the majority"), "")
}

// wantUnknownAttributes sends a put that must be refused, because its node cannot know the attributes to keep.
func (a *account) wantUnknownAttributes(via int, put coordinator.WriteRequest) {
	_, err := a.TryWrite(a.nodes[via], put)
	if e, ok := errors.AsType[*problem.Error](err); !ok || e.Code != problem.HistoryUnreachable || e.MaybeStored {
		a.Errorf("%+v with the context %q: got %v, want history_unreachable", put.Keep, put.Token, err)
	}
}

// attributesAreUnreachable sends a put that keeps the deadline to a side that cannot know it.
func attributesAreUnreachable(a *account) {
	a.create(`{"count":1}`)
	put := a.put(`{"count":2}`)
	put.Token = a.Get(a.via(0)).Token
	put.Keep.TTL = true
	a.cutOff(atFallback, atFallback+1)
	strict := put
	strict.PrimariesOnly = true
	a.wantUnknownAttributes(atFallback, strict)
	a.wantUnknownAttributes(atFallback, put)
	put.Keep.IsSent = true
	a.write(atFallback, put, "")
	a.expect(`{"count":2}`)
}

// majorityLacksAttributes sends puts that keep the attributes of a version that only an unreachable primary has. Each
// must be refused, unless it has them itself.
func majorityLacksAttributes(a *account) {
	metadata := []causal.Field{{Name: "owner", Value: "ann"}}
	deadline := uint64(a.opts.Now().Add(time.Hour).UnixMilli())
	for _, tc := range []struct {
		keep      coordinator.Keep
		metadata  []causal.Field
		isRefused bool
	}{
		{coordinator.Keep{TTL: true}, nil, true},
		{coordinator.Keep{Metadata: true}, nil, true},
		{coordinator.Keep{TTL: true, ExpiresMs: deadline, Metadata: true}, metadata, false},
	} {
		for _, via := range []int{1, atFallback} {
			a.key, a.nodes = a.pickKey(notes, a.requests)
			a.cutOff(0)
			first, second := a.put("first"), a.put("second")
			first.Keyspace, first.IdempotencyKey, first.W = notes, "", 1
			first.Value.ExpiresMs, first.Value.Metadata = deadline, metadata
			second.Keyspace, second.Keep, second.Value.Metadata = notes, tc.keep, tc.metadata
			second.Token = a.write(0, first, "").Token
			if tc.isRefused {
				a.wantUnknownAttributes(via, second)
			} else if stored := a.write(via, second, ""); stored.ExpiresMs != deadline {
				a.Errorf("the put has the deadline %d, want %d", stored.ExpiresMs, deadline)
			}
		}
	}
}

// minorityLacksAttributes sends a put without a context to a primary that has missed the current value.
func minorityLacksAttributes(a *account) {
	a.key, a.nodes = a.pickKey(notes, 0)
	a.cutOff(2, atFallback)
	first, second := a.put("first"), a.put("second")
	first.Keyspace, first.Token, first.IdempotencyKey, first.TTL = notes, "", "", new(time.Hour)
	second.Keyspace, second.Token, second.IdempotencyKey, second.Keep.TTL = notes, "", "", true
	a.write(0, first, "")
	a.wantUnknownAttributes(2, second)
}

// deferredPutLacksAttributes is like majorityLacksAttributes, with exact merges. The majority has an operation, which
// sets no attributes, and so does not make up for those that the put would lose.
func deferredPutLacksAttributes(a *account) {
	a.create(`{"count":1}`)
	a.cutOff(0)
	put := a.put(`{"count":3}`)
	put.Keep.TTL = true
	unreachable := a.operation(`{"add":{"count":1}}`)
	unreachable.W, unreachable.TTL = 1, new(time.Hour)
	put.Token = a.write(0, unreachable, partialMark).Token
	a.write(1, a.operation(`{"add":{"count":1}}`), "")
	a.wantUnknownAttributes(1, put)
	a.expect(`{"count":3}`)
}

// latePutAfterRestart writes with the context of a value that has just expired, after the key has got a new one.
func latePutAfterRestart(a *account) {
	creation := a.put(`{"count":10}`)
	creation.TTL = new(time.Second)
	late := a.put(`{"count":11}`)
	late.Token = a.write(0, creation, "").Token
	a.Wait(2 * time.Second)
	a.write(0, a.operation(`{"add":{"count":2}}`), "")
	_, err := a.TryWrite(a.nodes[0], late)
	if e, ok := errors.AsType[*problem.Error](err); !ok || e.Code != problem.StaleContext {
		a.Errorf("the late put: got %v, want stale_context", err)
	}
	a.expect(`{"count":2}`)
}

// deferredPutIsMarked reads on one side of a partition and writes on the other.
func deferredPutIsMarked(a *account) {
	a.create(`{"count":1}`)
	a.cutOff(0)
	token := a.write(1, a.operation(`{"add":{"count":1}}`), "").Token
	a.options.W = 1
	put := a.put(`{"count":5}`)
	put.Token = token
	for attempt := range 2 {
		if resp := a.write(0, put, ""); resp.Deferred.Empty() {
			a.Errorf("attempt %d of the put is not marked as deferred", attempt+1)
		}
	}
	a.expect(`{"count":5}`)
	if resp := a.write(0, put, ""); !resp.Deferred.Empty() {
		a.Errorf("the put is still marked as deferred after the partition")
	}
}

// recreateWithoutFirstPrimary deletes the key on all nodes. It then cuts off the first, and writes the key twice. The
// result is a change document that only removes a field from that value, and so makes nothing of a tombstone.
func (a *account) recreateWithoutFirstPrimary() coordinator.WriteRequest {
	a.create(`{"count":1}`)
	a.write(0, a.deletion(a.context(0)), "")
	a.Wait(deliveryTime)
	a.cutOff(0)
	for count := range 2 {
		a.write(1, a.change(a.context(1), count+1), "")
	}
	a.options.W = 1
	document := a.operation(`{}`)
	document.Base = new(a.put(countOf(2)).Value)
	return document
}

// expectNo404 checks that an operation with return=value does not say that the key has no value.
func (a *account) expectNo404(resp coordinator.Response) {
	if !resp.Found() && !resp.Withheld && !a.WritesInBatches { // a batch returns no values
		a.Errorf("an operation says that a key has no value, although its only writer has created it: %+v", resp)
	}
}

// changeMeetsOldTombstone sends a change document to a node that has missed all writes since a delete.
func changeMeetsOldTombstone(a *account) {
	document := a.recreateWithoutFirstPrimary()
	a.expectNo404(a.write(0, unkeyed(document), partialMark))
	a.expectNo404(a.write(0, document, partialMark))
	a.Converge()
	a.Wait(detectionDelay)
	a.expectNo404(a.write(1, document, partialMark))
}

// changeBesideDeferredPut loses the response to a change document that has run on a tombstone, because the key's value
// was deferred. The retry comes when nothing is deferred any more.
func changeBesideDeferredPut(a *account) {
	a.create(`{"count":1}`)
	a.write(0, a.deletion(a.context(0)), "")
	a.Wait(deliveryTime)
	a.isolateFirst()
	for range 2 { // a context with operations is deferred on the other side
		a.add(0, 1)
	}
	if resp := a.write(1, a.change(a.context(0), 3), ""); resp.Deferred.Empty() {
		a.Fatalf("the put is not deferred")
	}
	document := a.operation(`{}`)
	document.Base = new(a.put(countOf(3)).Value)
	if resp := a.write(1, document, ""); resp.Deferred.Empty() {
		a.Errorf("the operation does not say that it has left out a write")
	}
	a.Converge()
	a.Wait(detectionDelay)
	a.expectNo404(a.write(1, document, ""))
}

// deleteHasSeenRetry leaves the first attempt of a put on an isolated node. That node then merges several attempts
// of a delete, whose client has read the put's retry.
func deleteHasSeenRetry(a *account) {
	a.create(`{"count":1}`)
	a.options = coordinator.Options{R: 1, W: 1}
	change := func(body string) coordinator.WriteRequest {
		req := a.put(body)
		req.IdempotencyKey = ""
		req.Token = a.Get(a.via(1)).Token
		return req
	}
	put := change(`{"count":4}`)
	// With this write in its history, the delete is the sibling that the isolated node goes on with.
	a.write(0, change(`{"count":2}`), "")
	a.Wait(deliveryTime)
	a.cutOff(0)
	a.write(0, put, "")
	a.write(1, put, "")
	a.write(1, change(`{"count":9}`), "")
	deletion := change("")
	for range 5 {
		a.write(0, deletion, "")
	}
	a.expect()
}

// loseRepairs stops anti-entropy, until the next call of Intercept.
func (a *account) loseRepairs() { a.refuse(wire.KindObjectsPut, wire.KindObjectsGet) }

// interceptWithoutSweeps is like Intercept, but also stops anti-entropy. A sweep begins at a random time, and would
// sometimes deliver a write that f withholds.
func (a *account) interceptWithoutSweeps(f sim.Interceptor) {
	a.Intercept(func(ctx context.Context, r sim.Request) (wire.Message, error) {
		if r.Message.Kind() == wire.KindTreeCompare {
			return nil, errRefused()
		}
		return f(ctx, r)
	})
}

// refuseReads is like loseRepairs, and also fails all reads from other nodes.
func (a *account) refuseReads() { a.refuse(wire.KindObjectsPut, wire.KindObjectsGet, wire.KindRead) }

// errRefused is the answer of a node that is up, but does not serve a request.
func errRefused() error {
	return &problem.Error{Code: problem.QuorumUnmet, Detail: "drill: refused", Retryable: true}
}

// refuse is like lose, but the receiver answers, and so does not seem to be down.
func (a *account) refuse(kinds ...wire.Kind) {
	a.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
		if r.From != r.To && slices.Contains(kinds, r.Message.Kind()) {
			return nil, errRefused()
		}
		return r.Send()
	})
}

// blindPutAtLaggingNode sends a put without a context to a node that has missed the key's value, and then to one
// that has only the tombstone of an earlier value.
func blindPutAtLaggingNode(a *account) {
	a.uniteBlindPuts()
	for range 2 {
		a.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
			reachesLaggingNode := r.To == a.nodes[2] && r.From != r.To && r.Message.Kind() == wire.KindApply
			if reachesLaggingNode || copiesData(r) {
				return nil, errLost()
			}
			return r.Send()
		})
		a.create(`{"count":1}`)
		a.write(2, a.put(`{"count":2}`), "no-context")
		a.Intercept(nil)
		a.expect(`{"count":2}`)
		a.create("")
	}
}
