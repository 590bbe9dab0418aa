package drill

import (
	"slices"
	"time"

	"dynamo/node/model/causal"
	"dynamo/node/replication/coordinator"
	"dynamo/sim"
	"dynamo/sim/oracle"
)

// attributeDrills lists the drills on the deadline and metadata of a key whose only writer leaves siblings.
func attributeDrills() []Drill {
	configure := func(o *sim.Options) {
		o.Config.Limits.ContextLifetime, o.Config.Limits.SettleAfter = time.Hour, 2*time.Hour
	}
	drill := func(name string, play func(*account)) Drill {
		return Drill{name, oracle.ExactlyOnce, 3, func(s *stage) { play(s.newAccount(withAncestors)) }, configure}
	}
	return []Drill{
		drill("deferred-put-sets-deadline", deferredPutSetsDeadline),
		drill("deferred-update-keeps-deadline", deferredUpdateKeepsDeadline),
		drill("deferred-put-keeps-value-alive", deferredPutKeepsValueAlive),
		drill("update-keeps-shared-deadline", updateKeepsSharedDeadline),
		drill("update-after-expiry-starts-anew", updateAfterExpiryStartsAnew),
		drill("first-attempt-sets-no-deadline", firstAttemptSetsNoDeadline),
		drill("merged-attempts-set-no-deadline", mergedAttemptsSetNoDeadline),
		drill("first-attempt-expires-for-read", firstAttemptExpiresForRead),
		drill("first-attempt-expires-for-operation", firstAttemptExpiresForOperation),
		drill("put-beside-tombstone-sets-deadline", putBesideTombstoneSetsDeadline),
		drill("put-after-expiry-at-stale-node", putAfterExpiryAtStaleNode),
		drill("first-attempt-meets-new-value", firstAttemptMeetsNewValue),
		drill("first-attempt-precedes-new-value", firstAttemptPrecedesNewValue),
		drill("first-attempt-outlasts-past", firstAttemptOutlastsPast),
		drill("late-retry-meets-new-value", lateRetryMeetsNewValue),
	}
}

// putWithTTL replaces the value of a context, and returns the attributes that the key must then have.
func (a *account) putWithTTL(via int, token string, ttl time.Duration) causal.Value {
	put := a.put(`{"count":9}`)
	put.Token = token
	put.Value.ExpiresMs = uint64(a.opts.Now().Add(ttl).UnixMilli())
	put.Value.Metadata = []causal.Field{{Name: "device", Value: "phone"}}
	if resp := a.write(via, put, ""); resp.ExpiresMs != put.Value.ExpiresMs {
		a.Errorf("the response has the deadline %d, want %d", resp.ExpiresMs, put.Value.ExpiresMs)
	}
	return put.Value
}

// expectAttributes heals the network, and checks a read of the siblings and then their stored merge.
func (a *account) expectAttributes(want causal.Value) {
	a.Converge()
	for _, resp := range []coordinator.Response{a.Get(a.via(1)), a.write(1, a.operation(`{"add":{"count":1}}`), "")} {
		if resp.Value == nil || resp.ExpiresMs != want.ExpiresMs || !slices.Equal(resp.Value.Metadata, want.Metadata) {
			a.Errorf("got %+v, want deadline %d and metadata %v", resp.Value, want.ExpiresMs, want.Metadata)
		}
	}
}

// deferredPutSetsDeadline gives a permanent value a TTL by a deferred put, which leaves that value as a sibling.
func deferredPutSetsDeadline(a *account) {
	a.create(`{"count":1}`)
	a.cutOff(0)
	token := a.write(1, a.operation(`{"add":{"count":1}}`), "").Token
	a.options.W = 1
	want := a.putWithTTL(0, token, time.Hour)
	a.options.W = 0
	a.expectAttributes(want)
}

