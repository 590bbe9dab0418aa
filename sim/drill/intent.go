package drill

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
	"dynamo/sim"
	"dynamo/sim/oracle"
)

// intentDrills lists the drills on writes that keep a deadline or metadata, and on marks.
func intentDrills() []Drill {
	withTTL := func(play func(*account)) func(*stage) {
		return func(s *stage) { play(s.newAccount(`{"ancestors":true,"ttl":"1h"}`)) }
	}
	return []Drill{
		accountDrill("keepers-have-no-say", 3, keepersHaveNoSay),
		accountDrill("keeper-reads-merge", 3, keeperReadsMerge),
		accountDrill("overruled-deadline-is-not-named", 3, overruledDeadlineIsNotNamed),
		accountDrill("kept-deadline-is-not-named", 3, func(a *account) { keptDeadlineIsNotNamed(a, 0, 2*time.Hour) }),
		accountDrill("kept-deadline-is-not-forwarded", 3, func(a *account) { keptDeadlineIsNotNamed(a, 1, 0) }),
		accountDrill("overwritten-deadline-stays-out", 3, overwrittenDeadlineStaysOut),
		accountDrill("deadline-is-overwritten-in-minority", 3, deadlineIsOverwrittenInMinority),
		accountDrill("keeper-after-deadline", 3, keeperAfterDeadline),
		{"renewal-yields-to-own-ttl", oracle.ExactlyOnce, 3, withTTL(renewalYieldsToOwnTTL), withInterceptionAndLongContexts},
		{"renewal-yields-across-partition", oracle.ExactlyOnce, 3, withTTL(renewalYieldsAcrossPartition), withInterceptionAndLongContexts},
		accountDrill("context-is-reused", 3, contextIsReused),
		accountDrill("context-is-reused-on-two-sides", 3, contextIsReusedOnTwoSides),
		accountDrill("mark-outlasts-operations", 3, markOutlastsOperations),
		accountDrill("refused-merge-is-marked", 3, func(a *account) { refusedMergeIsMarked(a, correctByPut) }),
		accountDrill("refused-merge-is-corrected", 3, func(a *account) { refusedMergeIsMarked(a, correctByOperation) }),
		accountDrill("unkeyed-retry-outlasts-past", 3, unkeyedRetryOutlastsPast),
		accountDrill("first-attempt-outlasts-404", 3, firstAttemptOutlasts404),
		accountDrill("late-retry-outlasts-past", 3, lateRetryOutlastsPast),
	}
}

// closing returns a put that sets a deadline and metadata.
func (a *account) closing(token string, ttl time.Duration) coordinator.WriteRequest {
	req := a.change(token, 9)
	req.TTL = &ttl
	req.Value.Metadata = []causal.Field{{Name: "state", Value: "closed"}}
	return req
}

func (a *account) keeper(token string, count int) coordinator.WriteRequest {
	req := a.change(token, count)
	req.Keep = coordinator.Keep{TTL: true, Metadata: true}
	return req
}

// expectClosed checks that the key has the attributes of the put from closing that got resp.
func (a *account) expectClosed(resp coordinator.Response) {
	if resp.ExpiresMs == 0 {
		a.Errorf("the response to a put with a TTL has no deadline")
	}
	a.options = coordinator.Options{}
	a.expectAttributes(causal.Value{ExpiresMs: resp.ExpiresMs, Metadata: a.closing("", 0).Value.Metadata})
}

func keepersHaveNoSay(a *account) {
	a.create(countOf(1))
	before := a.context(0)
	a.add(0, 1)
	a.write(0, a.keeper(a.context(0), 3), "")
	a.expectClosed(a.write(0, a.closing(before, time.Hour), ""))

	// On both sides of a partition, the newest write only keeps the attributes.
	a.write(0, a.change(a.context(0), 1), "")
	a.Wait(deliveryTime)
	a.isolateFirst()
	closed := a.write(1, a.closing(a.context(1), time.Hour), "")
	a.add(1, 1)
	a.add(0, 1)
	a.write(0, a.keeper(a.context(0), 5), "")
	a.expectClosed(closed)
}

// keeperReadsMerge replaces two siblings, of which the older has set the metadata, by a put that keeps it.
func keeperReadsMerge(a *account) {
	a.create(countOf(1))
	a.isolateFirst()
	closing := a.closing(a.context(1), 0)
	a.write(1, closing, "")
	a.Wait(time.Second)
	a.write(0, a.keeper(a.context(0), 2), "")
	a.options = coordinator.Options{}
	a.Converge()
	a.write(0, a.keeper(a.context(0), 20), "")
	a.expectAttributes(closing.Value)
}

// overruledDeadlineIsNotNamed sets a TTL beside a later plain put, which keeps the key alive.
func overruledDeadlineIsNotNamed(a *account) {
	a.create(countOf(1))
	closing, plain := a.closing(a.context(0), time.Hour), a.change(a.context(0), 2)
	a.write(0, closing, "")
	a.Wait(deliveryTime)
	for _, attempt := range []string{"put", "retry"} {
		if resp := a.write(0, plain, ""); resp.ExpiresMs != 0 {
			a.Errorf("the response to the %s names a deadline, but the key has none", attempt)
		}
	}
	a.Wait(2 * time.Hour)
	a.expect(countOf(10))
}

