package drill

import (
	"time"

	"dynamo/node/replication/coordinator"
	"dynamo/sim/oracle"
)

// lateJobDrills lists the drills in which a write with a TTL states an age, although other clients have written the key since.
func lateJobDrills() []Drill {
	const withTTL = `{"ancestors":true,"ttl":"30m"}`
	drill := func(name string, play func(*account)) Drill {
		return Drill{name, oracle.Expires, 4, func(s *stage) { play(s.newAccount(withTTL)) }, withInterceptionAndLongContexts}
	}
	return []Drill{
		drill("late-job-keeps-value", lateJobKeepsValue),
		drill("late-put-keeps-other-writes", latePutKeepsOtherWrites),
		drill("late-creation-keeps-later-writes", lateCreationKeepsLaterWrites),
		drill("redelivery-revives-nothing", redeliveryRevivesNothing),
		drill("repeated-lease-is-not-extended", repeatedLeaseIsNotExtended),
	}
}

// expectLifetime checks the remaining life of the value.
func (a *account) expectLifetime(want time.Duration) {
	const slack = 5 * time.Second
	deadline := time.UnixMilli(int64(a.Get(a.via(1)).ExpiresMs))
	if got := deadline.Sub(a.opts.Now()); (got - want).Abs() > slack {
		a.Errorf("%s has %v left, want %v", a.key, got.Round(time.Second), want)
	}
}

// lateJobKeepsValue delivers jobs for the first time, before and after their TTL has passed.
func lateJobKeepsValue(a *account) {
	const ttl = 30 * time.Minute
	update := func(ownTTL *time.Duration) func() coordinator.WriteRequest {
		return func() coordinator.WriteRequest {
			put := a.put(countOf(6))
			put.IfMatch, put.TTL, put.Keep.TTL = a.Get(a.via(0)).ETag, ownTTL, ownTTL == nil
			return put
		}
	}
	operation := func() coordinator.WriteRequest {
		op := a.operation(`{"add":{"count":1}}`)
		op.TTL, op.ReturnValue = new(ttl), false
		return op
	}
	for _, newJob := range []func() coordinator.WriteRequest{update(nil), update(new(ttl)), operation} {
		for _, age := range []time.Duration{20 * time.Minute, 45 * time.Minute} {
			for _, via := range []int{0, atFallback} {
				a.key, a.nodes = a.pickKey(oracle.Keyspace, a.requests)
				a.create(countOf(5))
				a.Wait(20 * time.Second)
				job := newJob()
				job.RetryAge, job.Repeated = age, true
				a.write(via, job, "")
				if !a.write(via, job, "").Replayed {
					a.Errorf("the second delivery was stored again")
				}
				a.ExpectNow(a.via(1), countOf(6))
				a.expectLifetime(ttl)
			}
		}
	}
}

// latePutKeepsOtherWrites delivers a put whose TTL has passed, beside an operation that its client has not seen.
func latePutKeepsOtherWrites(a *account) {
	for _, via := range []int{0, atFallback} {
		a.key, a.nodes = a.pickKey(oracle.Keyspace, a.requests)
		a.create(countOf(5))
		job := a.put(countOf(6))
		job.Token, job.RetryAge = a.Get(a.via(0)).Token, 45*time.Minute
		a.write(0, a.operation(`{"add":{"count":10}}`), "")
		a.write(via, job, "")
		a.ExpectNow(a.via(1), countOf(16))
		a.expectLifetime(30 * time.Minute)
	}
}

// lateCreationKeepsLaterWrites lets an operation create the key shortly before its TTL would have passed.
func lateCreationKeepsLaterWrites(a *account) {
	job := a.operation(`{"add":{"count":1}}`)
	job.RetryAge = 29 * time.Minute
	a.write(0, job, "")
	a.write(1, a.operation(`{"add":{"count":10}}`), "")
	a.ExpectNow(a.via(1), countOf(11))
	a.expectLifetime(30 * time.Minute)
}

// redeliveryRevivesNothing repeats jobs after their value has expired: where the receipt is found, and where it is not.
func redeliveryRevivesNothing(a *account) {
	a.create(countOf(5))
	update := a.put(countOf(6))
	update.IfMatch = a.Get(a.via(0)).ETag
	for i, job := range []coordinator.WriteRequest{update, a.operation(`{"add":{"count":1}}`)} {
		job.TTL, job.ReturnValue = new(time.Second), false
		a.write(i, job, "")
		a.Wait(2 * time.Second)
		job.RetryAge = 2 * time.Second
		a.write(atFallback, job, "")
		a.ExpectNow(a.via(1))
	}

	a.key, a.nodes = a.pickKey(oracle.Keyspace, 1)
	a.isolateFirst()
	job := a.operation(`{"add":{"count":1}}`)
	job.TTL, job.ReturnValue = new(time.Second), false
	a.write(0, job, partialMark)
	a.Wait(2 * time.Second)
	job.RetryAge = 2 * time.Second
	a.write(atFallback, job, "")
	a.ExpectNow(a.via(1))
	a.expect()
}

// repeatedLeaseIsNotExtended takes a lease with a retry whose first attempt was lost, and then repeats a renewal.
func repeatedLeaseIsNotExtended(a *account) {
	take := a.put(countOf(1))
	take.IfNoneMatch, take.TTL, take.RetryAge = true, new(time.Minute), 40*time.Second
	renew := a.put(countOf(2))
	renew.IfMatch, renew.TTL = a.write(atFallback, take, "").ETag, new(time.Minute)
	a.expectLifetime(20 * time.Second)

	want := a.write(atFallback, renew, "").ExpiresMs
	a.Wait(40 * time.Second)
	renew.RetryAge = 40 * time.Second
	if got := a.write(atFallback, renew, "").ExpiresMs; got != want {
		a.Errorf("the retry reports the deadline %d, want %d", got, want)
	}
	a.expectLifetime(20 * time.Second)
}
