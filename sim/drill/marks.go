package drill

import (
	"slices"
	"time"

	"dynamo/node/replication/coordinator"
	"dynamo/sim"
	"dynamo/sim/oracle"
)

// markDrills lists the drills on merges that may be wrong, and must have a mark, and on similar ones that must have none.
func markDrills() []Drill {
	return []Drill{
		accountDrill("survivor-is-marked", 4, survivorIsMarked),
		accountDrill("new-value-is-no-survivor", 3, newValueIsNoSurvivor),
		accountDrill("expired-value-is-added", 3, expiredValueIsAdded),
		accountDrill("correction-meets-applied-delete", 3, correctionMeetsAppliedDelete),
		accountDrill("correction-keeps-name-of-mark", 3, correctionKeepsNameOfMark),
		accountDrill("operation-follows-two-creations", 3, operationFollowsTwoCreations),
		accountDrill("expired-attempt-is-no-sibling", 3, expiredAttemptIsNoSibling),
	}
}

const deleteMark = "concurrent-delete"

// nextKey goes on to a key that was never written.
func (a *account) nextKey() {
	a.requests++
	a.key, a.nodes = a.pickKey(oracle.Keyspace, a.requests)
}

// expectRead checks the count and the mark of a read.
func (a *account) expectRead(count int, mark string) {
	resp := a.Get(a.via(0))
	if got := sim.Values(resp); !slices.Equal(got, []string{countOf(count)}) || resp.Inexact != mark {
		a.Errorf("%s is %q with the mark %q, want %d with %q", a.key, got, resp.Inexact, count, mark)
	}
}

// survivorIsMarked sends a put after each kind of delete has been answered, to a quiet key and to a busy one.
func survivorIsMarked(a *account) {
	for _, tc := range []struct {
		mark string
		edit func(deletion *coordinator.WriteRequest, read coordinator.Response)
	}{
		{deleteMark, func(*coordinator.WriteRequest, coordinator.Response) {}},
		{deleteMark, func(d *coordinator.WriteRequest, _ coordinator.Response) { d.IfMatch = "*" }},
		{"", func(d *coordinator.WriteRequest, read coordinator.Response) { d.Token = read.Token }},
		{"", func(d *coordinator.WriteRequest, read coordinator.Response) { d.IfMatch = read.ETag }},
	} {
		for _, operations := range []int{0, writesBeyondPast} {
			a.nextKey()
			a.create(countOf(70))
			late, deletion := a.change(a.context(2), 75), a.deletion("")
			tc.edit(&deletion, a.Get(a.via(0)))
			a.write(atFallback, deletion, "")
			for range operations {
				a.add(0, 1)
			}
			a.Write(a.nodes[2], late)
			a.expectRead(operations+5, tc.mark)
			a.add(0, 1)
			a.expectRead(operations+6, tc.mark)
			a.write(0, a.change(a.context(0), 100), "")
			a.expectRead(100, "")
		}
	}
}

// newValueIsNoSurvivor merges a delete with changes that build on a replacement, and then with the retry of a put
// that the delete has removed. From format 9 on, the delete also removes the earlier replacement.
func newValueIsNoSurvivor(a *account) {
	a.create(countOf(70))
	a.isolateFirst()
	a.add(0, 1)
	a.write(0, a.replacement(a.context(0), 20), "")
	a.add(0, 1)
	a.options = coordinator.Options{}
	a.write(1, a.deletion(""), "")
	a.expectMark("")
	a.expect(byFormat(a.stage, []string{countOf(21)}, nil)...)

	a.nextKey()
	a.create(countOf(70))
	a.isolateFirst()
	put := a.change(a.context(0), 75)
	a.write(0, put, "")
	a.options = coordinator.Options{}
	a.write(1, put, "")
	a.Wait(deliveryTime)
	a.write(1, a.deletion(""), "")
	a.add(1, 3)
	a.expectMark("")
	a.expectRead(3, "")
}

