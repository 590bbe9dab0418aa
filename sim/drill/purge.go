package drill

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"

	"dynamo/node/model/wire"
	"dynamo/sim"
	"dynamo/sim/history"
	"dynamo/sim/oracle"
)

const keepingStaleWrites = `{"ancestors":true,"stale_writes":"keep"}`

// withLongContexts keeps contexts valid, and versions logged, for the whole drill.
func withLongContexts(o *sim.Options) {
	o.Config.Limits.ContextLifetime = time.Hour
	o.Config.Limits.SettleAfter = 2 * time.Hour
}

// withInterceptionAndLongContexts also lets the drill delay or drop messages.
func withInterceptionAndLongContexts(o *sim.Options) {
	withLongContexts(o)
	o.Interceptable = true
}

// purgeDrills check that a purged value neither comes back nor stays on a disk.
func purgeDrills() []Drill {
	const promise = history.NoResurrection
	return []Drill{
		{"write-after-purge", promise, 3, onCounter(withAncestors, writeAfterPurge), withLongContexts},
		{"kept-write-after-purge", promise, 3, onCounter(keepingStaleWrites, writeAfterPurge), withLongContexts},
		{"write-after-purge-on-empty-replica", promise, 3, onCounter(withAncestors, writeAfterPurgeOnEmptyReplica), withInterceptionAndLongContexts},
		{"purge-reaches-new-owner", promise, 4, onCounter(withAncestors, purgeReachesNewOwner), withInterceptionAndLongContexts},
		{"purge-rewrites-files", promise, 3, onCounter(withAncestors, purgeRewritesFiles), withLongContexts},
		{"purge-rewrites-files-lww", promise, 3, onCounter(withAncestors, inKeyspace("lww", purgeRewritesFiles)), withLongContexts},
	}
}

// purge purges the key, and checks which members the response warns about.
func (c *counter) purge(query, unreachable string) {
	req, err := http.NewRequestWithContext(c.Ctx, http.MethodDelete, "http://"+c.nodes[0]+c.historyPath()+query, http.NoBody)
	c.Must(err)
	resp, err := c.RoundTrip(req)
	c.Must(err)
	defer resp.Body.Close()
	if got := resp.Header.Get("X-Dynamo-Unreachable"); resp.StatusCode != http.StatusNoContent || got != unreachable {
		c.Errorf("purge: got %d with the unreachable members %q, want 204 with %q", resp.StatusCode, got, unreachable)
	}
}

// writeAfterPurge writes with contexts from before a purge: of a logged version, of a merge, of siblings and
// of a put.
func writeAfterPurge(c *counter) {
	c.put(0, c.get(0, 0), 1)
	contexts := []string{c.get(0, 1)}
	c.increment(0, 1, writesToEvictPast)
	const count = 1 + writesToEvictPast
	first, second := c.get(0, count), c.get(1, count)
	contexts = append(contexts, c.put(0, first, count+1), c.put(1, second, count+1), c.get(2, count+2))
	contexts = append(contexts, c.request(0, http.MethodGet, c.path+"?resolve=false", "", http.StatusMultipleChoices).Context)
	expectRefusals := func(want int) {
		for i, token := range contexts {
			c.send(1+i%2, putRequest(token, 1000), http.StatusConflict)
		}
		c.get(1, want)
	}

	c.purge("", "")
	if r := c.read(0, 0); r.Detail != "the key was deleted" {
		c.Errorf("GET after the purge: got %v, want a deleted key", r)
	}
	expectRefusals(0)         // the version logs still have the values
	c.put(1, second, count+1) // a retry, which has no effect
	c.increment(0, 0, writesToEvictPast)
	expectRefusals(writesToEvictPast)
	c.Wait(sweepDelay)
	expectRefusals(writesToEvictPast)
	c.split()
	expectRefusals(writesToEvictPast)
	c.heal()
	c.expectHealed(writesToEvictPast)
}

