package drill

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/model/wire"
	"dynamo/node/schema"
	"dynamo/sim"
	"dynamo/sim/history"
	"dynamo/sim/oracle"
)

// policyDrills check that no change of a keyspace's conflict policy gives readers a wrong value.
func policyDrills() []Drill {
	const promise = history.NotLost
	withRules := func(name string, nodes int, play func(*counter)) Drill {
		return Drill{name, promise, nodes, onCounter(withAncestors, play), withInterceptionAndLongContexts}
	}
	return []Drill{
		withRules("switch-stores-merged-values", 3, switchStoresMergedValues),
		withRules("switch-keeps-attributes", 3, switchKeepsAttributes),
		withRules("switch-stores-merged-delete", 3, switchStoresMergedDelete),
		withRules("switch-needs-all-members", 3, switchNeedsAllMembers),
		withRules("switch-compares-replicas", 3, switchComparesReplicas),
		withRules("switch-awaits-hints", 4, switchAwaitsHints),
		withRules("switch-pauses-writes", 3, switchPausesWrites),
		withRules("switch-awaits-running-write", 4, switchAwaitsRunningWrite),
		withRules("lww-resolver-stores-merged-values", 3, lwwResolverStoresMergedValues),
		withRules("lww-resolver-needs-all-members", 3, lwwResolverNeedsAllMembers),
		withRules("pause-ends-by-itself", 3, pauseEndsByItself),
		{"switch-drops-only-on-request", promise, 3, withoutResolver(switchDropsOnlyOnRequest), withLongContexts},
		{"lww-resolver-drops-only-on-request", promise, 3, withoutResolver(lwwResolverDropsOnlyOnRequest), withLongContexts},
		{"switch-keeps-value-beside-marker", promise, 3, withoutResolver(switchKeepsValueBesideMarker), withLongContexts},
		{"rules-need-a-base", promise, 3, withoutResolver(rulesNeedABase), withLongContexts},
		{"change-beside-baseless-sibling", promise, 3, withoutResolver(changeBesideBaselessSibling), withLongContexts},
		{"baseless-merge-outlasts-upgrade", promise, 3, withoutResolver(baselessMergeOutlastsUpgrade), withLongContexts},
	}
}

// withoutResolver runs play in a keyspace with the default options.
func withoutResolver(play func(*counter)) func(*stage) {
	return func(s *stage) {
		if r := s.administer(s.IDs[0], "", "{}"); r.Status != http.StatusCreated {
			s.Fatalf("creation of the keyspace: got %v", r)
		}
		s.Wait(time.Second)
		play(s.newCounter())
	}
}

// administer sends a PUT to the oracle's keyspace, or to a path below it.
func (s *stage) administer(via, suffix, body string) oracle.Response {
	q := oracle.Request{Method: http.MethodPut, Path: "/v1/keyspaces/" + oracle.Keyspace + suffix, Body: []byte(body)}
	return q.Send(s.Ctx, s.Cluster, via)
}

// switchToLWW checks the status of a switch, and that a refusal has the text.
func (c *counter) switchToLWW(query string, status int, text string) {
	if r := c.administer(c.nodes[0], query, `{"conflict":"lww"}`); r.Status != status || !strings.Contains(r.Detail, text) {
		c.Errorf("switch to lww%s: got %v, want %d with %q", query, r, status, text)
	}
}

// uploadRules activates rules, and checks how many keys the response counts as unmerged.
func (c *counter) uploadRules(rules string, unmerged int) {
	r := c.administer(c.nodes[0], "/resolver", rules)
	var up schema.ResolverUpload
	if err := json.Unmarshal(r.Body, &up); r.Status != http.StatusOK || err != nil || up.UnmergedKeys != unmerged {
		c.Errorf("upload: got %v, want %d unmerged keys", r, unmerged)
	}
	c.Wait(time.Second)
}

// readTenTwice stores the count 10, and returns the contexts of two reads.
func (c *counter) readTenTwice() (first, second string) {
	c.put(0, c.get(0, 0), 10)
	return c.get(0, 10), c.get(1, 10)
}

// forkTen stores the siblings 12 and 13 of a 10.
func (c *counter) forkTen() {
	first, second := c.readTenTwice()
	c.put(0, first, 12)
	c.Wait(10 * time.Millisecond)
	c.put(1, second, 13)
}

