package drill

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strings"
	"time"

	"dynamo/node/model/wire"
	"dynamo/node/schema"
	"dynamo/sim"
	"dynamo/sim/oracle"
)

// undoDrills check earlier values, reverts, purges and redos together with the other features.
func undoDrills() []Drill {
	settle := func(lifetime, after time.Duration) func(*sim.Options) {
		return func(o *sim.Options) {
			o.Config.Limits.ContextLifetime, o.Config.Limits.SettleAfter, o.Interceptable = lifetime, after, true
		}
	}
	long := settle(time.Hour, 2*time.Hour)
	return []Drill{
		counterDrill("redo-with-wrong-clocks", redoWithWrongClocks, long),
		counterDrill("redo-of-deferred-writes", redoOfDeferredWrites, long),
		counterDrill("redo-of-conditional-writes", redoOfConditionalWrites, long),
		counterDrill("redo-outlives-request", redoOutlivesRequest, long),
		counterDrill("redo-after-collapse", redoAfterCollapse, settle(time.Minute, 70*time.Second)),
		counterDrill("redo-of-old-version", redoOfOldVersion, settle(10*time.Minute, 11*time.Minute)),
		counterDrill("history-marks-concurrent-writes", historyMarksConcurrentWrites, long),
		counterDrill("history-after-collection", historyAfterCollection, nil),
		counterDrill("purge-covers-proposal", purgeCoversProposal, long),
		{"history-of-leaving-owners", oracle.ExactlyOnce, 6, onCounter(withAncestors, historyOfLeavingOwners), long},
		{"redo-with-expiry", oracle.ExactlyOnce, 3, onCounter(`{"ancestors":true,"ttl":"30s"}`, redoWithExpiry), long},
		counterDrill("revert-of-deadline", revertOfDeadline, long),
		counterDrill("revert-of-deadline-lww", inKeyspace("lww", revertOfDeadline), long),
		counterDrill("revert-and-purge", revertAndPurge, long),
		counterDrill("revert-and-purge-lww", inKeyspace("lww", revertAndPurge), long),
		counterDrill("revert-and-purge-siblings", inKeyspace("siblings", revertAndPurge), long),
		counterDrill("siblings-at-a-time", inKeyspace("siblings", siblingsAtATime), long),
	}
}

// inKeyspace moves the counter to a keyspace with ancestors and the given policy.
func inKeyspace(policy string, play func(*counter)) func(*counter) {
	return func(c *counter) {
		c.request(0, http.MethodPut, "/v1/keyspaces/other", fmt.Sprintf(`{"conflict":%q,"ancestors":true}`, policy), http.StatusCreated)
		c.Wait(detectionDelay)
		c.path = "/v1/kv/other/k"
		play(c)
	}
}

func (c *counter) request(via int, method, target, body string, status int) oracle.Response {
	q := oracle.Request{Method: method, Path: target}
	if body != "" {
		q.Body = []byte(body)
	}
	r := q.Send(c.Ctx, c.Cluster, c.nodes[via])
	if r.Status != status {
		c.Errorf("%s %s via %s: got %v, want %d", method, target, c.nodes[via], r, status)
	}
	return r
}

func (c *counter) historyPath() string { return strings.Replace(c.path, "/kv/", "/history/", 1) }

// mark returns a time that lies between the earlier writes and the later ones.
func (c *counter) mark() string {
	c.Wait(5 * time.Millisecond)
	t := c.opts.Now().UTC().Format(time.RFC3339Nano)
	c.Wait(5 * time.Millisecond)
	return t
}

// breakRules activates a resolver that keeps only the largest of concurrent counts.
func (c *counter) breakRules() {
	c.request(0, http.MethodPut, "/v1/keyspaces/"+oracle.Keyspace+"/resolver?check=warn", `{"count":"max","items":"set"}`, http.StatusOK)
	c.Wait(2 * detectionDelay)
}

func (c *counter) rollBack(via int) {
	c.request(via, http.MethodPost, "/v1/keyspaces/"+oracle.Keyspace+"/resolver/rollback", `{"version":1}`, http.StatusOK)
	c.Wait(2 * detectionDelay)
}

// loseSales has two clients add 1 concurrently, several times. The wrong rules count one of them.
func (c *counter) loseSales(from, times int) {
	for i := 0; i < times && !c.report.violated(); i++ {
		first, second := c.get(0, from+i), c.get(1, from+i)
		c.put(0, first, from+i+1)
		c.put(1, second, from+i+1)
	}
}

