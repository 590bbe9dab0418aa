package drill

import (
	"bytes"
	"fmt"
	"net/http"
	"time"

	"dynamo/node/model/causal"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
	"dynamo/node/services/listing"
	"dynamo/sim/oracle"
)

// requestDrills lists the drills in which a split must end as if one machine had run the requests.
func requestDrills() []Drill {
	return []Drill{
		accountDrill("later-operation-wins", 3, laterOperationWins),
		accountDrill("operation-is-refused-in-merge", 3, operationIsRefusedInMerge),
		accountDrill("both-sides-leave-no-value", 3, func(a *account) { bothSidesLeaveNoValue(a, false) }),
		accountDrill("put-follows-sides-without-value", 3, func(a *account) { bothSidesLeaveNoValue(a, true) }),
		accountDrill("delete-removes-earlier-writes", 3, deleteRemovesEarlierWrites),
		accountDrill("renewal-keeps-other-side", 3, renewalKeepsOtherSide),
		accountDrill("last-request-sets-attributes", 3, lastRequestSetsAttributes),
		accountDrill("parallel-save-keeps-long-deadline", 3, parallelSaveKeepsLongDeadline),
		accountDrill("keeper-of-missing-key", 3, keeperOfMissingKey),
		accountDrill("retry-keeps-passed-deadline", 3, retryKeepsPassedDeadline),
		accountDrill("deferred-put-keeps-passed-deadline", 3, deferredPutKeepsPassedDeadline),
		accountDrill("unseen-attempt-yields", 3, unseenAttemptYields),
		{"write-returns-after-erasure", oracle.ExactlyOnce, 3, func(s *stage) { writeReturnsAfterErasure(s.newAccount(withAncestors)) }, nil},
	}
}

// patch sends a merge patch at a later time than all earlier writes.
func (a *account) patch(via int, body string) {
	a.Wait(10 * time.Millisecond)
	patch := a.operation(body)
	patch.Value.ContentType = "application/merge-patch+json"
	_, err := a.TryWrite(a.nodes[via], patch)
	a.Must(err)
}

// laterOperationWins sets a field to the value that its side already has, after the other side has changed it.
func laterOperationWins(a *account) {
	const secret = "hunter2"
	a.create(`{"note":"off"}`)
	a.isolateFirst()
	a.patch(0, `{"note":"on"}`)
	a.patch(1, `{"note":"off","`+secret+`":null}`)
	a.expectMark("")
	a.expect(`{"note":"off"}`)
	for _, route := range []string{"/v1/kv/%s/%s?resolve=false", "/v1/explain/%s/%s", "/v1/history/%s/%s"} {
		r := oracle.Request{Method: http.MethodGet, Path: fmt.Sprintf(route, oracle.Keyspace, a.key)}.Send(a.Ctx, a.Cluster, a.nodes[1])
		if r.Status > http.StatusMultipleChoices || len(r.Body) == 0 || bytes.Contains(r.Body, []byte(secret)) {
			a.Errorf("%s: got %v, want a response without the body of the operation", route, r)
		}
	}
}

// operationIsRefusedInMerge patches all fields of an object, to which the other side has added one. The rule refuses a part.
func operationIsRefusedInMerge(a *account) {
	a.create(`{"note":{"city":"Ulm"}}`)
	a.isolateFirst()
	a.patch(0, `{"note":{"city":"Ulm","street":"Am Hof"}}`)
	a.patch(1, `{"note":{"city":"Bonn"}}`)
	a.expectMark(schema.MarkRefusedOperation)
	a.expect(`{"note":{"city":"Bonn"}}`)
}

// stockScript deletes a key whose count is 0.
const stockScript = `
const stock = (count) => (count ? { count } : DELETE)
export const empty = {}
export const samples = [{ count: 1 }, { count: 5 }]
export const merge3 = (base = {}, older, newer) => stock((older.count ?? 0) + (newer.count ?? 0) - (base.count ?? 0))
export const update = (value = {}, op) => stock((value.count ?? 0) + op.add.count)
`

// bothSidesLeaveNoValue takes the last two items on each side. Only tombstones are stored, but one machine has a value.
func bothSidesLeaveNoValue(a *account, putsAfterwards bool) {
	upload := schema.Upload{Module: []byte(stockScript), Media: "text/javascript"}
	a.MustDo(a.Node(a.nodes[0]).Resolvers().Upload(a.Ctx, oracle.Keyspace, upload))
	a.Wait(detectionDelay)
	a.create(countOf(2))
	a.isolateFirst()
	a.add(0, -2)
	sale := a.operation(`{"add":{"count":-2}}`)
	sale.Value.Metadata = []causal.Field{{Name: "till", Value: "2"}}
	a.write(1, sale, "")
	a.options = coordinator.Options{}
	a.Converge()

	want := countOf(-2)
	if putsAfterwards {
		a.write(0, a.keeper(a.context(0), 3), "")
		want = countOf(3)
	} else {
		page, err := a.Node(a.nodes[0]).Requests().List(a.Ctx, listing.Request{Keyspace: oracle.Keyspace, Prefix: []byte(a.key), Limit: 10})
		if err != nil || len(page.Entries) != 1 {
			a.Errorf("a listing has %d keys and the error %v, want the key", len(page.Entries), err)
		}
	}
	a.expect(want)
	a.expectAttributes(sale.Value)
}

