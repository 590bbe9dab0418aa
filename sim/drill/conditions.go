package drill

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"dynamo/internal/slicesx"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator"
	"dynamo/sim"
	"dynamo/sim/linear"
	"dynamo/sim/oracle"
)

// conditionDrills returns a script for each rule of the vote on conditional writes.
func conditionDrills() []Drill {
	return []Drill{
		scripted("accepted-write-is-completed", linear.OneWinner, acceptedWriteIsCompleted),
		scripted("minority-accepts", linear.OneWinner, minorityAccepts),
		scripted("rounds-start-together", linear.OneWinner, roundsStartTogether),
		scripted("rejection-cancels", linear.OneWinner, rejectionCancels),
		scripted("votes-are-lost", linear.OneWinner, votesAreLost),
		scripted("stored-without-accepting", linear.OneWinner, storedWithoutAccepting),
		scripted("released-record-outranks", linear.OneWinner, releasedRecordOutranks),
		scripted("fallbacks-are-reachable", linear.OneWinner, fallbacksAreReachable),
		scripted("voter-restarts", linear.OneWinner, voterRestarts),
		scripted("record-outlives-value", linear.OneWinner, recordOutlivesValue),
		scripted("accept-arrives-after-gc", linear.OneWinner, acceptArrivesAfterGC),
		scripted("new-owners-vote-alone", linear.OneWinner, newOwnersVoteAlone),
		scripted("new-ring-is-unknown", linear.OneWinner, newRingIsUnknown),
		scripted("records-move", linear.OneWinner, recordsMove),
		scripted("records-are-refilled", linear.OneWinner, recordsAreRefilled),
		scripted("promise-is-refilled", linear.OneWinner, promiseIsRefilled),
		scripted("voter-is-wiped-in-round", linear.OneWinner, voterIsWipedInRound),
		scripted("empty-disk-is-asked", linear.OneWinner, emptyDiskIsAsked),
		scripted("conditional-write-is-retried", linear.Once, conditionalWriteIsRetried),
		scripted("receipt-is-refilled", linear.Once, receiptIsRefilled),
		scripted("receipt-is-restored", linear.Once, receiptIsRestored),
		scripted("receipt-moves", linear.Once, receiptMoves),
		scripted("tombstone-stays-on-one", linear.OneWinner, tombstoneStaysOnOne),
		scripted("distant-rounds-end", linear.Available, distantRoundsEnd),
		scripted("old-key-is-replaced", linear.Available, oldKeyIsReplaced),
		scripted("local-round-is-undecided", linear.OneWinner, localRoundIsUndecided),
		scripted("replaced-write-is-acknowledged", linear.Available, replacedWriteIsAcknowledged),
		scripted("chosen-write-is-acknowledged", linear.Available, chosenWriteIsAcknowledged),
		scripted("chosen-write-is-sent-once", linear.Available, chosenWriteIsSentOnce),
		scripted("earlier-proposal-has-dot", linear.OneWinner, earlierProposalHasDot),
		scripted("earlier-attempt-has-receipt", linear.Once, earlierAttemptHasReceipt),
		scripted("plain-write-passes-round", "plain writes never wait for a vote", plainWritePassesRound),
	}
}

// acceptedWriteIsCompleted has a write accepted by a majority, but stored only by a. The other two must
// complete it instead of choosing another.
func acceptedWriteIsCompleted(x *script) {
	x.block(copiesData)
	x.try(x.create(), 'a', route{prepare: "ab", accept: "ab", apply: "a", once: true})
	x.try(x.create(), 'c', among("bc"))
}

// leaveLoser leaves a proposal on a that has lost against a write of b and c. Only their records say so.
func leaveLoser(x *script) {
	x.block(copiesData)
	defer x.block(nil)
	x.try(x.create(), 'a', route{prepare: "ab", accept: "a", apply: "a", once: true})
	x.must(linear.Acknowledged, x.create(), 'b', among("bc"))
}

// minorityAccepts checks that a proposal which has lost never becomes visible.
func minorityAccepts(x *script) {
	leaveLoser(x)
	x.complete('a', "ab")
}