// keptDeadlineIsNotNamed sets a TTL on a key that has the TTL old. While the queue merges that put, another one that
// keeps the deadline is stored directly. So the checkpoint has a sibling with the old deadline when the response is made.
func keptDeadlineIsNotNamed(a *account, via int, old time.Duration) {
	first := a.put(countOf(1))
	first.TTL = &old
	a.write(0, first, "")
	a.Wait(deliveryTime)

	// The queue's node misses the base of the put, so it must fetch that after it has taken its snapshot.
	a.interceptWithoutSweeps(func(_ context.Context, r sim.Request) (wire.Message, error) {
		if _, isRead := r.Message.(*wire.Read); r.To == a.nodes[0] && !isRead {
			return nil, errRefused()
		}
		return r.Send()
	})
	token := a.write(1, a.keeper(a.context(1), 2), "").Token
	closing := a.closing(a.context(1), time.Hour)
	for i := range writesBeyondPast {
		token = a.write(1, a.keeper(token, 3+i), "").Token
	}
	last := a.keeper(token, 100)
	last.W = coordinator.QuorumAll

	var hasFetched atomic.Bool
	lastStored := make(chan struct{})
	a.interceptWithoutSweeps(func(_ context.Context, r sim.Request) (wire.Message, error) {
		if _, isFetch := r.Message.(*wire.History); isFetch && r.From == a.nodes[0] {
			if hasFetched.CompareAndSwap(false, true) {
				a.write(1, last, "")
				close(lastStored)
			}
			<-lastStored
		}
		return r.Send()
	})
	resp := a.write(via, closing, "")
	if !hasFetched.Load() {
		a.Errorf("the queue has merged the put without the version logs of other nodes")
	}
	if retry := a.write(via, closing, ""); retry.ExpiresMs != resp.ExpiresMs {
		a.Errorf("the retry names the deadline %d, and the first attempt %d", retry.ExpiresMs, resp.ExpiresMs)
	}
	a.expectClosed(resp)
}

// overwrittenDeadlineStaysOut lets a plain put win over a TTL, and stores that merge. A client that has read only the
// plain put then sets another TTL. Every order of these writes ends with a deadline.
func overwrittenDeadlineStaysOut(a *account) {
	a.create(countOf(1))
	first := a.context(0)
	a.write(0, a.change(a.context(0), 2), "")
	second := a.context(0)
	a.write(0, a.closing(first, time.Hour), "")
	a.add(0, 1)
	a.write(0, a.closing(second, 30*time.Minute), "")
	a.Wait(2 * time.Hour)
	a.expect()
}

// deadlineIsOverwrittenInMinority is like overwrittenDeadlineStaysOut, but a read merges the writes, and none of them
// has flags.
func deadlineIsOverwrittenInMinority(a *account) {
	a.create(countOf(1))
	first := a.context(0)
	a.write(0, a.change(a.context(0), 2), "")
	second := a.context(0)
	a.Wait(deliveryTime)
	a.isolateFirst()
	a.write(1, a.closing(first, time.Hour), "")
	a.write(0, a.closing(second, 30*time.Minute), "")
	a.loseRepairs()
	a.Heal()
	a.Wait(detectionDelay)
	a.options.R = coordinator.QuorumAll
	if a.Get(a.via(0)).ExpiresMs == 0 {
		a.Errorf("the first read after the partition has no deadline")
	}
	a.Intercept(nil)
}

// keeperAfterDeadline goes on writing the key on one side of a partition, after it has expired on the other.
func keeperAfterDeadline(a *account) {
	a.create(countOf(1))
	a.isolateFirst()
	a.write(1, a.closing(a.context(1), time.Second), "")
	a.Wait(2 * time.Second)
	a.add(0, 1)
	a.expectMark(byFormat(a.stage, "expired", ""))
	a.expect(countOf(byFormat(a.stage, 10, 1)))
}

func renewalYieldsToOwnTTL(a *account) {
	a.create(countOf(1))
	before := a.context(0)
	a.write(0, a.keeper(a.context(0), 2), "")
	closed := a.write(0, a.closing(before, 30*time.Minute), "")
	if limit := a.opts.Now().Add(31 * time.Minute); closed.ExpiresMs > uint64(limit.UnixMilli()) {
		a.Errorf("a renewal of the keyspace's ttl has overruled a put with its own")
	}
	a.expectClosed(closed)
}

// renewalYieldsAcrossPartition is like renewalYieldsToOwnTTL, but the renewal comes later, and on the other side.
func renewalYieldsAcrossPartition(a *account) {
	a.create(countOf(1))
	a.isolateFirst()
	closed := a.write(1, a.closing(a.context(1), 30*time.Minute), "")
	a.Wait(time.Second)
	a.write(0, a.keeper(a.context(0), 2), "")
	a.expectClosed(closed)
}

