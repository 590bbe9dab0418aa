package drill

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dynamo/node/cluster/peer"
	"dynamo/node/model/wire"
	"dynamo/node/schema"
	"dynamo/sim"
	"dynamo/sim/oracle"
)

// correctionDrills run reverts and redos beside each other, and beside other writes.
func correctionDrills() []Drill {
	return []Drill{
		counterDrill("reverts-at-once", revertsAtOnce, withInterceptionAndLongContexts),
		counterDrill("reverts-at-once-siblings", inKeyspace("siblings", revertsAtOnce), withInterceptionAndLongContexts),
		counterDrill("reverts-at-once-lww", inKeyspace("lww", revertsAtOnce), withInterceptionAndLongContexts),
		{"reverts-through-fallbacks", oracle.ExactlyOnce, 5, onCounter(withAncestors, revertsAtOnce), withInterceptionAndLongContexts},
		counterDrill("revert-is-overtaken", revertIsOvertaken, withInterceptionAndLongContexts),
		counterDrill("revert-beside-writes", revertBesideWrites, withInterceptionAndLongContexts),
		counterDrill("revert-after-condition", revertAfterCondition, withInterceptionAndLongContexts),
		counterDrill("revert-with-condition", revertWithCondition, withInterceptionAndLongContexts),
		counterDrill("revert-with-condition-siblings", inKeyspace("siblings", revertWithCondition), withInterceptionAndLongContexts),
		counterDrill("revert-with-condition-lww", inKeyspace("lww", revertWithCondition), withInterceptionAndLongContexts),
		counterDrill("revert-of-unmerged-key", revertOfUnmergedKey, withInterceptionAndLongContexts),
		counterDrill("revert-beside-conditions", withOptions(`{"conflict":"siblings","ancestors":true}`, revertBesideConditions), withInterceptionAndLongContexts),
		counterDrill("revert-beside-unvoted-conditions", withOptions(`{"conflict":"siblings","ancestors":true,"n":2}`, revertBesideConditions), withInterceptionAndLongContexts),
		counterDrill("corrections-in-partition", correctionsInPartition, withInterceptionAndLongContexts),
		counterDrill("redos-at-once", redosAtOnce, withInterceptionAndLongContexts),
		counterDrill("redo-is-overtaken", redoIsOvertaken, withInterceptionAndLongContexts),
		counterDrill("redo-after-revert", redoAfterRevert, withInterceptionAndLongContexts),
		counterDrill("corrections-beside-writers", correctionsBesideWriters, withInterceptionAndLongContexts),
	}
}

// withOptions moves the counter to a keyspace with the given JSON options.
func withOptions(options string, play func(*counter)) func(*counter) {
	return func(c *counter) {
		c.request(0, http.MethodPut, "/v1/keyspaces/other", options, http.StatusCreated)
		c.Wait(detectionDelay)
		c.path = "/v1/kv/other/k"
		play(c)
	}
}

// outcome sends a correction and repeats it after a 503, as the command does. It returns the outcome.
func (c *counter) outcome(via int, query string) string {
	q := oracle.Request{Method: http.MethodPost, Path: c.historyPath() + "?timeout=5s&" + query}
	r := q.Send(c.Ctx, c.Cluster, c.nodes[via])
	for retries := 0; r.Status == http.StatusServiceUnavailable && retries < 3; retries++ {
		r = q.Send(c.Ctx, c.Cluster, c.nodes[via])
	}
	var got schema.Correction
	if r.Status != http.StatusOK || json.Unmarshal(r.Body, &got) != nil {
		c.Errorf("%s via %s: got %v, want 200", query, c.nodes[via], r)
	}
	return got.Outcome
}

// atOnce sends the corrections concurrently, through the nodes in turn. It returns how many report a change.
func (c *counter) atOnce(queries ...string) int {
	var changed atomic.Int32
	var requests sync.WaitGroup
	for i, query := range queries {
		requests.Go(func() {
			if c.outcome(i%len(c.nodes), query) == schema.CorrectionChanged {
				changed.Add(1)
			}
		})
	}
	requests.Wait()
	return int(changed.Load())
}