// roundsStartTogether starts two rounds at the same instant, so that they may choose the same ballot.
// Only c takes part in both.
func roundsStartTogether(x *script) {
	x.Wait(15 * time.Second) // Both ballots come from the clock, not from an earlier promise.
	holds := []*hold{x.hold('a', wire.KindAccept, 'c'), x.hold('b', wire.KindAccept, 'c')}
	first, second := x.start(x.create(), 'a', among("ac")), x.start(x.create(), 'b', among("bc"))
	x.Wait(deliveryTime)
	for _, h := range holds {
		x.deliver(h)
	}
	first()
	second()
}

// rejectionCancels answers 412 while a, which does not reply, has an undecided write.
func rejectionCancels(x *script) {
	x.must(linear.Undecided, x.create(), 'a', route{prepare: "ab", accept: "a", once: true})
	x.must(linear.Rejected, x.key.Overwrite(), 'b', among("bc"))
	x.complete('a', "ab")
}

// votesAreLost has a write accepted without its node learning that. Another round would find the key
// changed by that very write, and without an idempotency key could not tell.
func votesAreLost(x *script) {
	r := among("abc")
	r.unanswered = "bc"
	x.try(x.create().WithoutIdempotencyKey(), 'a', r)
}

// storedWithoutAccepting lets c store a write after it has told a second round that the key is absent.
// If that completed the first round, b would drop the proposal before it answers the second.
func storedWithoutAccepting(x *script) {
	apply, prepare := x.hold('a', wire.KindApply, 'c'), x.hold('c', wire.KindPrepare, 'b')
	first := x.start(x.create(), 'a', route{prepare: "ab", accept: "ab", apply: "ac", release: "ab", once: true})
	x.await(apply)
	second := x.start(x.create(), 'c', among("bc"))
	x.await(prepare)
	x.deliver(apply)
	x.deliver(prepare)
	first()
	second()
}

// clockLead makes a node's ballots higher than those that other nodes choose later.
const clockLead = time.Minute

// releasedRecordOutranks gives a round two replies without the key's value: one from before it was
// stored, with the proposal, and one with a later empty record. The round must not go on.
func releasedRecordOutranks(x *script) {
	applies := []*hold{x.hold('a', wire.KindApply, 'a'), x.hold('a', wire.KindApply, 'c')}
	first := x.start(x.create(), 'a', route{prepare: "ac", accept: "ac", apply: "ac", release: "a"})
	x.await(applies[0])
	x.SetClock(x.id('b'), clockLead, 0)
	prepare := x.hold('b', wire.KindPrepare, 'b')
	second := x.start(x.create(), 'b', among("bc"))
	x.await(prepare)
	x.SetClock(x.id('b'), 0, 0)
	x.deliver(applies[0])
	x.deliver(applies[1])
	first()
	x.try(x.key.Outdated(), 'a', among("ab"))
	x.deliver(prepare)
	second()
}

// fallbacksAreReachable lets a reach both fallbacks, but no other primary.
func fallbacksAreReachable(x *script) {
	x.block(copiesData)
	x.must(linear.Acknowledged, x.create(), 'b', among("bc"))
	x.Cut([]string{x.id('a'), x.id('d'), x.id('e')}, []string{x.id('b'), x.id('c')})
	x.block(nil)  // A blocked request is answered, so b and c would seem to be up.
	for range 2 { // The first attempt may be needed to detect the partition.
		x.Wait(detectionDelay)
		x.try(x.create(), 'a', among("abcde"))
	}
}

// voterRestarts restarts b after it has promised two ballots. The Accept of the lower one comes first.
func voterRestarts(x *script) {
	low, high := x.hold('a', wire.KindAccept, 'b'), x.hold('c', wire.KindAccept, 'b')
	first := x.start(x.create(), 'a', among("ab"))
	x.await(low)
	second := x.start(x.create(), 'c', among("bc"))
	x.await(high)
	x.Stop(x.id('b'))
	x.awaitRecovery(x.id('b'))
	x.deliver(low)
	x.deliver(high)
	first()
	second()
}

// deleteAndAge deletes the key without a vote, and waits until its tombstone may have been collected.
func deleteAndAge(x *script) {
	x.must(linear.Acknowledged, x.key.Delete(x.read('a')).WithoutCondition(), 'a', route{apply: "abc"})
	x.Wait(2 * settleAfter)
}

// recordOutlivesValue keeps a proposal from being released until long after its value was deleted.
func recordOutlivesValue(x *script) {
	x.must(linear.Acknowledged, x.create(), 'a', route{prepare: "abc", accept: "abc", apply: "abc"})
	deleteAndAge(x)
	x.complete('a', "abc")
}