// expiredValueIsAdded has two clients write a key after its deadline. One has read it before, and the other after.
func expiredValueIsAdded(a *account) {
	for _, areApart := range []bool{false, true} {
		a.nextKey()
		a.putWithTTL(0, a.context(0), 5*time.Second)
		before := a.context(0)
		a.Wait(6 * time.Second)
		after := a.context(1)
		if areApart {
			a.isolateFirst()
		}
		late := a.change(before, 10)
		late.StatesAge = a.hasFormat9() // a first attempt would be refused
		a.Write(a.nodes[0], late)
		a.Wait(deliveryTime)
		a.Write(a.nodes[1], a.change(after, 1))
		mark := byFormat(a.stage, "expired", "") // one machine stores the retry, and adds the other put
		a.expectMark(mark)
		a.expectRead(11, mark)
	}
}

// correctionMeetsAppliedDelete corrects a value that has won over a delete, while others have started the key anew.
func correctionMeetsAppliedDelete(a *account) {
	a.stopMergingDeletes()
	a.options = coordinator.Options{W: coordinator.QuorumAll}
	a.create(countOf(500))
	bob := a.context(0)
	a.write(0, a.deletion(a.context(0)), "")
	carol := a.context(0)
	a.Write(a.nodes[0], a.change(bob, 530))
	marked := a.context(0)
	a.Write(a.nodes[0], a.change(carol, 5))
	a.Write(a.nodes[0], a.change(a.context(0), 36))
	a.write(0, a.change(marked, 30), deleteMark)
	a.expectMark(deleteMark)
	a.write(0, a.change(a.context(0), 36), "")
	a.expectRead(36, "")
}

// correctionKeepsNameOfMark corrects a busy key that nobody has deleted.
func correctionKeepsNameOfMark(a *account) {
	const mark = "no-context"
	a.stopMergingDeletes()
	a.create(countOf(8))
	a.write(0, a.put(countOf(3)), mark)
	for i, write := range []func(string, int) coordinator.WriteRequest{a.change, a.replacement} {
		marked := a.context(0)
		for range writesBeyondPast {
			a.add(0, 1)
		}
		a.Write(a.nodes[0], write(marked, 3))
		a.expectRead(3+writesBeyondPast, []string{mark, ""}[i])
	}
}

// operationFollowsTwoCreations repeats an operation on the other side of a network partition, after each side has created
// the key. No ancestor fits, and the attempt to build one applies a change to no value, as after a delete.
func operationFollowsTwoCreations(a *account) {
	a.stopMergingDeletes()
	a.isolateFirst()
	retried := a.operation(`{"add":{"count":1}}`)
	for via, amount := range []int{100, 200} {
		a.add(via, amount)
		a.Write(a.nodes[via], retried)
		a.add(via, 10)
	}
	a.expectMark("")
	a.expectRead(321, "")
}

// expiredAttemptIsNoSibling lets the first attempt of a put return after its retry has expired. The key has one new
// value then, or two that the resolver cannot merge.
func expiredAttemptIsNoSibling(a *account) {
	for _, values := range [][]string{{countOf(5)}, {`{"count":"many"}`, countOf(5)}} {
		a.nextKey()
		a.create(countOf(1))
		a.isolateFirst()
		put := a.change(a.context(0), 777)
		a.write(0, put, "")
		a.options = coordinator.Options{}
		a.putWithTTL(1, a.write(1, put, "").Token, time.Second)
		a.Wait(2 * time.Second)
		var puts []coordinator.WriteRequest
		for _, value := range values {
			put := a.put(value)
			put.Token = a.context(1)
			puts = append(puts, put)
		}
		for _, put := range puts {
			a.write(1, put, "")
		}
		a.expect(values...)
		raw, err := a.Node(a.nodes[0]).Requests().Get(a.Ctx, coordinator.ReadRequest{Keyspace: oracle.Keyspace, Key: []byte(a.key), Raw: true})
		a.Must(err)
		if got := sim.Values(raw); !slices.Equal(got, values) {
			a.Errorf("a read without a merge shows %q, want %q", got, values)
		}
	}
}