// deferBesideTTL gives a permanent value a TTL during a partition. It then sends a put without a TTL, whose client
// has read on the other side. It returns the attributes that the first write has set.
func (a *account) deferBesideTTL(ttl time.Duration, keep coordinator.Keep) causal.Value {
	a.create(`{"count":1}`)
	a.cutOff(0)
	operation := a.operation(`{"add":{"count":1}}`)
	operation.W = 1
	put := a.put(`{"count":3}`)
	put.Token = a.write(0, operation, "partial").Token
	put.Keep = keep
	attributes := a.putWithTTL(1, a.Get(a.via(1)).Token, ttl)
	if a.write(1, put, "").Deferred.Empty() {
		a.Fatalf("the put is not deferred")
	}
	return attributes
}

// deferredUpdateKeepsDeadline runs an operation beside a deferred update that has read no deadline. Neither sets one.
func deferredUpdateKeepsDeadline(a *account) {
	want := a.deferBesideTTL(time.Hour, coordinator.Keep{TTL: true, Metadata: true})
	if resp := a.Get(a.via(1)); resp.ExpiresMs != want.ExpiresMs {
		a.Errorf("a read during the partition has the deadline %d, want %d", resp.ExpiresMs, want.ExpiresMs)
	}
	a.write(1, a.operation(`{"add":{"count":1}}`), "")
	a.expectAttributes(want)
}

// deferredPutKeepsValueAlive runs operations before and after a deadline that a deferred put has removed.
func deferredPutKeepsValueAlive(a *account) {
	const ttl = 5 * time.Second
	a.deferBesideTTL(ttl, coordinator.Keep{})
	a.write(1, a.operation(`{"add":{"count":1}}`), "")
	a.Wait(ttl)
	a.ExpectNow(a.via(1), `{"count":10}`)
	a.write(1, a.operation(`{"add":{"count":1}}`), "")
	a.expect(`{"count":13}`)
}

// updateKeepingTTL reads the key, and writes a value that keeps the deadline.
func (a *account) updateKeepingTTL(via int, body string) {
	put := a.put(body)
	put.Token = a.Get(a.via(via)).Token
	put.Keep.TTL = true
	a.write(via, put, "")
}

// updateKeepsSharedDeadline changes a value that only a deferred write keeps alive.
func updateKeepsSharedDeadline(a *account) {
	const ttl = 5 * time.Second
	a.deferBesideTTL(ttl, coordinator.Keep{TTL: true})
	a.Wait(ttl)
	a.updateKeepingTTL(1, `{"count":10}`)
	if a.hasFormat9() {
		// The deferred write has kept the deadline, so one machine would have refused the update. It counts as its change.
		a.expectMark(deleteMark)
		a.expect(countOf(1))
		return
	}
	a.expect(`{"count":12}`)
}

// updateAfterExpiryStartsAnew writes with the context of a 404, which has no deadline to keep.
func updateAfterExpiryStartsAnew(a *account) {
	a.putWithTTL(0, a.Get(a.via(0)).Token, time.Second)
	a.Wait(2 * time.Second)
	a.updateKeepingTTL(0, `{"count":1}`)
	a.expect(`{"count":1}`)
}

// leaveFirstAttempt stores a permanent value on an isolated node, and repeats that put on the others. It returns
// the context of the retry.
func (a *account) leaveFirstAttempt() string {
	a.create(`{"count":1}`)
	put := a.put(`{"count":2}`)
	put.Token = a.Get(a.via(0)).Token
	put.W = 1
	a.cutOff(0)
	a.write(0, put, "")
	return a.write(1, put, "").Token
}

func firstAttemptSetsNoDeadline(a *account) {
	a.expectAttributes(a.putWithTTL(1, a.leaveFirstAttempt(), time.Hour))
}

// mergedAttemptsSetNoDeadline sends the next put after both attempts have met.
func mergedAttemptsSetNoDeadline(a *account) {
	token := a.leaveFirstAttempt()
	a.expect(`{"count":2}`)
	a.expectAttributes(a.putWithTTL(1, token, time.Hour))
}

// expireBesideFirstAttempt ends the partition after the client's last value has expired.
func (a *account) expireBesideFirstAttempt() {
	a.putWithTTL(1, a.leaveFirstAttempt(), time.Second)
	a.Wait(2 * time.Second)
	a.Converge()
}

func firstAttemptExpiresForRead(a *account) {
	a.expireBesideFirstAttempt()
	a.ExpectNow(a.via(1))
	a.expect()
}