// acceptArrivesAfterGC repeats an Accept after its value was deleted and collected.
func acceptArrivesAfterGC(x *script) {
	x.must(linear.Acknowledged, x.create(), 'a', among("abc"))
	repeat := x.lastAccept('a')
	deleteAndAge(x)
	repeat('b')
	x.complete('b', "ab")
}

// leave starts to remove some primaries, whose replicas go to the fallbacks in order.
func (x *script) leave(nodes string) {
	for _, node := range nodes {
		x.MustDo(x.Node(firstFallback).Membership().Leave(x.Ctx, x.id(node), false))
	}
}

// awaitMove waits until the nodes all know that partitions are moving, or all that they are not.
func (x *script) awaitMove(moving bool, nodes string) {
	x.Until(sim.ConvergeTimeout, fmt.Sprint("moving is ", moving), func() bool {
		return slicesx.All([]rune(nodes), func(node rune) bool { return x.Node(x.id(node)).Cluster().Info().Moving == moving })
	})
}

// finishMove waits until the nodes have left.
func (x *script) finishMove(left string) {
	x.block(nil)
	for _, node := range left {
		x.exclude(x.id(node))
	}
	x.Until(sim.ConvergeTimeout, "the move ends", func() bool {
		return slicesx.All(x.IDs, func(via string) bool {
			return slicesx.All([]rune(left), func(node rune) bool { return x.isDrained(via, x.id(node)) })
		})
	})
}

// copiesData reports whether a request is part of anti-entropy, a refill or a transfer.
func copiesData(r sim.Request) bool {
	m, ok := r.Message.(*wire.MoveState)
	return (ok && m.Barrier) || r.Message.Kind() == wire.KindTreeCompare
}

// newOwnersVoteAlone sends a write to a majority of the new ring that has not received the key yet.
func newOwnersVoteAlone(x *script) {
	x.must(linear.Acknowledged, x.create(), 'a', among("abc"))
	x.block(copiesData)
	x.leave("bc")
	x.awaitMove(true, "abcde")
	x.try(x.create(), 'd', among("de"))
	x.finishMove("bc")
}

// newRingIsUnknown leaves a proposal on the new owner d while only d knows the new ring. A round of the
// old ring then removes all records that it knows of.
func newRingIsUnknown(x *script) {
	x.leave("bc")
	x.block(func(r sim.Request) bool { return copiesData(r) || r.Message.Kind() == wire.KindMetaSync })
	x.awaitMove(true, "d")
	x.try(x.create(), 'd', route{prepare: "abcde", accept: "d", once: true})
	x.must(linear.Acknowledged, x.create(), 'a', among("abc"))
	x.block(copiesData)
	x.awaitMove(true, "abcde")
	x.complete('d', "abd")
	x.finishMove("bc")
}

// recordsMove replaces the two primaries that know that a proposal has lost.
func recordsMove(x *script) {
	leaveLoser(x)
	x.leave("bc")
	x.finishMove("bc")
	x.complete('a', "ade")
}

// refill wipes a node and waits until it has recovered.
func (x *script) refill(node rune) {
	x.wipe(x.id(node))
	x.awaitRecovery(x.id(node))
}

// recordsAreRefilled wipes one of the two primaries that know that a proposal has lost.
func recordsAreRefilled(x *script) {
	leaveLoser(x)
	x.refill('b')
	x.complete('a', "ab")
}

// promiseIsRefilled wipes b after it has promised a high ballot. The Accept of that ballot reaches a
// after another write has won.
func promiseIsRefilled(x *script) {
	x.SetClock(x.id('a'), clockLead, 0)
	x.must(linear.Undecided, x.create(), 'a', route{prepare: "ab", once: true})
	x.SetClock(x.id('a'), 0, 0)
	late := x.lastAccept('a')
	x.refill('b')
	x.must(linear.Acknowledged, x.create(), 'c', among("bc"))
	late('a')
	x.complete('a', "ab")
}

// voterIsWipedInRound wipes b after it has accepted a proposal. The round is still waiting for its
// second vote, and counts that of b.
func voterIsWipedInRound(x *script) {
	accept := x.hold('a', wire.KindAccept, 'a')
	first := x.start(x.create(), 'a', route{prepare: "ab", accept: "ab", apply: "ab", once: true})
	x.await(accept)
	x.refill('b')
	x.try(x.create(), 'c', among("bc"))
	x.deliver(accept)
	first()
}

