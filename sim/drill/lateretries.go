package drill

import (
	"context"
	"time"

	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator"
	"dynamo/sim"
)

// lateRetryDrills lists the drills in which an exact put is retried, usually through a primary that does not have its
// first attempt. The retry must not make the value live longer.
func lateRetryDrills() []Drill {
	drill := func(name string, play func(*account)) Drill { return accountDrill(name, 3, play) }
	return []Drill{
		drill("expired-put-is-retried-at-new-disk", expiredPutIsRetriedAtNewDisk),
		drill("expired-put-is-retried-at-lagging-node", expiredPutIsRetriedAtLaggingNode),
		drill("expired-put-is-retried-in-batch", expiredPutIsRetriedInBatch),
		drill("expired-put-is-retried-without-key", expiredPutIsRetriedWithoutKey),
		drill("retry-keeps-deadline-at-lagging-node", retryKeepsDeadlineAtLaggingNode),
		drill("old-put-is-retried-after-expiry", oldPutIsRetriedAfterExpiry),
		drill("first-put-is-retried-in-new-value", firstPutIsRetriedInNewValue),
		drill("expiring-put-needs-no-majority", expiringPutNeedsNoMajority),
		drill("expired-put-is-retried-in-minority", expiredPutIsRetriedInMinority),
		drill("expired-put-is-answered-again", expiredPutIsAnsweredAgain),
	}
}

// atStaleNode is the position of the primary that gets the retries.
const atStaleNode = 0

// keepStale keeps writes and repairs from the stale node, until the next call of Intercept.
func (a *account) keepStale() {
	a.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
		kind := r.Message.Kind()
		isWrite := kind == wire.KindApply || kind == wire.KindObjectsPut || kind == wire.KindSuccessors
		if (isWrite && r.To == a.nodes[atStaleNode] && r.From != r.To) || copiesData(r) {
			return nil, errRefused()
		}
		return r.Send()
	})
}

// replaceStaleDisk gives the stale node a new disk, which is not filled until the next call of Intercept.
func (a *account) replaceStaleDisk() {
	node := a.nodes[atStaleNode]
	a.Stop(node)
	a.Wipe(node)
	a.refuse(wire.KindTreeCompare, wire.KindObjectsGet, wire.KindReceiptsGet)
	a.Start(node)
}

// update reads the key and writes it through a node that is not stale. It returns the request. A ttl of 0 means
// no expiry.
func (a *account) update(body string, ttl time.Duration) coordinator.WriteRequest {
	put := a.put(body)
	put.Token = a.Get(a.via(1)).Token
	put.TTL = &ttl
	a.write(1, put, "")
	return put
}

// retryAtStaleNode repeats a put, and checks the value before and after repair.
func (a *account) retryAtStaleNode(put coordinator.WriteRequest, want ...string) {
	if !a.write(atStaleNode, put, "").Replayed {
		a.Errorf("the retry was stored again")
	}
	a.ExpectNow(a.via(1), want...)
	a.Intercept(nil)
	a.expect(want...)
}

func expiredPutIsRetriedAtNewDisk(a *account) {
	put := a.update(`{"count":1}`, time.Second)
	a.Wait(2 * time.Second)
	a.replaceStaleDisk()
	a.retryAtStaleNode(put)
}

// missExpiringPut leaves the stale node with the value that a put has replaced, and lets 2 s of its TTL pass.
func (a *account) missExpiringPut(ttl time.Duration) coordinator.WriteRequest {
	a.create(`{"count":1}`)
	a.keepStale()
	put := a.update(`{"count":2}`, ttl)
	a.Wait(2 * time.Second)
	return put
}

func expiredPutIsRetriedAtLaggingNode(a *account) {
	a.retryAtStaleNode(a.missExpiringPut(time.Second))
}

func expiredPutIsRetriedInBatch(a *account) {
	put := a.missExpiringPut(time.Second)
	other := a.put(`{"count":1}`)
	other.Key = []byte("other")
	a.WriteBatch(a.nodes[atStaleNode], []coordinator.WriteRequest{put, other})
	a.ExpectNow(a.via(1))
}