// correct sends a revert or a redo, and checks that it is certain of its outcome.
func (c *counter) correct(via int, query, outcome string) {
	var got schema.Correction
	r := c.request(via, http.MethodPost, c.historyPath()+"?"+query, "", http.StatusOK)
	if err := json.Unmarshal(r.Body, &got); r.Status == http.StatusOK && (err != nil || got.Outcome != outcome || got.UnknownBases > 0) {
		c.Errorf("%s via %s: got %s, want %s", query, c.nodes[via], r.Body, outcome)
	}
}

// redo checks that the key is listed as changed, and that one redo gives it the right count.
func (c *counter) redo(via, want int) {
	var status schema.ResolverStatus
	c.Must(json.Unmarshal(c.request(via, http.MethodGet, "/v1/keyspaces/"+oracle.Keyspace+"/resolver", "", http.StatusOK).Body, &status))
	for _, v := range status.History {
		if v.Version == 2 {
			c.expectChanged(via, v.Time.Add(-schema.RedoMargin).UTC().Format(time.RFC3339Nano))
		}
	}
	c.correct(via, "redo_since=2&dry_run=true", schema.CorrectionWouldChange)
	c.correct(via, "redo_since=2", schema.CorrectionChanged)
	c.get(via, want)
	c.correct(via, "redo_since=2", schema.CorrectionUnchanged)
}

func (c *counter) expectChanged(via int, since string) {
	var page schema.ChangedKeys
	target := path.Dir(c.historyPath()) + "?prefix=" + path.Base(c.path) + "&since=" + since
	c.Must(json.Unmarshal(c.request(via, http.MethodGet, target, "", http.StatusOK).Body, &page))
	if len(page.Keys) != 1 || page.Next != nil {
		c.Errorf("GET %s lists %d keys, want 1 on a single page", target, len(page.Keys))
	}
}

// expectAt checks the count at a time. A count of 0 stands for no value.
func (c *counter) expectAt(via int, at string, want int) {
	if want == 0 {
		c.request(via, http.MethodGet, c.historyPath()+"?at="+at, "", http.StatusNotFound)
		return
	}
	r := c.request(via, http.MethodGet, c.historyPath()+"?at="+at, "", http.StatusOK)
	if r.Status == http.StatusOK && (!bytes.Equal(r.Body, c.padded(putRequest("", want).Body)) || r.Context != "") {
		c.Errorf("the value at %s is %s with the context %q, want a count of %d without one", at, r.Body, r.Context, want)
	}
}

// expectGone checks that the value at a time can be neither read nor restored.
func (c *counter) expectGone(via int, at string) {
	c.request(via, http.MethodGet, c.historyPath()+"?at="+at, "", http.StatusGone)
	c.request(via, http.MethodPost, c.historyPath()+"?revert_to="+at, "", http.StatusGone)
}

func (c *counter) versions(via int, query string) (h schema.KeyHistory) {
	c.Must(json.Unmarshal(c.request(via, http.MethodGet, c.historyPath()+query, "", http.StatusOK).Body, &h))
	return h
}

// redoWithWrongClocks activates the wrong resolver through a node whose clock is far ahead. The last
// writes go through one whose clock is behind.
func redoWithWrongClocks(c *counter) {
	c.put(0, c.get(0, 0), 1)
	c.SetClock(c.nodes[0], 10*time.Minute, 0)
	c.Wait(3 * sweepDelay)
	c.breakRules()
	c.loseSales(1, 10)
	damaged := c.mark()
	c.SetClock(c.nodes[0], 0, 0)
	c.Wait(3 * sweepDelay)
	c.SetClock(c.nodes[1], -10*time.Minute, 0)
	c.Wait(3 * sweepDelay)
	c.increment(1, 11, 2)
	c.rollBack(1)
	c.redo(1, 23)
	c.expectAt(1, damaged, 11)
}