// emptyDiskIsAsked wipes b while a, which has the only other copy, is cut off. Even after b has given
// up waiting for a, it must not form a majority with c.
func emptyDiskIsAsked(x *script) {
	x.must(linear.Acknowledged, x.create(), 'a', among("ab"))
	x.Cut([]string{x.id('a')}, without(x.IDs, x.id('a')))
	x.wipe(x.id('b'))
	for _, pause := range []time.Duration{detectionDelay, recoveryTimeout} {
		x.Wait(pause)
		x.try(x.create(), 'c', among("bc"))
	}
}

// conditionalWriteIsRetried repeats a write through other nodes: while it is undecided, and after its
// value was deleted.
func conditionalWriteIsRetried(x *script) {
	w := x.create()
	x.must(linear.Undecided, w, 'a', route{prepare: "ab", accept: "ab", once: true})
	x.try(w, 'c', among("bc"))
	if v := x.read('b'); v.Exists() {
		x.must(linear.Acknowledged, x.key.Delete(v), 'b', among("bc"))
	}
	x.try(w, 'a', among("ac"))
}

// retryAfter repeats a write after nodes with its receipt have lost their disks or left.
func retryAfter(x *script, lose func(), via rune, nodes string) {
	w := x.create()
	x.must(linear.Acknowledged, w, 'a', among("ab"))
	lose()
	x.must(linear.Acknowledged, w, via, among(nodes))
}

func receiptIsRefilled(x *script) { retryAfter(x, func() { x.refill('b') }, 'c', "bc") }

func receiptIsRestored(x *script) {
	snapshot := x.Snapshot(x.id('b'))
	retryAfter(x, func() {
		x.restore('b', snapshot)
	}, 'c', "bc")
}

func receiptMoves(x *script) {
	retryAfter(x, func() {
		x.leave("ab")
		x.finishMove("ab")
	}, 'c', "cd")
}

// tombstoneStaysOnOne takes a lock just after a and b have collected its tombstone, and c has not. The
// ETag of the lock must stay valid when the tombstone meets it.
func tombstoneStaysOnOne(x *script) {
	v := x.must(linear.Acknowledged, x.create(), 'a', among("abc"))
	x.must(linear.Acknowledged, x.key.Delete(v), 'a', among("abc"))
	keys := func(node rune) uint64 { return x.Node(x.id(node)).Keys() }
	a, b := keys('a'), keys('b')
	x.block(func(r sim.Request) bool { return r.To == x.id('c') && r.Message.Kind() == wire.KindSettleApply })
	x.Until(sim.ConvergeTimeout, "the tombstone is collected", func() bool { return keys('a') < a && keys('b') < b })
	v = x.must(linear.Acknowledged, x.create(), 'a', among("ab"))
	x.try(x.key.Delete(v), 'a', among("ac"))
}

// distantRoundsEnd leaves records on primaries that are far apart. Each round that removes them has a
// record of its own for a while, which must not cause further rounds.
func distantRoundsEnd(x *script) {
	x.must(linear.Acknowledged, x.create(), 'a', among("ab"))
	// Whether a node sees such a record depends on how the rounds line up with its job, so the seed selects the distance.
	latency := 2*farLatency + time.Duration((x.opts.Seed+7)%8)*farLatency/4
	for _, other := range "bc" {
		x.slow(x.id('a'), x.id(other), latency, latency, 0)
	}
	var accepts atomic.Int64
	x.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
		if r.Message.Kind() == wire.KindAccept {
			accepts.Add(1)
		}
		return r.Send()
	})
	x.Wait(15 * time.Second)
	before := accepts.Load()
	x.Wait(15 * time.Second)
	if before == 0 || accepts.Load() > before {
		x.Errorf("an idle key got %d Accepts in 15 s, and then %d more", before, accepts.Load()-before)
	}
}

// oldKeyIsReplaced writes without a context to a key whose version log has expired. Asking every node
// for that history would take longer than the timeout if they are far apart.
func oldKeyIsReplaced(x *script) {
	var v linear.Version
	for range 3 {
		v = x.must(linear.Acknowledged, x.key.Put(v), 'a', among("abc"))
	}
	x.Wait(3 * settleAfter)
	var asked atomic.Bool
	x.block(func(r sim.Request) bool {
		asked.CompareAndSwap(false, r.Message.Kind() == wire.KindHistory)
		return false
	})
	x.must(linear.Acknowledged, x.key.Put(v), 'a', among("abc"))
	if asked.Load() {
		x.Errorf("a conditional write has searched the version logs of other nodes")
	}
}