// overtaken sends a correction through the last node, and runs steps between its read and its write.
func (c *counter) overtaken(query string, steps func()) (outcome string) {
	c.overtake(func(via int) { outcome = c.outcome(via, query) }, steps)
	return outcome
}

// overtake is like overtaken, for a correction that send makes.
func (c *counter) overtake(send func(via int), steps func()) {
	last := len(c.nodes) - 1
	h := hold{make(chan struct{}), make(chan struct{})}
	var held atomic.Bool
	c.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
		if r.From == c.nodes[last] && r.Message.Kind() == wire.KindChange {
			if held.CompareAndSwap(false, true) {
				close(h.arrived)
			}
			<-h.released
		}
		return r.Send()
	})
	defer c.Intercept(nil)
	var request sync.WaitGroup
	defer request.Wait()
	defer close(h.released)
	request.Go(func() { send(last) })
	select {
	case <-h.arrived:
		steps()
	case <-time.After(c.limits.MaxTimeout):
		c.Fatalf("the correction has not been forwarded")
	}
}

// count returns the count that a read shows.
func (c *counter) count(via int) int {
	var got struct{ Count int }
	r := c.send(via, oracle.Request{Method: http.MethodGet}, http.StatusOK)
	if r.Status == http.StatusOK {
		c.Must(json.Unmarshal(r.Body, &got))
	}
	return got.Count
}

// revertsAtOnce sends reverts to one time, to two times with one value, and to times with different values.
func revertsAtOnce(c *counter) {
	c.put(0, c.get(0, 0), 100)
	first, second, third := c.mark(), c.mark(), c.mark()
	c.put(0, c.get(0, 100), 1000)
	if changed := c.atOnce(slices.Repeat([]string{"w=all&revert_to=" + first}, 6)...); changed != 1 {
		c.Errorf("%d of 6 reverts to one time report a change, want 1", changed)
	}
	c.put(1, c.get(1, 100), 1000)
	c.correct(2, "revert_to="+first, schema.CorrectionAlreadyReverted)
	c.atOnce("revert_to="+second, "revert_to="+third, "revert_to="+second, "revert_to="+third)

	var queries []string
	counts := []int{100, 110, 130, 170, 250, 2000}
	for i := range counts[1:] {
		queries = append(queries, "revert_to="+c.mark())
		c.put(0, c.get(0, counts[i]), counts[i+1])
	}
	c.atOnce(queries...)
	if got := c.count(1); !slices.Contains(counts[:len(queries)], got) {
		c.Errorf("the count is %d, which it was at none of the times", got)
	}
}

// revertIsOvertaken lets another revert take effect after a revert has read the key.
func revertIsOvertaken(c *counter) {
	c.put(0, c.get(0, 0), 100)
	first := c.mark()
	c.put(0, c.get(0, 100), 200)
	second := c.mark()
	c.put(0, c.get(0, 200), 1000)
	c.overtaken("revert_to="+first, func() { c.correct(0, "revert_to="+second, schema.CorrectionChanged) })
	c.expectHealed(100)
}

// revertBesideWrites keeps the changes that clients make after a revert has read the key.
func revertBesideWrites(c *counter) {
	c.put(0, c.get(0, 0), 100)
	before := c.mark()
	c.put(0, c.get(0, 100), 1000)
	c.overtaken("revert_to="+before, func() { c.increment(0, 1000, 3) })
	c.expectHealed(103)
}

// revertAfterCondition sells from a stock after a revert has read it. The buyer's condition does not hold
// for the restored value, so the sale must not be applied to that.
func revertAfterCondition(c *counter) {
	c.put(0, c.get(0, 0), 1)
	before := c.mark()
	c.put(0, c.get(0, 1), 1000)
	c.overtaken("revert_to="+before, func() {
		q := putRequest("", 990)
		q.IfMatch = c.read(0, 1000).ETag
		c.send(0, q, http.StatusNoContent)
	})
	c.expectHealed(1)
}