// redoOfDeferredWrites defers enough writes for a bundle while the wrong resolver is active. Their
// clients have read a wrong merge that no version stores.
func redoOfDeferredWrites(c *counter) {
	c.put(0, c.get(0, 0), 1)
	c.breakRules()
	c.loseSales(1, 4)
	before := c.mark()
	c.split()
	c.increment(0, 5, 1)
	c.increment(1, 5, writesToEvictPast)
	const forked = 5 + writesToEvictPast
	for _, token := range []string{c.get(1, forked), c.get(1, forked)} {
		c.put(1, token, forked+1)
	}
	writes := 2 * c.limits.MaxSiblings
	for range writes {
		c.put(0, c.get(1, forked+1), forked+2)
	}
	c.request(0, http.MethodGet, c.historyPath()+"?r=1&at="+before, "", http.StatusServiceUnavailable)
	c.Wait(2 * detectionDelay)
	c.heal()
	c.Wait(detectionDelay)
	c.get(0, forked+2)
	c.rollBack(0)
	c.redo(0, 9+1+writesToEvictPast+2+writes)
	c.expectAt(2, before, 5)
}

// redoOfConditionalWrites corrects a key between conditional writes, which must notice the correction.
func redoOfConditionalWrites(c *counter) {
	putIf := func(etag string, count, status int) {
		q := putRequest("", count)
		q.IfMatch, q.IdempotencyKey = etag, fmt.Sprint("put-", count)
		c.send(2, q, status)
	}
	c.put(0, c.get(0, 0), 1)
	c.breakRules()
	c.loseSales(1, 3)
	putIf(c.read(2, 4).ETag, 5, http.StatusNoContent)
	c.rollBack(0)
	stale := c.read(2, 5).ETag
	c.redo(0, 8)
	putIf(stale, 6, http.StatusPreconditionFailed)
	putIf(c.read(2, 8).ETag, 9, http.StatusNoContent)
	c.correct(1, "redo_since=2", schema.CorrectionUnchanged)

	// A second incident needs a redo with the same name and another value.
	c.breakRules()
	c.loseSales(9, 2)
	c.increment(0, 11, 1)
	c.rollBack(0)
	c.correct(1, "redo_since=4", schema.CorrectionChanged)
	c.expectHealed(14)
}

// redoOutlivesRequest gives each request less time than the redo takes.
func redoOutlivesRequest(c *counter) {
	c.put(0, c.get(0, 0), 1)
	c.breakRules()
	c.loseSales(1, 5)
	c.rollBack(0)
	for _, other := range c.nodes[1:] {
		c.slow(c.nodes[0], other, 200*time.Millisecond, 200*time.Millisecond, 0)
	}
	q := oracle.Request{Method: http.MethodPost, Path: c.historyPath() + "?redo_since=2&timeout=50ms"}
	var r oracle.Response
	attempts := 0
	for ; r.Status != http.StatusOK && attempts < 10; attempts++ {
		r = q.Send(c.Ctx, c.Cluster, c.nodes[0])
		c.Wait(time.Second)
	}
	if attempts == 1 || !strings.Contains(string(r.Body), `"changed"`) {
		c.Errorf("attempt %d got %v %s, want 503 at first and then the result", attempts, r, r.Body)
	}
	c.ClearSlow()
	c.get(1, 11)
}

// redoAfterCollapse lets garbage collection merge old siblings with the wrong resolver. They are gone,
// so the redo must fail instead of reporting that nothing has changed.
func redoAfterCollapse(c *counter) {
	c.put(0, c.get(0, 0), 5)
	c.loseSales(5, 1)
	c.Wait(c.limits.SettleAfter - 2*detectionDelay)
	c.breakRules()
	c.Wait(40 * time.Second)
	c.rollBack(0)
	c.get(0, 6)
	c.expectChanged(0, "-1s")
	if r := c.request(0, http.MethodPost, c.historyPath()+"?redo_since=2", "", http.StatusGone); !strings.Contains(r.Detail, "replaced by their merge") {
		c.Errorf("the redo has failed for another reason: %v", r)
	}
}

// redoOfOldVersion corrects the recent merges of a version that was activated before the history begins.
func redoOfOldVersion(c *counter) {
	c.put(0, c.get(0, 0), 5)
	c.breakRules()
	c.Wait(c.limits.ContextLifetime - 5*schema.RedoMargin)
	first := c.mark()
	c.loseSales(5, 2)
	c.put(0, c.get(0, 7), 10)
	c.Wait(3 * schema.RedoMargin)
	second := c.mark()
	c.loseSales(10, 1)
	c.put(0, c.get(0, 11), 20)
	c.Wait(3 * schema.RedoMargin)
	c.rollBack(0)

	c.request(0, http.MethodPost, c.historyPath()+"?redo_since=2", "", http.StatusGone)
	c.correct(0, "redo_since=2&since="+first, schema.CorrectionChanged)
	c.get(0, 23)
	c.correct(1, "redo_since=2&since="+first, schema.CorrectionUnchanged)
	// A later start must not take back the correction of the first two sales.
	c.request(1, http.MethodPost, c.historyPath()+"?redo_since=2&since="+second, "", http.StatusConflict)
	c.get(1, 23)
}