// expiredPutIsRetriedWithoutKey repeats puts that only their context and body identify, through a new disk and
// through a lagging node.
func expiredPutIsRetriedWithoutKey(a *account) {
	put := a.expireUnkeyedPut()
	a.replaceStaleDisk()
	a.retryAtStaleNode(put)

	a.update(`{"count":1}`, 0)
	a.Wait(deliveryTime)
	a.keepStale()
	a.retryAtStaleNode(a.expireUnkeyedPut())
}

func retryKeepsDeadlineAtLaggingNode(a *account) {
	put := a.missExpiringPut(time.Hour)
	want := a.Get(a.via(1)).ExpiresMs
	a.retryAtStaleNode(put, `{"count":2}`)
	if got := a.Get(a.via(1)).ExpiresMs; got != want {
		a.Errorf("got deadline %d, want %d", got, want)
	}
}

// expireBeyondPast lets the key expire after so many writes that its object has none of the earlier ones.
func (a *account) expireBeyondPast() {
	for range writesBeyondPast {
		a.update(`{"count":3}`, time.Second)
	}
	a.Wait(2 * time.Second)
}

// oldPutIsRetriedAfterExpiry repeats a put that has no deadline of its own.
func oldPutIsRetriedAfterExpiry(a *account) {
	a.create(`{"count":1}`)
	put := a.update(`{"count":2}`, 0)
	a.expireBeyondPast()
	a.replaceStaleDisk()
	a.retryAtStaleNode(put)
}

// firstPutIsRetriedInNewValue repeats the put that created a key, after the key has expired and was written anew.
// The stale node has the new value, but no receipt.
func firstPutIsRetriedInNewValue(a *account) {
	put := a.update(`{"count":1}`, 0)
	a.expireBeyondPast()
	a.replaceStaleDisk()
	a.update(`{"count":9}`, 0)
	a.Wait(deliveryTime)
	a.retryAtStaleNode(put, `{"count":9}`)
}

// expiringPutNeedsNoMajority checks that the search for an earlier attempt does not fail a put with w=1.
func expiringPutNeedsNoMajority(a *account) {
	a.create(`{"count":1}`)
	token := a.Get(a.via(0)).Token
	a.cutOff(0)
	a.options = coordinator.Options{W: 1, PrimariesOnly: true}
	a.putWithTTL(0, token, time.Hour)
	a.expect(`{"count":9}`)
}

// expiredPutIsRetriedInMinority checks the mark of a retry that cannot reach its first attempt, both where it is
// stored directly and where it is queued.
func expiredPutIsRetriedInMinority(a *account) {
	a.create(`{"count":1}`)
	a.cutOff(atStaleNode)
	puts := []coordinator.WriteRequest{a.update(`{"count":2}`, time.Second)}
	a.update(`{"count":3}`, time.Second)
	puts = append(puts, a.update(`{"count":4}`, time.Second))
	a.Wait(2 * time.Second)
	for _, put := range puts {
		put.W = 1
		a.write(atStaleNode, put, partialMark)
	}
}

// expiredPutIsAnsweredAgain checks the response to a retry after the expiry, and after the key was written anew.
func expiredPutIsAnsweredAgain(a *account) {
	put := a.put(`{"count":1}`)
	put.Token = a.Get(a.via(1)).Token
	put.TTL = new(time.Second)
	want := a.write(1, put, "")
	for range 2 {
		a.Wait(2 * time.Second)
		if got := a.write(1, put, ""); got.ExpiresMs != want.ExpiresMs || got.ETag != want.ETag {
			a.Errorf("got deadline %d and ETag %s, want %d and %s", got.ExpiresMs, got.ETag, want.ExpiresMs, want.ETag)
		}
		a.update(`{"count":9}`, 0)
	}
	a.expect(`{"count":9}`)
}
