package drill

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
	"dynamo/sim/oracle"
)

// resetDrills lists the drills on replacements, reverts and deletes that overlap.
func resetDrills() []Drill {
	return []Drill{
		accountDrill("replacements-on-both-sides", 3, replacementsOnBothSides),
		accountDrill("replacement-is-forwarded", 5, replacementIsForwarded),
		accountDrill("late-delete-after-replacement", 3, lateDeleteAfterReplacement),
		accountDrill("replacement-has-two-times", 3, replacementHasTwoTimes),
		accountDrill("replacements-have-one-time", 3, replacementsHaveOneTime),
		accountDrill("replacement-after-lost-delete", 3, replacementAfterLostDelete),
		accountDrill("deletes-with-detached-contexts", 3, deletesWithDetachedContexts),
		counterDrill("late-delete-after-revert", lateDeleteAfterRevert, withInterceptionAndLongContexts),
		counterDrill("redo-keeps-replacement", redoKeepsReplacement, withInterceptionAndLongContexts),
		counterDrill("redo-is-overtaken-by-replacement", redoIsOvertakenByReplacement, withInterceptionAndLongContexts),
	}
}

func countOf(n int) string { return fmt.Sprintf(`{"count":%d}`, n) }

// change returns a put of a count with the given context.
func (a *account) change(token string, count int) coordinator.WriteRequest {
	req := a.put(countOf(count))
	req.Token = token
	return req
}

func (a *account) replacement(token string, count int) coordinator.WriteRequest {
	req := a.change(token, count)
	req.Replace = true
	return req
}

func (a *account) deletion(token string) coordinator.WriteRequest {
	req := a.put("")
	req.Token = token
	return req
}

func (a *account) context(via int) string { return a.Get(a.via(via)).Token }

// add runs an operation, whose response may have any mark.
func (a *account) add(via, amount int) {
	_, err := a.TryWrite(a.nodes[via], a.operation(fmt.Sprintf(`{"add":{"count":%d}}`, amount)))
	a.Must(err)
	a.Wait(10 * time.Millisecond) // so that the next write is newer
}

// isolateFirst cuts off the first primary, and lets it take reads and writes by itself.
func (a *account) isolateFirst() {
	a.cutOff(0)
	a.options = coordinator.Options{R: 1, W: 1}
}

// expectMark heals the network, and checks the mark of a read through each node, before and after a checkpoint.
func (a *account) expectMark(want string) {
	a.options = coordinator.Options{}
	a.Converge()
	for via := range 3 {
		if resp := a.Get(a.via(via)); resp.Inexact != want {
			a.Errorf("a read via %s has the mark %q, want %q", a.nodes[via], resp.Inexact, want)
		}
		a.Wait(5 * time.Second)
	}
}

func replacementsOnBothSides(a *account) {
	a.create(countOf(500))
	a.isolateFirst()
	a.add(0, 7)
	a.write(0, a.replacement(a.context(0), 20), "")
	a.add(0, 3)
	a.options = coordinator.Options{}
	anyValue := a.put(countOf(100))
	anyValue.IfMatch = "*"
	a.write(1, anyValue, "")
	a.add(1, 2)
	a.expect(countOf(100 + 3 + 2))
	a.expectMark("")
}

func replacementIsForwarded(a *account) {
	a.create(countOf(500))
	first, second := a.context(atFallback), a.context(atFallback)
	a.write(atFallback, a.replacement(first, 20), "")
	a.add(0, 3)
	a.write(atFallback, a.replacement(second, 100), "")
	a.expect(countOf(103))
}

func lateDeleteAfterReplacement(a *account) {
	a.create(countOf(500))
	before := a.context(0)
	a.write(0, a.replacement(a.context(0), 600), "")
	a.add(0, 3)
	a.write(0, a.deletion(before), "")
	a.expect(countOf(603))
}

// replacementHasTwoTimes stores the attempts of a replacement before and after another one. The node that has merged
// the first attempt then gets the second, and a third replacement.
func replacementHasTwoTimes(a *account) {
	a.create(countOf(500))
	retried, other, late := a.replacement(a.context(0), 20), a.replacement(a.context(0), 100), a.context(0)
	a.cutOff(0)
	a.write(1, retried, "")
	a.add(1, 1)
	a.write(1, other, "")
	for range writesBeyondPast {
		a.add(1, 1)
	}
	retried.W = 1
	a.write(0, retried, "")
	a.expect(countOf(141))
	a.write(1, a.replacement(late, 300), "")
	a.expect(countOf(341))
}