// historyAfterCollection reads and reverts a key whose history and tombstone have been collected.
func historyAfterCollection(c *counter) {
	equalChanges(c)
	early := c.mark()
	c.increment(0, 9, 1)
	c.Wait(4 * settleAfter)
	c.expectGone(0, early)
	quiet := c.mark()
	c.increment(1, 10, writesToEvictPast)
	c.expectAt(2, quiet, 10)
	c.correct(2, "revert_to="+quiet, schema.CorrectionChanged)
	alive := c.mark()
	c.send(0, oracle.Request{Method: http.MethodDelete, Context: c.get(0, 10)}, http.StatusNoContent)
	c.expectAt(1, alive, 10)
	c.Wait(4 * settleAfter)
	c.expectGone(1, alive)
	c.expectAt(1, "-1s", 0)
}

// historyOfLeavingOwners decommissions the nodes that have a key's log, which is not transferred.
func historyOfLeavingOwners(c *counter) {
	leave := func(ids ...string) {
		for _, id := range ids {
			_, err := c.Node(c.nodes[3]).Membership().Leave(c.Ctx, id, false)
			c.Must(err)
		}
		c.exclude(ids...)
		c.awaitMembers()
		c.Wait(detectionDelay)
	}
	c.put(0, c.get(0, 0), 1)
	first := c.mark()
	c.breakRules()
	c.loseSales(1, writesToEvictPast)
	c.rollBack(0)
	leave(c.nodes[1], c.nodes[2])
	c.expectAt(3, first, 1)
	c.redo(3, 1+2*writesToEvictPast)
	leave(c.nodes[0])
	c.expectAt(3, first, 1)
	c.correct(3, "redo_since=2", schema.CorrectionUnchanged)
	if !c.versions(3, "").Complete {
		c.Errorf("the listing is incomplete after all first owners have left")
	}
}

// redoWithExpiry corrects a value that has a deadline, and then the key's next life.
func redoWithExpiry(c *counter) {
	c.breakRules()
	c.put(0, c.get(0, 0), 1)
	c.loseSales(1, 3)
	alive := c.mark()
	c.rollBack(0)
	c.redo(0, 7)
	c.Wait(25 * time.Second) // the redo has not renewed the deadline
	c.get(0, 0)
	c.expectGone(0, alive)
	c.correct(0, "redo_since=2", schema.CorrectionUnchanged)
	expired := c.mark()

	// The first redo is not in the new history, but its receipt remains.
	c.breakRules()
	c.put(0, c.get(0, 0), 1)
	c.loseSales(1, 2)
	c.rollBack(0)
	c.redo(0, 5)
	c.expectAt(1, expired, 0)
	c.expectGone(1, alive)
}

// revertOfDeadline reverts writes that have only extended, shortened, removed or added the deadline.
func revertOfDeadline(c *counter) {
	put := func(ttl string) {
		q := putRequest(c.get(0, 1), 1)
		q.TTL = ttl
		c.send(0, q, http.StatusNoContent)
	}
	c.put(0, c.get(0, 0), 1)
	for _, ttl := range []struct{ before, after string }{{"1h", "2h"}, {"2h", "1h"}, {"1h", ""}, {"", "1h"}} {
		put(ttl.before)
		want := c.read(0, 1).Expires
		at := c.mark()
		put(ttl.after)
		c.correct(1, "revert_to="+at, schema.CorrectionChanged)
		if got := c.read(2, 1).Expires; !got.Equal(want) {
			c.Errorf("after a revert from the TTL %q to %q, the deadline is %v, want %v", ttl.after, ttl.before, got, want)
		}
	}
}