// revertWithCondition changes a key after a client has seen it: before its revert, and between that one's read and vote.
func revertWithCondition(c *counter) {
	revert := func(via int, query string, q oracle.Request, status int) {
		q.Method, q.Path = http.MethodPost, c.historyPath()+"?timeout=5s&"+query
		if r := q.Send(c.Ctx, c.Cluster, c.nodes[via]); r.Status != status {
			c.Errorf("%s with the condition %s%s: got %v, want %d", query, q.IfMatch, q.IfNoneMatch, r, status)
		}
	}
	c.put(0, c.get(0, 0), 100)
	first, second := "revert_to="+c.mark(), "revert_to="+c.mark()
	c.put(0, c.get(0, 100), 1000)
	seen := oracle.Request{IfMatch: c.read(0, 1000).ETag}
	absent := oracle.Request{IfNoneMatch: "*"}
	c.put(0, c.get(0, 1000), 1001)
	revert(1, first, seen, http.StatusPreconditionFailed)
	revert(1, first+"&dry_run=true", seen, http.StatusPreconditionFailed)
	revert(1, first, absent, http.StatusPreconditionFailed)
	revert(1, "redo_since=1", seen, http.StatusBadRequest)

	seen.IfMatch = c.read(0, 1001).ETag
	c.overtake(func(via int) { revert(via, first, seen, http.StatusPreconditionFailed) }, func() { c.put(0, c.get(0, 1001), 1002) })

	seen.IfMatch = c.read(0, 1002).ETag
	revert(2, first, seen, http.StatusOK)
	c.put(0, c.get(0, 100), 101)
	revert(1, first, seen, http.StatusOK) // a retry
	c.send(0, oracle.Request{Method: http.MethodDelete, Context: c.get(0, 101)}, http.StatusNoContent)
	revert(2, second, absent, http.StatusOK)
	c.get(1, 100)
}

// revertOfUnmergedKey repeats the revert of a key whose siblings had no exact merge. The context of such a
// read is marked, which must not change the id of the revert.
func revertOfUnmergedKey(c *counter) {
	c.put(0, c.get(0, 0), 1)
	before := c.mark()
	c.loseSales(1, 1)
	c.split()
	for via := range 2 { // each side resolves the siblings by itself
		siblings := c.request(via, http.MethodGet, c.path+"?r=1&resolve=false", "", http.StatusMultipleChoices)
		c.put(via, siblings.Context, 10+via)
	}
	c.heal()
	if r := c.send(0, oracle.Request{Method: http.MethodGet}, http.StatusMultipleChoices); r.ResolverError != "history_missing" {
		c.Fatalf("the key answers %v, want history_missing", r)
	}
	c.correct(0, "revert_to="+before, schema.CorrectionChanged)
	c.increment(1, 1, 5)
	c.correct(2, "revert_to="+before, schema.CorrectionAlreadyReverted)
	c.get(0, 6)
}

// whileWriting runs steps while a client of each node calls write in a loop.
func (c *counter) whileWriting(write func(via int), steps func()) {
	var done atomic.Bool
	var clients sync.WaitGroup
	defer clients.Wait()
	defer done.Store(true)
	c.Network.SetFaults(peer.Faults{MinDelay: time.Millisecond, MaxDelay: 3 * time.Millisecond})
	for via := range c.nodes {
		clients.Go(func() {
			pauses := rand.New(rand.NewPCG(c.opts.Seed, uint64(via)))
			for !done.Load() && !c.report.violated() {
				write(via)
				time.Sleep(time.Duration(pauses.Int64N(int64(5 * time.Millisecond))))
			}
		})
	}
	c.Wait(20 * time.Millisecond)
	steps()
}

// revertBesideConditions reverts a key whose clients write only with If-Match, and cannot handle siblings.
func revertBesideConditions(c *counter) {
	c.put(0, c.get(0, 0), 5000)
	times := []string{c.mark(), c.mark(), c.mark(), c.mark()}
	c.query = ""
	buy := func(via int) {
		var stock struct{ Count int }
		r := c.send(via, oracle.Request{Method: http.MethodGet}, http.StatusOK)
		if json.Unmarshal(r.Body, &stock) == nil && r.Status == http.StatusOK {
			q := putRequest("", stock.Count-1)
			q.Path, q.IfMatch = c.path, r.ETag
			q.Send(c.Ctx, c.Cluster, c.nodes[via]) // it may lose
		}
	}
	c.whileWriting(buy, func() {
		for i, at := range times {
			c.outcome(i%len(c.nodes), "revert_to="+at)
			c.Wait(30 * time.Millisecond)
		}
	})
	c.count(0)
}