// expectEverywhere checks the count via each node, once the replicas are equal.
func (c *counter) expectEverywhere(want int) {
	c.heal()
	c.Wait(detectionDelay)
	for via := range c.nodes {
		c.get(via, want)
	}
}

// dropMessages makes all requests fail for which isDropped is true.
func (c *counter) dropMessages(isDropped func(sim.Request) bool) {
	c.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
		if r.From != r.To && isDropped(r) {
			return nil, fmt.Errorf("%s was dropped", r.Message.Kind())
		}
		return r.Send()
	})
}

func switchStoresMergedValues(c *counter) {
	c.forkTen()
	c.get(2, 15)
	c.switchToLWW("", http.StatusConflict, "1 key")
	c.get(2, 15)
	c.switchToLWW("?siblings=merge", http.StatusOK, "")
	c.expectEverywhere(15)
}

func switchKeepsAttributes(c *counter) {
	creation := putRequest(c.get(0, 0), 10)
	creation.TTL, creation.Meta = "1h", map[string]string{"owner": "ann"}
	written := c.send(0, creation, http.StatusNoContent)
	for via, token := range []string{c.get(0, 10), c.get(1, 10)} {
		q := putRequest(token, 12+via)
		q.Keep = "ttl, meta"
		c.send(via, q, http.StatusNoContent)
	}
	c.Wait(2 * time.Second)
	c.switchToLWW("", http.StatusConflict, "1 key")
	c.switchToLWW("?siblings=merge", http.StatusOK, "")
	if got := c.read(2, 15); !got.Expires.Equal(written.Expires) || got.Meta["owner"] != "ann" {
		c.Errorf("got the deadline %v and the metadata %v, want %v and the owner", got.Expires, got.Meta, written.Expires)
	}
}

// switchStoresMergedDelete has siblings that merge to a delete, although the newer one is a value.
func switchStoresMergedDelete(c *counter) {
	first, second := c.readTenTwice()
	c.send(0, oracle.Request{Method: http.MethodDelete, Context: first}, http.StatusNoContent)
	c.Wait(10 * time.Millisecond)
	c.put(1, second, 7)
	c.get(2, 0)
	c.switchToLWW("?siblings=merge", http.StatusOK, "")
	c.expectEverywhere(0)
}

func switchNeedsAllMembers(c *counter) {
	first, second := c.readTenTwice()
	c.split()
	c.put(1, first, 12)
	c.put(0, second, 13)
	c.switchToLWW("?siblings=drop", http.StatusServiceUnavailable, "does not answer")
	c.expectEverywhere(15)
}

// switchComparesReplicas has a fork of which no replica has both sides.
func switchComparesReplicas(c *counter) {
	first, second := c.readTenTwice()
	c.split()
	c.put(1, first, 12)
	c.put(0, second, 13)
	c.dropMessages(func(r sim.Request) bool {
		kind := r.Message.Kind()
		return kind == wire.KindTreeCompare || kind == wire.KindObjectsGet || kind == wire.KindObjectsPut || kind == wire.KindApply
	})
	c.Heal()
	c.Wait(detectionDelay)
	c.switchToLWW("", http.StatusConflict, "1 key")
	c.Intercept(nil)
	c.expectEverywhere(15)
}

// switchAwaitsHints has a fork of which only a fallback has the second side.
func switchAwaitsHints(c *counter) {
	first, second := c.readTenTwice()
	c.put(0, first, 12)
	c.query = "?r=all"
	c.get(3, 12)
	c.Cut(c.nodes[:3], c.nodes[3:])
	c.Wait(detectionDelay)
	c.query = "?r=1&w=1"
	c.put(3, second, 13)
	c.dropMessages(func(r sim.Request) bool { return r.From == c.nodes[3] })
	c.Heal()
	c.Wait(detectionDelay)
	c.switchToLWW("?siblings=merge&timeout=4s", http.StatusServiceUnavailable, "hints")
	c.Intercept(nil)
	c.switchToLWW("?siblings=merge", http.StatusOK, "")
	c.expectEverywhere(15)
}