// revertAndPurge restores an overwritten and a deleted value, and then erases them.
func revertAndPurge(c *counter) {
	absent := c.mark()
	c.put(0, c.get(0, 0), 1)
	first := c.mark()
	c.increment(1, 1, writesToEvictPast)
	last := c.mark()
	c.send(2, oracle.Request{Method: http.MethodDelete, Context: c.get(2, 1+writesToEvictPast)}, http.StatusNoContent)
	c.expectChanged(0, last)
	if h := c.versions(0, "?limit=2"); !h.Truncated || !h.Complete || len(h.Versions) != 2 || h.Versions[0].Kind != schema.VersionDelete ||
		!slices.Equal(h.Versions[1].Diff, []schema.ExplainDifference{{Path: "count", Before: "40", After: "41"}}) {
		c.Errorf("the two newest versions are %+v", h)
	}
	c.expectAt(0, absent, 0)
	c.expectAt(1, first, 1)
	c.expectAt(2, last, 1+writesToEvictPast)
	c.correct(0, "revert_to="+absent, schema.CorrectionUnchanged)
	c.correct(0, "w=all&revert_to="+first, schema.CorrectionChanged)
	c.increment(0, 1, 1)
	c.correct(1, "revert_to="+first, schema.CorrectionAlreadyReverted)
	c.get(1, 2)

	c.request(0, http.MethodDelete, c.historyPath(), "", http.StatusNoContent)
	c.get(1, 0)
	purged := c.mark()
	c.expectGone(1, last)
	c.Wait(sweepDelay)
	for via := range c.nodes {
		h := c.versions(via, "")
		showsValue := func(v schema.HistoryVersion) bool {
			return (v.Kind != schema.VersionErased && v.Kind != schema.VersionDelete) || v.Preview != "" || len(v.Diff) > 0
		}
		if h.Complete || slices.ContainsFunc(h.Versions, showsValue) {
			c.Errorf("after the purge, %s lists %+v", c.nodes[via], h)
		}
	}
	c.put(2, c.get(2, 0), 7)
	c.expectAt(0, purged, 0)
	c.expectAt(0, c.mark(), 7)
	c.expectGone(0, last)
}

// historyMarksConcurrentWrites lists 10, its changes to 12 and 13, and then 20. Only at the time of the 13 did the key have
// another value than that of the write.
func historyMarksConcurrentWrites(c *counter) {
	first, second := c.readTenTwice()
	c.mark()
	c.put(0, first, 12)
	c.mark()
	c.put(1, second, 13)
	c.mark()
	c.put(2, c.get(2, 15), 20)
	for limit := 1; limit <= 4; limit++ {
		versions := c.versions(0, fmt.Sprint("?limit=", limit)).Versions
		if len(versions) != limit {
			c.Errorf("got %d versions, want %d", len(versions), limit)
		}
		for i, v := range versions {
			if v.Concurrent != (i == 1) {
				c.Errorf("version %d of %d: got %+v", i, limit, v)
			}
		}
	}
}

// siblingsAtATime reads a conflict that a client has resolved since.
func siblingsAtATime(c *counter) {
	c.put(0, "", 1)
	c.put(1, "", 2)
	conflict := c.mark()
	c.put(2, c.send(2, oracle.Request{Method: http.MethodGet}, http.StatusMultipleChoices).Context, 3)
	if r := c.request(0, http.MethodGet, c.historyPath()+"?at="+conflict, "", http.StatusMultipleChoices); len(r.Siblings) != 2 {
		c.Errorf("the key had %d siblings, want 2", len(r.Siblings))
	}
	c.request(0, http.MethodPost, c.historyPath()+"?revert_to="+conflict, "", http.StatusConflict)
	resolved := c.mark()
	c.put(0, "", 4)
	c.correct(1, "revert_to="+resolved, schema.CorrectionChanged)
	c.get(2, 3)
}

// purgeCoversProposal purges a key whose last conditional write is chosen, but stored nowhere. That
// write must not bring the value back.
func purgeCoversProposal(c *counter) {
	c.put(0, c.get(0, 0), 1)
	q := putRequest("", 2)
	q.IfMatch = c.read(0, 1).ETag
	c.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
		if kind := r.Message.Kind(); kind == wire.KindApply || kind == wire.KindComplete {
			return nil, errLost()
		}
		return r.Send()
	})
	c.query = "?timeout=200ms"
	c.send(0, q, http.StatusServiceUnavailable)
	c.Wait(c.limits.RequestTimeout + time.Second) // the round gives up
	c.Intercept(nil)
	c.query = "?r=all"
	c.get(1, 1)
	c.request(1, http.MethodDelete, c.historyPath(), "", http.StatusNoContent)
	c.Wait(2 * sweepDelay)
	c.get(2, 0)
}