func contextIsReused(a *account) {
	a.create(countOf(10))
	form := a.context(0)
	a.write(0, a.change(form, 12), "")
	second := a.change(form, 13)
	a.write(0, second, "reused-context")
	a.write(0, second, "reused-context")
	a.expect(countOf(15))
	a.expectMark("")
	a.expectReuseReported(true)
	a.Wait(16 * time.Minute)
	a.expectReuseReported(false)
}

func (a *account) expectReuseReported(want bool) {
	reports := a.Node(a.nodes[1]).Cluster().Health(a.Ctx).Nodes
	got := slices.ContainsFunc(reports, func(n schema.NodeHealth) bool {
		return n.HealthReport != nil && slices.Contains(n.ReusedContexts, oracle.Keyspace)
	})
	if got != want {
		a.Errorf("a health report names a reused context: %v, want %v", got, want)
	}
}

func contextIsReusedOnTwoSides(a *account) {
	a.create(countOf(10))
	form := a.context(0)
	a.isolateFirst()
	a.write(0, a.change(form, 12), "")
	a.write(1, a.change(form, 13), "")
	a.expectMark("reused-context")
}

func markOutlastsOperations(a *account) {
	a.uniteBlindPuts()
	a.create(countOf(60))
	unmarked := a.context(0)
	for range writesBeyondPast {
		a.add(0, 1)
	}
	a.write(0, a.put(countOf(200)), "no-context")
	a.expectMark("no-context")
	marked := a.context(0)
	a.add(0, 1)
	a.write(0, a.change(unmarked, 61), "no-context")
	a.expectMark("no-context")
	a.write(0, a.change(marked, 100), "")
	a.expectMark("")
	a.expect(countOf(102))
}

// refusedMergeIsMarked makes the keyspace strict when two siblings have a field that does not fit its rule. correct
// removes that field.
func refusedMergeIsMarked(a *account, correct func(*account)) {
	a.create(`{"count":1,"items":5}`)
	for _, token := range []string{a.context(0), a.context(0)} {
		put := a.put(`{"count":2,"items":5}`)
		put.Token = token
		a.write(0, put, "")
	}
	a.expectMark("")
	_, _, err := a.Node(a.nodes[0]).Keyspaces().PutKeyspace(a.Ctx, oracle.Keyspace, schema.KeyspaceChange{Strict: new(true)})
	a.Must(err)
	a.Wait(detectionDelay)
	a.expectMark("invalid-value")
	correct(a)
	a.expectMark("")
}

func correctByPut(a *account) { a.write(0, a.change(a.context(0), 3), "") }

func correctByOperation(a *account) {
	a.write(0, a.operation(`{"add":{"count":1}}`), "invalid-value")
	removal := a.operation(countOf(4))
	removal.Base = new(a.put(`{"count":4,"items":5}`).Value)
	a.write(0, removal, "")
}

// unkeyedRetryOutlastsPast repeats a put without an idempotency key when the key has expired, and its object no longer
// has the first attempt.
func unkeyedRetryOutlastsPast(a *account) {
	for _, hasTTL := range []bool{true, false} {
		a.key = fmt.Sprint("key-", hasTTL)
		a.create(countOf(1))
		put := unkeyed(a.change(a.context(0), 2))
		if hasTTL {
			put.TTL = new(time.Minute)
		}
		a.write(0, put, "")
		for range writesBeyondPast {
			a.add(0, 1)
		}
		a.write(0, a.closing(a.context(0), time.Second), "")
		a.Wait(2 * time.Minute)
		if hasTTL {
			a.write(0, put, "")
			a.expect()
		} else {
			a.write(0, put, "expired")
		}
	}
}

// expireAfterManyWrites makes more writes than the object keeps, and lets the key expire.
func (a *account) expireAfterManyWrites(via int) {
	for range writesBeyondPast {
		a.add(via, 1)
	}
	a.putWithTTL(via, a.context(via), time.Second)
	a.Wait(2 * time.Second)
}

// firstAttemptOutlasts404 ends the partition between a client's 404 and its put. The object no longer has the retry.
func firstAttemptOutlasts404(a *account) {
	a.leaveFirstAttempt()
	a.expireAfterManyWrites(1)
	put := a.change(a.context(1), 7)
	a.Converge()
	resp, err := a.TryWrite(a.nodes[1], put)
	a.Must(err)
	if resp.Inexact != "expired" {
		a.expect(countOf(7))
	}
}

// lateRetryOutlastsPast is like lateRetryMeetsNewValue, but the object no longer has the first attempt.
func lateRetryOutlastsPast(a *account) {
	a.create(countOf(1))
	put := a.change(a.context(0), 2)
	put.W = 1
	a.cutOff(0)
	a.write(1, put, "")
	a.expireAfterManyWrites(1)
	a.write(1, a.change(a.context(1), 7), "")
	a.Wait(time.Second)
	a.write(0, put, "")
	a.expectMark(byFormat(a.stage, "expired", ""))
	if a.hasFormat9() {
		a.expect(countOf(7))
	}
}