// replacementsHaveOneTime sends two replacements in the same millisecond, to a key so busy that each is merged before
// it is stored. A third one, which has seen neither, must remove the value of the one that has won.
func replacementsHaveOneTime(a *account) {
	a.create(countOf(500))
	first, second, late := a.context(0), a.context(0), a.context(0)
	for range writesBeyondPast {
		a.add(0, 1)
	}
	requests := []coordinator.WriteRequest{a.replacement(first, 20), a.replacement(second, 100)}
	errs := make([]error, len(requests))
	var wg sync.WaitGroup
	for i, req := range requests {
		wg.Go(func() { _, errs[i] = a.TryWrite(a.nodes[0], req) })
	}
	wg.Wait()
	a.Must(errors.Join(errs...))
	a.add(0, 1)
	a.write(0, a.replacement(late, 300), "")
	a.expect(countOf(300 + writesBeyondPast + 1))
}

// stopMergingDeletes activates the same rules in a module that declares no features. A change then wins over a delete.
func (a *account) stopMergingDeletes() {
	module, _ := a.opts.Builtins("json-merge")
	module = bytes.ReplaceAll(module, []byte("dynamo_features_v1"), []byte("hidden_features_v1"))
	upload := schema.Upload{Module: module, Config: []byte(oracle.Rules)}
	a.MustDo(a.Node(a.nodes[0]).Resolvers().Upload(a.Ctx, oracle.Keyspace, upload))
	a.Wait(detectionDelay)
}

// replacementAfterLostDelete replaces a value that has won over a delete, on one side of a network partition. On the
// other side, another change has won over the same delete.
func replacementAfterLostDelete(a *account) {
	a.stopMergingDeletes()
	a.create(countOf(500))
	first, second := a.context(0), a.context(1)
	a.write(0, a.deletion(a.context(0)), "")
	a.Wait(deliveryTime)
	a.isolateFirst()
	a.Write(a.nodes[0], a.change(first, 503))
	a.Write(a.nodes[1], a.change(second, 504))
	a.add(1, 1) // stores a value that has lost the delete, unlike the ancestor of the two sides
	a.write(0, a.replacement(a.context(0), 20), "")
	a.expect(countOf(20 + 4 + 1))
	a.expectMark("")
}

// deletesWithDetachedContexts deletes a busy key with the contexts of the responses to puts.
func deletesWithDetachedContexts(a *account) {
	for i, mark := range []string{"", "concurrent-delete"} {
		puts := i + 1
		a.key = fmt.Sprint("key-", puts)
		a.create(countOf(500))
		mine, other := a.context(0), a.context(0)
		for range writesBeyondPast {
			a.add(0, 1)
		}
		for n := range puts {
			mine = a.write(0, a.change(mine, 501+n), "").Token
		}
		a.write(0, a.deletion(other), "")
		a.write(0, a.deletion(mine), mark)
		if mark == "" {
			a.expect(countOf(writesBeyondPast))
		}
	}
}

func lateDeleteAfterRevert(c *counter) {
	c.put(0, c.get(0, 0), 500)
	before := c.mark()
	c.put(0, c.get(0, 500), 1400)
	late := c.get(0, 1400)
	c.correct(0, "revert_to="+before, schema.CorrectionChanged)
	c.increment(0, 500, 3)
	c.send(0, oracle.Request{Method: http.MethodDelete, Context: late}, http.StatusNoContent)
	c.expectHealed(503)
}

func (c *counter) replace(via, count int) {
	q := putRequest("", count)
	q.IfMatch = "*"
	c.send(via, q, http.StatusNoContent)
}

func redoKeepsReplacement(c *counter) {
	c.damage()
	c.replace(0, 100)
	c.outcome(0, "redo_since=2")
	c.expectHealed(100)
}

func redoIsOvertakenByReplacement(c *counter) {
	c.damage()
	c.overtaken("redo_since=2", func() { c.replace(0, 100) })
	c.expectHealed(100)
}