func firstAttemptExpiresForOperation(a *account) {
	a.expireBesideFirstAttempt()
	a.write(1, a.operation(`{"add":{"count":1}}`), "")
	a.expect(`{"count":1}`)
}

// putBesideTombstoneSetsDeadline creates a deleted key again without a context. The context of that put does not
// cover the tombstone, so the next put is merged although it has seen the whole value.
func putBesideTombstoneSetsDeadline(a *account) {
	a.create(`{"count":1}`)
	a.create("")
	token := a.write(0, a.put(`{"count":2}`), "").Token
	a.expectAttributes(a.putWithTTL(0, token, time.Hour))
}

// putAfterExpiryAtStaleNode sends the first put after an expiry to a node that has an earlier, permanent value.
func putAfterExpiryAtStaleNode(a *account) {
	a.create(`{"items":["old"]}`)
	a.cutOff(0)
	a.putWithTTL(1, a.write(1, a.operation(`{"add":{"count":1}}`), "").Token, time.Second)
	a.Wait(2 * time.Second)
	put := a.put(`{"items":["new"]}`)
	put.Token = a.Get(a.via(1)).Token
	for range 2 {
		if _, err := a.TryWrite(a.nodes[0], put); err == nil {
			a.Errorf("an isolated node has acknowledged a put")
		}
	}
	a.write(1, put, "")
	a.expect(`{"items":["new"]}`)
}

// expireWithoutFirstAttempt lets the key expire during the partition, and returns the context of a 404.
func (a *account) expireWithoutFirstAttempt() string {
	a.putWithTTL(1, a.leaveFirstAttempt(), time.Second)
	a.Wait(2 * time.Second)
	return a.Get(a.via(1)).Token
}

// firstAttemptMeetsNewValue starts the key anew before the partition ends.
func firstAttemptMeetsNewValue(a *account) {
	want := a.putWithTTL(1, a.expireWithoutFirstAttempt(), time.Hour)
	a.expect(`{"count":9}`)
	a.expectAttributes(want)
	for range writesBeyondPast {
		a.write(1, a.operation(`{"add":{"count":1}}`), "")
	}
	a.expect(`{"count":50}`)
}

// firstAttemptPrecedesNewValue ends the partition between the client's 404 and its put.
func firstAttemptPrecedesNewValue(a *account) {
	token := a.expireWithoutFirstAttempt()
	a.Converge()
	want := a.putWithTTL(1, token, time.Hour)
	a.expect(`{"count":9}`)
	a.expectAttributes(want)
}

// lateRetryMeetsNewValue sends the retry of an expired put to an isolated node, after the others have started the
// key anew.
func lateRetryMeetsNewValue(a *account) {
	a.create(`{"count":1}`)
	put := a.put(`{"count":2}`)
	put.Token = a.Get(a.via(0)).Token
	put.W = 1
	a.cutOff(0)
	a.putWithTTL(1, a.write(1, put, "").Token, time.Second)
	a.Wait(2 * time.Second)
	want := a.putWithTTL(1, a.Get(a.via(1)).Token, time.Hour)
	a.Wait(time.Second)
	a.write(0, put, "")
	a.expect(`{"count":9}`)
	a.expectAttributes(want)
}

// writesBeyondPast is more than the number of past versions that an object keeps.
const writesBeyondPast = 40

// firstAttemptOutlastsPast ends the partition when the object no longer has the retry.
func firstAttemptOutlastsPast(a *account) {
	a.putWithTTL(1, a.expireWithoutFirstAttempt(), time.Hour)
	for range writesBeyondPast {
		a.write(1, a.operation(`{"add":{"count":1}}`), "")
	}
	if a.hasFormat9() {
		a.expectMark("")
		a.expect(countOf(9 + writesBeyondPast))
		return
	}
	a.Converge()
	for via := range 3 {
		if resp := a.Get(a.via(via)); resp.Inexact != "expired" {
			a.Errorf("got %+v with mark %q, want mark expired", resp.Value, resp.Inexact)
		}
		a.Wait(5 * time.Second) // time for a checkpoint
	}
}