// switchPausesWrites sends a write after the last search for siblings, and before the change of the policy. It must
// not become a sibling.
func switchPausesWrites(c *counter) {
	first, second := c.readTenTwice()
	c.put(0, first, 12)
	var writer sync.WaitGroup
	var late oracle.Response
	var isPaused, hasWritten, isAnswered, isEarly atomic.Bool
	c.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
		reply, err := r.Send()
		switch kind := r.Message.Kind(); {
		case kind == wire.KindPauseWrites:
			isPaused.Store(true)
		case kind == wire.KindKeys && isPaused.Load() && !hasWritten.Swap(true):
			time.Sleep(100 * time.Millisecond) // the other members have been searched too
			q := putRequest(second, 13)
			q.Path = c.path
			writer.Go(func() {
				late = q.Send(c.Ctx, c.Cluster, c.nodes[1])
				isAnswered.Store(true)
			})
			time.Sleep(200 * time.Millisecond)
			isEarly.Store(isAnswered.Load())
		}
		return reply, err
	})
	c.switchToLWW("", http.StatusOK, "")
	writer.Wait()
	c.Intercept(nil)
	switch {
	case isEarly.Load():
		c.Errorf("a write was answered during the switch: %v", late)
	case late.Status == http.StatusConflict: // under lww, its context is stale
		c.expectEverywhere(12)
	default:
		c.expectEverywhere(13)
	}
}

// switchAwaitsRunningWrite begins a switch while a write is on its way to the key's primaries.
func switchAwaitsRunningWrite(c *counter) {
	first, second := c.readTenTwice()
	c.put(0, first, 12)
	c.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
		if r.Message.Kind() == wire.KindChange {
			time.Sleep(100 * time.Millisecond)
		}
		return r.Send()
	})
	var writer sync.WaitGroup
	var running oracle.Response
	q := putRequest(second, 13)
	q.Path = c.path
	writer.Go(func() { running = q.Send(c.Ctx, c.Cluster, c.nodes[3]) })
	c.Wait(time.Millisecond)
	c.switchToLWW("?siblings=merge", http.StatusOK, "")
	writer.Wait()
	if running.Status != http.StatusNoContent {
		c.Errorf("the running write: got %v, want 204", running)
	}
	c.expectEverywhere(15)
}

// pauseEndsByItself has a switch fail, and never tell the members.
func pauseEndsByItself(c *counter) {
	c.put(0, c.get(0, 0), 10)
	var isPaused atomic.Bool
	c.dropMessages(func(r sim.Request) bool {
		if m, ok := r.Message.(*wire.PauseWrites); ok && m.Millis > 0 {
			isPaused.Store(true)
			return false
		}
		return isPaused.Load() && (r.Message.Kind() == wire.KindRoots || r.Message.Kind() == wire.KindPauseWrites)
	})
	c.switchToLWW("", http.StatusServiceUnavailable, "does not answer")
	c.query = "?w=all&timeout=5s"
	c.send(1, incrementRequest("after/1"), http.StatusNoContent)
	c.get(2, 11)
}

func switchDropsOnlyOnRequest(c *counter) {
	c.forkTen()
	c.switchToLWW("", http.StatusConflict, "1 key")
	c.switchToLWW("?siblings=merge", http.StatusConflict, "1 key")
	c.send(2, oracle.Request{Method: http.MethodGet}, http.StatusMultipleChoices)
	c.switchToLWW("?siblings=drop", http.StatusOK, "")
	c.expectEverywhere(13)
}

// switchKeepsValueBesideMarker has a value beside a newer one that has expired.
func switchKeepsValueBesideMarker(c *counter) {
	first, second := c.readTenTwice()
	c.put(0, first, 12)
	c.Wait(10 * time.Millisecond)
	q := putRequest(second, 13)
	q.TTL = "1s"
	c.send(1, q, http.StatusNoContent)
	c.Wait(5 * time.Second)
	c.get(2, 12)
	c.switchToLWW("?siblings=merge", http.StatusOK, "")
	c.expectEverywhere(12)
}

// changeResolver checks the status of a request to a path below the keyspace's resolver.
func (c *counter) changeResolver(method, suffix, body string, status int) oracle.Response {
	return c.request(0, method, "/v1/keyspaces/"+oracle.Keyspace+"/resolver"+suffix, body, status)
}

