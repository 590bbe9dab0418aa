package upgrade_test

import (
	"fmt"
	"time"

	"dynamo/sim/recorded"
)

// requestSplits returns the forks whose results need what storage format 9 keeps of a request. The majority writes
// before the loner.
func (r *recorder) requestSplits() []split {
	return []split{
		r.patchWithoutDifference(), r.deleteOfUnseenWrite(), r.lastAttributes(), r.extendedDeadline(),
		r.defaultDeadline(), r.successiveSaves(), r.renewalOnOtherSide(),
	}
}

func order(status string) string { return fmt.Sprintf(`{"count":1,"status":%q}`, status) }

func (k key) setStatus(status string) recorded.Step {
	s := k.step("PATCH", fmt.Sprintf(`{"status":%q}`, status), 204)
	s.ContentType = "application/merge-patch+json"
	return s
}

// recordRequests leaves an operation beside a put, also in the backup, and the context of a put's response.
func (r *recorder) recordRequests() {
	k := newKey("stock", "operation-and-put")
	written := r.now(k.put(order("paid"), ""))
	r.now(k.setStatus("held"))
	r.now(k.at("n2").put(`{"count":3,"status":"paid"}`, written))
	r.stored(k.get(`{"count":3,"status":"held"}`))

	// The second save takes the first back, so the two are no change.
	k = newKey("stock", "second-save")
	r.now(k.put(order("paid"), ""))
	seen := r.now(k.get(order("paid")))
	r.now(k.setStatus("held"))
	saved := r.now(k.put(order("sent"), seen))
	r.later(k.put(order("paid"), saved), k.get(order("held")))
}

// recordAttributesInReceipt makes a put under lww whose receipt has a hash of its TTL and metadata.
func (r *recorder) recordAttributesInReceipt() {
	k := newKey("default", "heartbeat")
	put := k.put("alive", r.now(k.put("new", "")))
	put.TTL, put.Meta = longTTL.String(), map[string]string{"owner": "ann"}
	r.now(put)
	other := put
	other.TTL, other.Want.Status = shortTTL.String(), 409
	r.later(retry(put), other)
}

// patchWithoutDifference sets a status that the loner already has. Only the stored operation shows that.
func (r *recorder) patchWithoutDifference() split {
	k := r.placedKey("stock", "patch-again", true)
	r.now(k.put(order("paid"), ""))
	r.later(k.get(order("paid")), delayed(k.get(order("paid"))))
	return split{func() { r.now(k.withMajority().setStatus("held")) }, func() { r.now(r.inMinority(k.alone().setStatus("paid"))) }}
}

// deleteOfUnseenWrite deletes a key without a context, which also removes the earlier addition of the other side.
func (r *recorder) deleteOfUnseenWrite() split {
	k := r.placedKey("stock", "cleared", true)
	r.now(k.put(count(100), ""))
	r.later(k.get(count(10)), delayed(k.get(count(10))))
	return split{func() { r.now(k.withMajority().add(1, "before")) }, func() {
		r.now(r.inMinority(k.alone().delete("")))
		r.now(r.inMinority(k.alone().add(10, "after")))
	}}
}

// lastAttributes sets a deadline and metadata on both sides. The later request has the earlier deadline.
func (r *recorder) lastAttributes() split {
	k := r.placedKey("stock", "last-attributes", true)
	r.now(k.put(count(100), ""))
	first, last, read := k.withMajority().add(1, "first"), r.inMinority(k.alone().add(10, "last")), k.get(count(111))
	first.Meta, last.Meta = map[string]string{"plan": "yearly"}, map[string]string{"plan": "trial"}
	return split{func() { r.expiring(first, longTTL) }, func() {
		read.Want.Deadline, read.Want.Meta = r.expiring(last, shortTTL), last.Meta
		r.later(read, delayed(k.get()))
	}}
}

// extendedDeadline renews a value with a put on each side. The later one does not shorten the longer renewal.
func (r *recorder) extendedDeadline() split {
	k := r.placedKey("stock", "extended", true)
	base, read := k.get(count(100)), k.get(count(111))
	base.Want.Deadline = r.expiring(k.put(count(100), ""), shortTTL)
	first, second := r.now(base), r.now(base)
	return split{func() {
		read.Want.Deadline = r.expiring(k.withMajority().put(count(101), first), longTTL)
		r.later(read, delayed(read))
	}, func() { r.expiring(k.alone().put(count(110), second), shortTTL) }}
}

// defaultDeadline adds to a value that the other side has deleted. The new value gets the keyspace's ttl, although
// the loner has kept the old deadline.
func (r *recorder) defaultDeadline() split {
	k := r.placedKey("leases", "default-deadline", true)
	r.expiring(k.put(count(100), ""), shortTTL)
	return split{func() { r.now(k.withMajority().delete("")) }, func() {
		read := k.get(count(10))
		read.Want.Deadline = r.deadlineOf(r.inMinority(k.alone().add(10, "after")), longTTL)
		r.later(read, delayed(read))
	}}
}

// successiveSaves changes a status and takes that back, which leaves the other side's status.
func (r *recorder) successiveSaves() split {
	k := r.placedKey("stock", "saves", true)
	r.now(k.put(order("paid"), ""))
	seen := r.now(k.get(order("paid")))
	r.later(k.get(order("held")))
	return split{func() { r.now(k.withMajority().setStatus("held")) }, func() {
		r.now(k.alone().put(order("paid"), r.now(k.alone().put(order("sent"), seen))))
	}}
}

// renewalOnOtherSide lets a value expire on the loner, which then starts it again. The majority has renewed it in time.
func (r *recorder) renewalOnOtherSide() split {
	const untilLonerWrites = 30 * time.Second
	k := r.placedKey("stock", "renewed", true)
	deadline, read := r.expiring(k.put(count(100), ""), untilLonerWrites), k.get(count(111))
	return split{func() {
		read.Want.Deadline = r.expiring(k.withMajority().add(1, "renewal"), longTTL)
		r.later(read, delayed(read))
	}, func() {
		letPass(time.Until(deadline.To) + time.Second)
		r.now(r.inMinority(k.alone().add(10, "after")))
	}}
}