// correctionsInPartition asks both sides. The small side must refuse whatever the quorums, also if its own
// copy needs no correction.
func correctionsInPartition(c *counter) {
	c.put(0, c.get(0, 0), 1)
	early := c.mark()
	c.breakRules()
	c.loseSales(1, 3)
	c.increment(0, 4, 1)
	c.rollBack(0)
	late := c.mark()
	c.split()
	c.increment(1, 5, 1)
	for _, query := range []string{"revert_to=" + early, "revert_to=" + late, "redo_since=2"} {
		c.request(0, http.MethodPost, c.historyPath()+"?r=1&w=1&"+query, "", http.StatusServiceUnavailable)
	}
	c.correct(1, "r=2&redo_since=2", schema.CorrectionChanged)
	c.increment(0, 5, 1)
	c.heal()
	c.expectHealed(10)
}

// damage lets wrong rules lose 3 of 6 sales after a count of 1, and rolls them back. The key then has a count
// of 5 instead of 8. It returns times before the damage, and after 2 of the lost sales.
func (c *counter) damage() (before, during string) {
	c.put(0, c.get(0, 0), 1)
	c.Wait(2 * schema.RedoMargin)
	before = c.mark()
	c.Wait(2 * schema.RedoMargin)
	c.breakRules()
	c.loseSales(1, 2)
	during = c.mark()
	c.loseSales(3, 1)
	c.increment(0, 4, 1)
	c.rollBack(0)
	return before, during
}

// redosAtOnce sends redos that name different versions, and so are different writes.
func redosAtOnce(c *counter) {
	c.damage()
	// No node gets the same request twice, because those would share one result.
	if changed := c.atOnce(slices.Repeat([]string{"redo_since=2", "redo_since=1"}, 3)...); changed != 1 {
		c.Errorf("%d of 6 redos report a change, want 1", changed)
	}
	c.expectHealed(8)
}

// redoIsOvertaken lets another redo, and then a revert, take effect after a redo has read the key.
func redoIsOvertaken(c *counter) {
	before, _ := c.damage()
	c.overtaken("redo_since=1", func() { c.correct(0, "redo_since=2", schema.CorrectionChanged) })
	c.get(0, 8)

	c.breakRules()
	c.loseSales(8, 2)
	c.increment(0, 10, 1)
	c.rollBack(0)
	c.overtaken("redo_since=4", func() { c.correct(0, "revert_to="+before, schema.CorrectionChanged) })
	c.expectHealed(1)
}

// redoAfterRevert redoes a key that was reverted to before the damage, to a time whose value the revert has
// merged rightly, and to a time whose stored value is wrong.
func redoAfterRevert(c *counter) {
	before, during := c.damage()
	damaged := c.mark()
	c.correct(0, "revert_to="+before, schema.CorrectionChanged)
	c.increment(1, 1, 1)
	c.correct(2, "redo_since=2", schema.CorrectionUnchanged)
	c.get(0, 2)
	for _, revert := range []struct {
		to    string
		right int
	}{{during, 5}, {damaged, 8}} {
		c.correct(0, "revert_to="+revert.to, schema.CorrectionChanged)
		c.send(1, incrementRequest(fmt.Sprint("sale-", revert.right)), http.StatusNoContent)
		c.outcome(2, "redo_since=2")
		c.get(0, revert.right+1)
		c.correct(1, "redo_since=2", schema.CorrectionUnchanged)
	}
}

// correctionsBesideWriters redoes a key that is never idle, so that no ETag would stay valid for long enough.
func correctionsBesideWriters(c *counter) {
	c.damage()
	var sent atomic.Int64
	sell := func(via int) {
		c.send(via, incrementRequest(fmt.Sprintf("till-%d/%d", via, sent.Add(1))), http.StatusNoContent)
	}
	c.whileWriting(sell, func() { c.atOnce("redo_since=2", "redo_since=1", "redo_since=2") })
	c.expectHealed(8 + int(sent.Load()))
}