// lwwResolverStoresMergedValues activates the built-in resolver lww in each way.
func lwwResolverStoresMergedValues(c *counter) {
	var candidate schema.ResolverUpload
	c.Must(json.Unmarshal(c.changeResolver(http.MethodPut, "?builtin=lww&activate=false", "", http.StatusOK).Body, &candidate))
	for _, way := range []struct{ method, suffix, body string }{
		{http.MethodPost, "/promote?check=strict", `{"sha256":"` + candidate.SHA256 + `"}`},
		{http.MethodPut, "?builtin=lww", ""},
		{http.MethodPost, "/rollback?timeout=5s", `{"version":2}`},
	} {
		c.forkTen()
		c.get(2, 15)
		c.changeResolver(way.method, way.suffix+"&siblings=keep", way.body, http.StatusConflict)
		c.get(2, 15)
		c.changeResolver(way.method, way.suffix, way.body, http.StatusOK)
		c.expectEverywhere(15)
		c.rollBack(0)
		c.send(0, oracle.Request{Method: http.MethodDelete, Context: c.get(0, 15)}, http.StatusNoContent)
	}
}

func lwwResolverNeedsAllMembers(c *counter) {
	first, second := c.readTenTwice()
	c.split()
	c.put(1, first, 12)
	c.put(0, second, 13)
	c.changeResolver(http.MethodPut, "?builtin=lww", "", http.StatusServiceUnavailable)
	c.expectEverywhere(15)
}

func lwwResolverDropsOnlyOnRequest(c *counter) {
	c.forkTen()
	c.changeResolver(http.MethodPut, "?builtin=lww", "", http.StatusConflict)
	c.send(2, oracle.Request{Method: http.MethodGet}, http.StatusMultipleChoices)
	c.changeResolver(http.MethodPut, "?builtin=lww&siblings=drop", "", http.StatusOK)
	c.expectEverywhere(13)

	// Once it is active, another upload changes no value, and needs no remedy.
	c.put(0, "", 14)
	c.changeResolver(http.MethodPut, "?builtin=lww&siblings=keep", "", http.StatusOK)
	c.expectEverywhere(14)
}

// expectHistoryMissing returns the context of a read that gets the siblings.
func (c *counter) expectHistoryMissing(via int) string {
	r := c.send(via, oracle.Request{Method: http.MethodGet}, http.StatusMultipleChoices)
	if r.ResolverError != "history_missing" {
		c.Errorf("got %v, want history_missing", r)
	}
	return r.Context
}

func rulesNeedABase(c *counter) {
	c.forkTen()
	c.uploadRules(oracle.Rules, 1)
	c.expectHistoryMissing(2)
	if r := (oracle.Request{Method: http.MethodPost, Path: c.path, Body: incrementRequest("").Body}).Send(c.Ctx, c.Cluster, c.nodes[0]); r.Status < 400 {
		c.Errorf("an operation on the siblings: got %v, want a refusal", r)
	}
	c.Wait(time.Minute)
	c.put(0, c.expectHistoryMissing(1), 15)
	c.expectHealed(15)
}

// changeBesideBaselessSibling changes one of two siblings after the upload, while the other is behind a partition.
func changeBesideBaselessSibling(c *counter) {
	first, second := c.readTenTwice()
	c.split()
	c.put(0, first, 12)
	c.put(1, second, 13)
	c.uploadRules(oracle.Rules, 0)
	c.put(0, c.get(0, 12), 14)
	c.heal()
	c.Wait(detectionDelay)
	c.put(0, c.expectHistoryMissing(2), 17)
	c.expectHealed(17)
}

// baselessMergeOutlastsUpgrade has readers see siblings merged without their base, as they did before storage format 8.
func baselessMergeOutlastsUpgrade(c *counter) {
	expectMarked := func() {
		for via := range c.nodes {
			if r := c.read(via, 13); r.Inexact != "legacy" {
				c.Errorf("got %v, want the mark legacy", r)
			}
		}
	}
	c.forkTen()
	c.uploadRules(oracle.Rules, 1)
	c.MustDo(c.Node(c.nodes[0]).Metadata().UpdateKeyspace(c.Ctx, oracle.Keyspace, func(_ *cluster.View, ks *cluster.Keyspace) error {
		ks.RequiresBase = false // as in a keyspace that has had its rules since then
		return nil
	}))
	c.Wait(detectionDelay)
	expectMarked()
	c.administer(c.nodes[0], "", `{"durability":"buffered"}`)
	c.uploadRules(`{"count":"sum"}`, 0)
	expectMarked()
}
