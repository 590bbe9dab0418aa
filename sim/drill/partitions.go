package drill

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"path"
	"time"

	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/sim"
	"dynamo/sim/mirror"
	"dynamo/sim/oracle"
)

// partitionDrills lists the drills in which deferred writes and long replays meet other features.
func partitionDrills() []Drill {
	longSettle := func(o *sim.Options) {
		o.Config.Limits.ContextLifetime, o.Config.Limits.SettleAfter = time.Hour, 2*time.Hour
	}
	return []Drill{
		counterDrill("operation-meets-deferred-write", operationMeetsDeferredWrite, nil),
		counterDrill("bundle-of-merged-bases", bundleOfMergedBases, longSettle),
		counterDrill("deferred-write-in-listings", deferredWriteInListings, longSettle),
		counterDrill("deferred-write-is-watched", deferredWriteIsWatched, longSettle),
		counterDrill("crash-during-replay", crashDuringReplay, func(o *sim.Options) { longSettle(o); o.Interceptable = true }),
		counterDrill("fork-outlives-disk", forkOutlivesDisk, longSettle),
		counterDrill("context-outlives-disk", contextOutlivesDisk, longSettle),
		counterDrill("unmerged-key-is-counted", unmergedKeyIsCounted, func(o *sim.Options) { o.Config.Limits.HistoryBytes = 1 }),
	}
}

// deferOneWrite leaves node 0 cut off with a count of 1, and a deferred write whose client has read an
// operation of the other side. The exact count is 3.
func (c *counter) deferOneWrite() {
	c.put(0, c.get(0, 0), 1)
	c.split()
	c.send(1, incrementRequest("a/1"), http.StatusNoContent)
	c.put(0, c.get(1, 2), 3)
}

// operationMeetsDeferredWrite retries an operation on the side that has its effect only in a deferred
// write.
func operationMeetsDeferredWrite(c *counter) {
	c.deferOneWrite()
	c.send(0, incrementRequest("a/1"), http.StatusNoContent)
	c.get(0, 2)
	c.heal()
	c.expectHealed(3)
}

// bundleOfMergedBases defers enough writes for a bundle. Their clients have read a merged value that
// no version stores.
func bundleOfMergedBases(c *counter) {
	equalChanges(c)
	c.split()
	c.increment(0, 9, 1)
	c.increment(1, 9, writesToEvictPast)
	const forked = 9 + writesToEvictPast
	for _, token := range []string{c.get(1, forked), c.get(1, forked)} {
		c.put(1, token, forked+1)
	}
	writes := 2 * c.limits.MaxSiblings
	for range writes {
		c.put(0, c.get(1, forked+2), forked+3)
	}
	c.get(0, 10)
	c.heal()
	c.expectHealed(forked + 3 + writes)
}

// deferredWriteInListings reads a key with a deferred write in all other ways than by GET.
func deferredWriteInListings(c *counter) {
	c.deferOneWrite()
	c.increment(0, 1, 1)
	list := "/v1/kv/" + oracle.Keyspace
	request := func(q oracle.Request, status int, answer any) {
		r := q.Send(c.Ctx, c.Cluster, c.nodes[0])
		if r.Status != status {
			c.Errorf("%s %s: got %v, want %d", q.Method, q.Path, r, status)
		} else if answer != nil {
			if err := json.Unmarshal(r.Body, answer); err != nil {
				c.Errorf("%s %s: %v", q.Method, q.Path, err)
			}
		}
	}
	expect := func(what string, r oracle.Response) {
		if r.Deferred != 1 || string(r.Body) != `{"count":2}` {
			c.Errorf("%s has %s with %d deferred, want a count of 2 with 1 deferred", what, r.Body, r.Deferred)
		}
	}
	var line oracle.Response
	get := fmt.Appendf(nil, `{"op":"get","key":%q}`, path.Base(c.path))
	request(oracle.Request{Method: http.MethodPost, Path: list + "?r=1", ContentType: "application/x-ndjson", Body: get}, http.StatusOK, &line)
	expect("the batch", line)
	var page struct{ Keys [1]oracle.Response }
	request(oracle.Request{Method: http.MethodGet, Path: list + "?r=1&values=true"}, http.StatusOK, &page)
	expect("the listing", page.Keys[0])
	request(oracle.Request{Method: http.MethodGet, Path: list + "?r=1&values=true&sloppy=false"}, http.StatusServiceUnavailable, nil)
	var explanation struct{ Result struct{ Deferred []string } }
	request(oracle.Request{Method: http.MethodGet, Path: "/v1/explain" + c.path[len("/v1/kv"):]}, http.StatusOK, &explanation)
	if got := explanation.Result.Deferred; len(got) != 1 {
		c.Errorf("explain shows the deferred siblings %q, want one", got)
	}
	c.query += "&return=value"
	if r := c.send(0, incrementRequest("b/1"), http.StatusOK); r.Deferred != 1 || string(r.Body) != `{"count":3}` {
		c.Errorf("return=value has %s with %d deferred, want a count of 3 with 1 deferred", r.Body, r.Deferred)
	}
	c.heal()
	c.expectHealed(5)
}