// localRoundIsUndecided leaves the proposal of a local round undecided. If b then tried other nodes, their errors
// would claim that nothing is stored.
func localRoundIsUndecided(x *script) {
	x.try(x.create(), 'b', route{prepare: "bc", accept: "b", once: true})
	x.complete('a', "ab")
}

// replacedWriteIsAcknowledged lets a complete a proposal of another node and replace its version, before that node
// learns that it has lost the round. The write of b has a local round, and that of c has a new actor.
func replacedWriteIsAcknowledged(x *script) {
	replace := func(w *linear.Write, via, other rune) {
		accept := x.hold(via, wire.KindAccept, other)
		wait := x.start(w, via, route{prepare: "bc", accept: "bc", apply: "abc", release: "abc"})
		x.await(accept)
		all := among("abc")
		all.prepare = "a" + string(via)
		x.must(linear.Acknowledged, x.key.Overwrite(), 'a', all)
		x.deliver(accept)
		if got := wait().outcome; got != linear.Acknowledged {
			x.Errorf("%v has taken effect, but is %v", w, got)
		}
	}
	x.must(linear.Acknowledged, x.create(), 'b', among("abc"))
	replace(x.key.Overwrite(), 'b', 'c')
	replace(x.key.Overwrite().WithoutIdempotencyKey(), 'c', 'b')
}

// chosenWriteIsAcknowledged makes a lose a round and complete its own proposal, as it does beside a local round.
// Another write replaces the version before a has read the key again.
func chosenWriteIsAcknowledged(x *script) {
	x.must(linear.Acknowledged, x.create(), 'a', among("abc"))
	w := x.key.Overwrite().WithoutIdempotencyKey()
	r := among("ab")
	r.unanswered = "b"
	apply := x.hold('a', wire.KindApply, 'b')
	wait := x.start(w, 'a', r)
	x.await(apply)
	prepare := x.hold('a', wire.KindPrepare, 'b')
	x.deliver(apply)
	x.await(prepare)
	x.must(linear.Acknowledged, x.key.Overwrite(), 'b', among("abc"))
	x.deliver(prepare)
	if got := wait().outcome; got != linear.Acknowledged {
		x.Errorf("%v has taken effect, but is %v", w, got)
	}
}

// chosenWriteIsSentOnce makes a lose a round and complete its own proposal, as it does when voters raise their promises
// during a move. Between distant zones, the request has no time for a second replication.
func chosenWriteIsSentOnce(x *script) {
	var applies atomic.Int64
	x.block(func(r sim.Request) bool {
		if r.Message.Kind() == wire.KindApply && r.To == x.id('b') {
			applies.Add(1)
		}
		return false
	})
	r := among("ab")
	r.unanswered = "b"
	x.must(linear.Acknowledged, x.create(), 'a', r)
	if got := applies.Load(); got != 1 {
		x.Errorf("b got the write %d times, want once", got)
	}
}

// earlierProposalHasDot lets a make two proposals with the same dot. b completes the first during the round of the
// second, which a must not take for stored.
func earlierProposalHasDot(x *script) {
	v := x.must(linear.Acknowledged, x.create(), 'a', among("abc"))
	x.must(linear.Undecided, x.key.Put(v), 'a', route{prepare: "ab", accept: "c", once: true})
	accept := x.hold('a', wire.KindAccept, 'b')
	second := x.start(x.key.Put(v), 'a', among("ab"))
	x.await(accept)
	x.complete('b', "bc")
	x.read('b')
	x.deliver(accept)
	second()
}