// deleteRemovesEarlierWrites gives a key to a new owner, while the old one has written it on the other side.
func deleteRemovesEarlierWrites(a *account) {
	a.create(countOf(5))
	a.isolateFirst()
	a.add(0, 10)
	a.write(1, a.deletion(""), "")
	a.add(1, 100)
	a.add(0, 1)
	a.expectMark("")
	a.expect(countOf(101))
}

// renewalKeepsOtherSide writes on one side before and after a deadline that the other side has removed.
func renewalKeepsOtherSide(a *account) {
	creation := a.put(countOf(5))
	creation.TTL = new(time.Minute)
	a.write(0, creation, "")
	a.Wait(deliveryTime)
	a.isolateFirst()
	renewal := a.operation(`{"add":{"count":1}}`)
	renewal.TTL = new(time.Hour)
	a.write(0, renewal, schema.MarkPartial)
	a.add(1, 10)
	a.Wait(2 * time.Minute)
	a.add(1, 100)
	a.expectMark("")
	a.expect(countOf(116))
}

// lastRequestSetsAttributes makes a wallet a paid one, and then a trial.
func lastRequestSetsAttributes(a *account) {
	a.create(countOf(1))
	paid, trial := a.change(a.context(0), 2), a.closing(a.context(1), time.Hour)
	paid.Value.Metadata = []causal.Field{{Name: "state", Value: "paid"}}
	a.write(0, paid, "")
	a.Wait(deliveryTime)
	a.expectClosed(a.write(1, trial, ""))
}

// parallelSaveKeepsLongDeadline saves a session with its old TTL, after another request has made it last longer.
func parallelSaveKeepsLongDeadline(a *account) {
	a.write(0, a.closing(a.context(0), time.Minute), "")
	a.Wait(deliveryTime)
	remember, save := a.closing(a.context(0), time.Hour), a.closing(a.context(1), time.Minute)
	resp := a.write(0, remember, "")
	a.Wait(deliveryTime)
	for _, attempt := range []string{"put", "retry"} {
		if got := a.write(1, save, "").ExpiresMs; got != resp.ExpiresMs {
			a.Errorf("the response to the %s names the deadline %d, but the key has %d", attempt, got, resp.ExpiresMs)
		}
	}
	a.expectClosed(resp)
}

// retryKeepsPassedDeadline repeats a put whose first attempt was never stored, after its value has expired. The put is gone
// with that value, so its client must get a mark.
func retryKeepsPassedDeadline(a *account) {
	a.putWithTTL(0, a.context(0), 5*time.Second)
	late := a.keeper(a.context(0), 10)
	late.StatesAge = true
	a.Wait(6 * time.Second)
	a.write(0, late, schema.MarkExpired)
	a.expect()
}

// deferredPutKeepsPassedDeadline is like retryKeepsPassedDeadline, for a first attempt on a node that lacks the value.
func deferredPutKeepsPassedDeadline(a *account) {
	a.create(countOf(1))
	a.isolateFirst()
	closed := a.write(1, a.closing(a.context(1), 5*time.Second), "")
	late := a.keeper(closed.Token, 10)
	late.Keep.ExpiresMs, late.Keep.IsSent = closed.ExpiresMs, true
	a.add(0, 1)
	a.Wait(6 * time.Second)
	a.write(0, late, schema.MarkExpired)
	a.expect()
}

// writeReturnsAfterErasure keeps a write on a node for so long that the others erase the value, which a later write has let
// expire. No merge can then tell whether that write has expired too.
func writeReturnsAfterErasure(a *account) {
	a.create(countOf(1))
	a.isolateFirst()
	a.write(0, a.change(a.context(0), 2), "")
	a.Wait(deliveryTime)
	a.write(1, a.closing(a.context(1), time.Second), "")
	a.Wait(settleAfter + 15*time.Second)
	a.options = coordinator.Options{}
	a.Converge()
	if resp := a.Get(a.via(1)); resp.Inexact != schema.MarkExpired {
		a.Errorf("a read has the value %v and the mark %q, want the mark expired", resp.Value, resp.Inexact)
	}
	a.write(1, a.operation(`{"add":{"count":1}}`), schema.MarkExpired)
}

// keeperOfMissingKey creates a key beside a value with a deadline, which a delete on the other side has removed.
func keeperOfMissingKey(a *account) {
	a.isolateFirst()
	put := a.keeper(a.context(0), 1)
	a.write(0, a.closing(a.context(0), time.Minute), "")
	a.Wait(deliveryTime)
	a.write(1, a.deletion(""), "")
	a.Wait(deliveryTime)
	a.write(0, put, "")
	a.expectMark("")
	a.Wait(2 * time.Minute)
	a.expect(countOf(1))
}

// unseenAttemptYields lets a first attempt return after its retry has overwritten a later write.
func unseenAttemptYields(a *account) {
	a.create(`{"note":"open"}`)
	a.isolateFirst()
	cancel := a.put(`{"note":"cancelled"}`)
	cancel.Token = a.context(0)
	a.write(0, cancel, "")
	a.patch(1, `{"note":"packed"}`)
	a.Wait(10 * time.Millisecond)
	cancel.Options = coordinator.Options{}
	a.write(1, cancel, "")
	a.add(1, 1)
	a.expectMark("")
	a.expect(`{"count":1,"note":"cancelled"}`)
}