// writeAfterPurgeOnEmptyReplica sends a context from before a purge to each primary in turn, while that primary has
// not received the key. A new owner of the partition is in the same state.
func writeAfterPurgeOnEmptyReplica(c *counter) {
	c.put(0, c.get(0, 0), 1)
	token := c.get(0, 1)
	c.purge("", "")
	for i, id := range c.nodes {
		c.block(wire.KindTreeCompare, wire.KindObjectsGet, wire.KindObjectsPut)
		c.wipe(id)
		c.Wait(detectionDelay)
		c.send(i, putRequest(token, 1000), http.StatusConflict)
		c.block()
		c.awaitSynced(id)
	}
	c.get(0, 0)
}

// purgeReachesNewOwner gives the key another primary while a purge is running. That node has received the value, and
// would accept an earlier context unless it also gets the markers.
func purgeReachesNewOwner(c *counter) {
	const newOwner = 3
	c.Wait(10 * time.Second) // new disks vote after their first anti-entropy pass
	// A purge begins with a round only once a conditional write has activated their storage format.
	c.send(0, oracle.Request{Method: http.MethodPut, IfNoneMatch: "*", Body: []byte(`{"count":1}`)}, http.StatusNoContent)
	token := c.get(0, 1)

	resized := make(chan struct{})
	c.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
		if r.Message.Kind() == wire.KindComplete {
			<-resized
		}
		return r.Send()
	})
	var purge sync.WaitGroup
	purge.Go(func() { c.request(newOwner, http.MethodDelete, c.historyPath(), "", http.StatusNoContent) })
	c.Wait(100 * time.Millisecond)
	c.resizeKeyspace(c.nodes[newOwner], oracle.Keyspace, newOwner+1)
	c.request(newOwner, http.MethodGet, c.path+"?r=all", "", http.StatusOK)
	c.Wait(time.Second) // for the read repair
	close(resized)
	purge.Wait()

	c.send(newOwner, putRequest(token, 1000), http.StatusConflict)
	c.get(0, 0)
}

// purgeRewritesFiles searches the disks for a purged value. One replica is down during the purge, and another
// crashes right after it.
func purgeRewritesFiles(c *counter) {
	const secret = "Zq7Xw2Kv9Jy4Qp" // has no repetition that compression could shorten
	c.Wait(10 * time.Second)        // new disks vote after their first anti-entropy pass
	token := c.get(0, 0)
	put := func(count int, ifMatch string) {
		body := fmt.Appendf(nil, `{"card":"<%s>","count":%d}`, secret, count)
		token = c.send(0, oracle.Request{Method: http.MethodPut, Context: token, IfMatch: ifMatch, Body: body}, http.StatusNoContent).Context
	}
	for i := range writesToEvictPast {
		put(i+1, "")
	}
	c.Stop(c.nodes...) // moves the values from the journals into tables
	c.Start(c.nodes...)
	c.Wait(detectionDelay)
	put(100, "*")
	c.Wait(time.Second) // until the round is released; a node that returns with its proposal sends that out again
	for _, id := range c.nodes {
		if len(c.filesWith(c.Snapshot(id), "/", secret)) < 2 {
			c.Fatalf("%s does not have the value in both a table and its journal", id)
		}
	}

	c.Stop(c.nodes[2])
	c.Wait(detectionDelay)
	c.purge("?r=2&w=2", c.nodes[2])
	c.Crash(c.nodes[1], 0)
	c.Start(c.nodes[1:]...)
	c.Converge()
	c.Wait(2 * sweepDelay)
	for _, id := range c.nodes {
		if files := c.filesWith(c.LiveDisk(id), "/", secret); len(files) > 0 {
			c.Errorf("%s has the purged value in %v", id, files)
		}
	}
}

// filesWith returns the files at or below path that contain text.
func (s *stage) filesWith(disk *sim.Disk, path, text string) (found []string) {
	info, err := disk.Stat(path)
	s.Must(err)
	if info.IsDir() {
		names, err := disk.List(path)
		s.Must(err)
		for _, name := range names {
			found = append(found, s.filesWith(disk, disk.PathJoin(path, name), text)...)
		}
		return found
	}
	f, err := disk.Open(path)
	s.Must(err)
	content, err := io.ReadAll(f)
	s.Must(err)
	s.Must(f.Close())
	if bytes.Contains(content, []byte(text)) {
		return []string{path}
	}
	return nil
}