// earlierAttemptHasReceipt is like earlierProposalHasDot, but both proposals are attempts of one request, so they
// have the same receipt. Only the second would replace a plain write, which was stored between them.
func earlierAttemptHasReceipt(x *script) {
	key := sim.Call{Via: x.id('b'), Keyspace: x.key.Keyspace, Key: x.keyWithoutHistory()}
	valueOf := func(n int) string { return fmt.Sprintf(`{"n":%d}`, n) }
	put := func(n int) coordinator.WriteRequest {
		value := causal.Value{Bytes: []byte(valueOf(n)), ContentType: "application/json"}
		return coordinator.WriteRequest{Keyspace: key.Keyspace, Key: []byte(key.Key), Value: value}
	}
	create, overwrite := put(1), put(2)
	create.IfNoneMatch = true
	overwrite.IfMatch = "*"
	overwrite.IdempotencyKey = "overwrite"

	x.setRoute('a', among("abc"))
	x.Write(x.id('a'), create)
	x.Wait(deliveryTime)
	x.setRoute('a', route{prepare: "ab", accept: "c", once: true})
	if _, err := x.TryWrite(x.id('a'), overwrite); err == nil {
		x.Fatalf("the first attempt has succeeded without a majority")
	}
	x.Wait(deliveryTime)
	x.setRoute('b', route{prepare: "bc", accept: "bc", apply: "abc", release: "bc"})
	plain := put(3)
	if key.Keyspace == linear.Exact {
		plain.Token = x.Get(key).Token // merge rules refuse a put without a context over a value
	}
	x.Write(x.id('b'), plain)

	accept := x.hold('a', wire.KindAccept, 'b')
	x.setRoute('a', among("ab"))
	var resp coordinator.Response
	var err error
	x.requests.Go(func() { resp, err = x.TryWrite(x.id('a'), overwrite) })
	x.await(accept)
	_, _ = x.TryWrite(x.id('b'), create) // It is refused, but completes the first attempt.
	completed := sim.Values(x.Get(key))
	x.deliver(accept)
	x.requests.Wait()
	if err != nil {
		resp, err = x.TryWrite(x.id('a'), overwrite)
		x.Must(err)
	}
	x.ExpectNow(key, completed...)

	if key.Keyspace == linear.Siblings {
		next := put(4)
		next.Token = resp.Token
		x.Write(x.id('b'), next)
		x.ExpectNow(key, valueOf(3), valueOf(4))
	}
}

// keyWithoutHistory returns another key with the primaries of x.key. Its requests are not part of the history,
// so they may include plain writes, which the model does not know.
func (x *script) keyWithoutHistory() string {
	for i := 0; ; i++ {
		name, nodes := x.pickKey(x.key.Keyspace, i)
		if name != x.key.Name && slices.Equal(nodes[:3], x.nodes[:3]) {
			return name
		}
	}
}

// plainWritePassesRound sends plain writes to a node while each phase of its round for the same key is stalled.
func plainWritePassesRound(x *script) { plainWritePassesSteps(x, wire.KindPrepare, wire.KindAccept) }

func plainWritePassesSteps(x *script, steps ...wire.Kind) {
	at := "/v1/kv/" + x.key.Keyspace + "/" + x.keyWithoutHistory()
	x.setRoute('a', among("abc"))
	put := oracle.Request{Method: http.MethodPut, Path: at + "?timeout=5s", Body: []byte(`{"n":1}`)}
	conditional := put
	conditional.IfMatch = "*"
	put.Send(x.Ctx, x.Cluster, x.id('a'))
	for _, kind := range steps {
		holds := []*hold{x.hold('a', kind, 'b'), x.hold('a', kind, 'c')}
		x.requests.Go(func() { conditional.Send(x.Ctx, x.Cluster, x.id('a')) })
		x.await(holds[0])
		plain := []oracle.Request{put, put, {Method: http.MethodDelete, Path: put.Path}, put}
		plain[1].IdempotencyKey = fmt.Sprint("put-during-", kind)
		if x.key.Keyspace == linear.Exact {
			plain = append(plain, oracle.Request{Method: http.MethodPost, Path: put.Path, Body: []byte(`{"add":{"n":1}}`)})
		}
		for _, q := range plain {
			if q.Method == http.MethodPut && x.key.Keyspace == linear.Exact {
				// Merge rules refuse a put without a context over a value.
				if read := (oracle.Request{Method: http.MethodGet, Path: at}).Send(x.Ctx, x.Cluster, x.id('a')); read.Status == http.StatusOK {
					q.Context = read.Context
				}
			}
			began := x.opts.Now()
			r := q.Send(x.Ctx, x.Cluster, x.id('a'))
			if took := x.opts.Now().Sub(began); r.Status != http.StatusNoContent || took > deliveryTime {
				x.Errorf("%s while a round waits for the replies to %v: %v after %v", q.Method, kind, r, took)
			}
		}
		x.deliver(holds[0])
		x.deliver(holds[1])
		x.requests.Wait()
	}
}