// deferredWriteIsWatched has a watcher on the side with a quorum, where a write is deferred. No client
// reads the key after the partition.
func deferredWriteIsWatched(c *counter) {
	c.put(0, c.get(0, 0), 1)
	m := &mirror.Mirror{Keyspace: oracle.Keyspace}
	w := &watcher{stage: c.stage, mirror: m, disconnect: func() {}}
	w.connect(c.nodes[1])
	defer w.disconnect()
	c.split()
	c.send(0, incrementRequest("a/1"), http.StatusNoContent)
	c.put(1, c.get(0, 2), 3)
	c.Wait(detectionDelay)
	c.heal()
	c.Wait(2 * detectionDelay)
	differences, err := m.Compare(c.Ctx, c.Node(c.nodes[1]))
	c.Must(err)
	if len(differences) > 0 {
		c.Errorf("the mirror differs: %s", differences[0])
	}
	c.expectHealed(3)
}

// crashDuringReplay cuts the power of the node that is replaying a long fork, after it has stored a
// step. Slow links make the replay long, as long as the node cannot fetch the whole side at once.
func crashDuringReplay(c *counter) {
	const shared = 900
	c.put(0, c.get(0, 0), 1)
	c.splitWithoutMajority()
	for via := range 2 {
		for i := range shared {
			c.send(via, incrementRequest(fmt.Sprint("a/", i)), http.StatusNoContent)
		}
		c.increment(via, 1+shared, 3-via) // node 0 replays the other side
	}
	for _, other := range c.nodes[1:] {
		c.slow(c.nodes[0], other, 200*time.Millisecond, 200*time.Millisecond, 0)
	}
	c.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
		m, isHistory := r.Message.(*wire.History)
		wholeSide := isHistory && m.Values && m.Dots.Exceeds(shared/2)
		if wholeSide || r.Message.Kind() == wire.KindHistoryBatch {
			return nil, &problem.Error{Code: problem.Overloaded}
		}
		return r.Send()
	})
	c.Heal()
	c.query = "?r=2"
	c.Until(sim.ConvergeTimeout, "a replay stores a step", func() bool {
		r := oracle.Request{Method: http.MethodGet, Path: c.path + c.query}.Send(c.Ctx, c.Cluster, c.nodes[0])
		if r.Status == http.StatusMultipleChoices {
			c.Errorf("GET during the replay: %v", r)
		}
		return c.Node(c.nodes[0]).Requests().MergeStats().ReplaySteps > 0
	})
	c.PowerCut(c.nodes[0])
	c.Intercept(nil)
	c.heal()
	c.expectHealed(1 + shared + 5)
	c.correct(1, "redo_since=1", "unchanged") // the steps of the replay are checkpoints in no usual order
}

// unmergedKeyIsCounted loses the history of a fork. The pass behind dynamo_unmerged_keys must count
// the key until a client has resolved it.
func unmergedKeyIsCounted(c *counter) {
	c.put(0, c.get(0, 0), 1)
	c.split()
	for via := range 2 {
		c.increment(via, 1, writesToEvictPast)
	}
	c.awaitTrimming()
	c.heal()
	expect := func(want bool) {
		if unmerged, _ := c.Node(c.nodes[0]).Requests().Checkpoint(c.Ctx, oracle.Keyspace, []byte(path.Base(c.path))); unmerged != want {
			c.Errorf("the background pass counts the key as unmerged: %v, want %v", unmerged, want)
		}
	}
	expect(true)
	c.put(1, c.send(1, oracle.Request{Method: http.MethodGet}, http.StatusMultipleChoices).Context, 100)
	expect(false)
}

// forkAndHeal has node 0 take writes of which no other node hears until the network heals. It returns
// the count, and a context that the other side issued for the count old.
func (c *counter) forkAndHeal() (count int, token string, old int) {
	c.put(0, c.get(0, 0), 1)
	c.split()
	c.increment(0, 1, writesToEvictPast)
	c.increment(1, 1, 2*writesToEvictPast)
	old = 1 + 2*writesToEvictPast
	token = c.get(1, old)
	c.heal()
	c.Wait(detectionDelay)
	return old + writesToEvictPast, token, old
}

// forkOutlivesDisk replaces the disk of the lone side after the partition, before anybody has read the key.
func forkOutlivesDisk(c *counter) {
	count, _, _ := c.forkAndHeal()
	c.wipe(c.nodes[0])
	c.heal()
	c.expectHealed(count)
}

// contextOutlivesDisk sends a write whose context is older than the merge, while the lone side gets a new
// disk. The write could be the retry of any version of that side.
func contextOutlivesDisk(c *counter) {
	count, token, old := c.forkAndHeal()
	c.send(1, incrementRequest("a/1"), http.StatusNoContent)
	c.PowerCut(c.nodes[0])
	c.Wipe(c.nodes[0])
	c.Wait(detectionDelay)
	c.query = ""
	c.put(1, token, old+1)
	c.heal()
	c.expectHealed(count + 2)
}
