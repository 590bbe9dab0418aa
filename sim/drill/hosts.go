package drill

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dynamo/node/base/jobs"
	"dynamo/node/cluster/peer"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/sim"
	"dynamo/sim/oracle"
)

// hostDrills lists the drills on the choice of the node that runs a key's queue.
func hostDrills() []Drill {
	const promptQuorum = "a write waits for no node while a majority of the primaries is prompt"
	return []Drill{
		{"primary-starts", promptQuorum, 4, onCounter(withAncestors, primaryStarts), withInterceptionAndLongContexts},
		{"all-primaries-start", "a quorum is enough", 7, onCounter(withAncestors, allPrimariesStart), withInterceptionAndLongContexts},
		{"upload-is-missed", promptQuorum, 3, onCounter(`{"ancestors":true,"strict":true}`, uploadIsMissed), withInterceptionAndLongContexts},
		{"no-node-checks-for-another", "a quorum is enough", 3, onCounter(`{"ancestors":true,"strict":true}`, noNodeChecksForAnother), withInterceptionAndLongContexts},
		{"rivals-far-apart", "a quorum is enough", 5, onCounter(withAncestors, rivalsFarApart), withLongContexts},
		cleanupDrill("cleanup-after-start", 2500*time.Millisecond,
			func(a *account) { a.Stop(a.nodes[0]) }, func(a *account) { a.Start(a.nodes[0]) }),
		cleanupDrill("cleanup-after-partition", 990*time.Millisecond,
			func(a *account) { a.cutOff(0) }, func(a *account) { a.Heal() }),
		cleanupDrill("cleanup-of-own-records", 990*time.Millisecond, leaveWithRecords, func(a *account) { a.Heal() }),
	}
}

// leaveWithRecords cuts off the first primary while it has the records of a round that the third has missed.
func leaveWithRecords(a *account) {
	a.cutOff(2)
	put := a.put(`{"count":9}`)
	put.IfMatch = a.Get(a.via(0)).ETag
	a.write(0, put, "")
	a.Wait(deliveryTime)
	a.Heal()
	a.cutOff(0)
	a.Wait(700 * time.Millisecond) // the cleanup runs once a second, and must fall into the quiet time
}

// restartWithoutResolver restarts the first primaries of the key. It returns when they are reachable again, and
// need a further second to load the resolver.
func (c *counter) restartWithoutResolver(primaries int) {
	c.put(0, c.get(0, 0), 1)
	c.query = "?sloppy=false"
	c.awaitRecovery(c.IDs...)
	c.Stop(c.nodes[:primaries]...)
	c.Wait(detectionDelay)
	upload := oracle.Request{Method: http.MethodPut, Path: "/v1/keyspaces/" + oracle.Keyspace + "/resolver", Body: []byte(`{"count":"sum"}`)}
	if r := upload.Send(c.Ctx, c.Cluster, c.nodes[primaries]); r.Status != http.StatusOK {
		c.Fatalf("upload: %v", r)
	}

	loadedAt := c.opts.Now().Add(2500 * time.Millisecond)
	c.Intercept(func(ctx context.Context, r sim.Request) (wire.Message, error) {
		if _, isFetch := r.Message.(*wire.ModuleGet); isFetch && !jobs.Pause(ctx, loadedAt.Sub(c.opts.Now())) {
			return nil, ctx.Err()
		}
		return r.Send()
	})
	for _, id := range c.nodes[:primaries] {
		c.Boot(id)
	}
	c.Wait(loadedAt.Sub(c.opts.Now()) - time.Second)
	if c.Node(c.nodes[0]).Readiness() == nil {
		c.Fatalf("%s is ready without its resolver", c.nodes[0])
	}
}

// incrementWithin sends an operation that must succeed within a time.
func (c *counter) incrementWithin(via int, limit time.Duration) {
	began := c.opts.Now()
	c.send(via, incrementRequest(fmt.Sprintf("%d-%d", via, began.UnixNano())), http.StatusNoContent)
	if took := c.opts.Now().Sub(began); took > limit {
		c.Errorf("an operation via %s took %v, want at most %v", c.nodes[via], took, limit)
	}
}

// primaryStarts sends operations through the other nodes while the one with the key's queue loads its resolver.
func primaryStarts(c *counter) {
	c.restartWithoutResolver(1)
	for via := 1; via <= 3; via++ {
		c.incrementWithin(via, promptly)
	}
	c.heal()
	c.expectHealed(4)
}

// allPrimariesStart sends an operation that no primary can run yet. It must succeed as soon as they can.
func allPrimariesStart(c *counter) {
	c.restartWithoutResolver(3)
	c.incrementWithin(3, time.Second+promptly)
	c.heal()
	c.expectHealed(2)
}

// missUpload cuts off the key's first primary during an upload. It returns when that node knows of the new version, and
// needs longer than request_timeout to load it. The other nodes refuse the messages of the given kinds from it.
func (c *counter) missUpload(refused ...wire.Kind) {
	c.put(0, c.get(0, 0), 1)
	c.query = ""
	c.awaitRecovery(c.IDs...)
	c.Cut(c.nodes[:1], c.nodes[1:])
	c.Wait(detectionDelay)
	upload := oracle.Request{Method: http.MethodPut, Path: "/v1/keyspaces/" + oracle.Keyspace + "/resolver", Body: []byte(`{"count":"sum"}`)}
	if r := upload.Send(c.Ctx, c.Cluster, c.nodes[1]); r.Status != http.StatusOK {
		c.Fatalf("upload: %v", r)
	}
	loadedAt := c.opts.Now().Add(c.limits.MaxTimeout - time.Second/2)
	c.Intercept(func(ctx context.Context, r sim.Request) (wire.Message, error) {
		switch kind := r.Message.Kind(); {
		case r.From != c.nodes[0]:
		case slices.Contains(refused, kind):
			return nil, &problem.Error{Code: problem.NotReady, Detail: "refused by the drill"}
		case kind == wire.KindModuleGet && !jobs.Pause(ctx, loadedAt.Sub(c.opts.Now())):
			return nil, ctx.Err()
		}
		return r.Send()
	})
	c.Heal()
	c.Until(time.Second, "the node learns of the upload", func() bool {
		st, err := c.Node(c.nodes[0]).Resolvers().Status(oracle.Keyspace)
		return err == nil && !st.Loaded
	})
	c.Wait(time.Second / 2) // all nodes are reachable again
}

// uploadIsMissed sends all kinds of writes while the node with the key's queue loads its resolver. None may wait for it.
func uploadIsMissed(c *counter) {
	c.missUpload()
	began := c.opts.Now()
	for via := range c.nodes {
		c.incrementWithin(via, promptly)
	}
	token := c.put(0, c.get(1, 4), 5)
	c.send(0, oracle.Request{Method: http.MethodPut, Context: token, Body: []byte("no JSON")}, http.StatusUnprocessableEntity)
	c.send(0, putRequest("", 9), http.StatusPreconditionRequired)
	line := `{"op":"update","key":"` + path.Base(c.path) + `","value_base64":"eyJhZGQiOnsiY291bnQiOjF9fQ=="}` + "\n" // adds 1
	batch := oracle.Request{Method: http.MethodPost, Path: path.Dir(c.path), ContentType: "application/x-ndjson", Body: []byte(line + line)}
	if r := batch.Send(c.Ctx, c.Cluster, c.nodes[0]); bytes.Count(r.Body, []byte(`"status":204`)) != 2 {
		c.Errorf("a batch of two operations: %v", r)
	}
	if took := c.opts.Now().Sub(began); took > time.Second/2 {
		c.Errorf("the writes took %v, and have waited for the module", took)
	}
	c.heal()
	c.expectHealed(7)
}

// noNodeChecksForAnother sends a write that only the node without the module can take. It must wait for that.
func noNodeChecksForAnother(c *counter) {
	c.missUpload(wire.KindCheckWrite, wire.KindChange)
	c.put(0, c.get(1, 1), 2)
	c.heal()
	c.expectHealed(2)
}

// rivalsFarApart has two clients on each node compare and set one key, with round trips of 400 ms.
func rivalsFarApart(c *counter) {
	c.put(0, c.get(0, 0), 1)
	c.Slow(peer.Faults{MinDelay: 200 * time.Millisecond, MaxDelay: 200 * time.Millisecond}, c.IDs...)
	for end := c.opts.Now().Add(10 * time.Second); c.opts.Now().Before(end); { // the nodes measure the distance
		for _, id := range c.IDs {
			oracle.Request{Method: http.MethodGet, Path: c.path + "?r=all"}.Send(c.Ctx, c.Cluster, id)
		}
	}
	var clients sync.WaitGroup
	for i := range 2 * len(c.nodes) {
		clients.Go(func() {
			jobs.Pause(c.Ctx, time.Duration(i)*200*time.Millisecond)
			via := c.nodes[i%len(c.nodes)]
			for n := range 4 {
				put := putRequest("", i)
				put.Path, put.IdempotencyKey = c.path, fmt.Sprint(i, "/", n)
				put.IfMatch = oracle.Request{Method: http.MethodGet, Path: c.path}.Send(c.Ctx, c.Cluster, via).ETag
				if r := put.Send(c.Ctx, c.Cluster, via); r.Status != http.StatusNoContent && r.Status != http.StatusPreconditionFailed {
					c.Errorf("a conditional write via %s: %v", via, r)
				}
			}
		})
	}
	clients.Wait()
	c.ClearSlow()
}

// cleanupDrill returns a drill in which the key's first primary misses conditional writes between leave and comeBack.
// For the time quiet, further ones may still be in the queue of the second primary. The round that removes the records
// of the outage would outbid them, so it must run later.
func cleanupDrill(name string, quiet time.Duration, leave, comeBack func(*account)) Drill {
	play := func(s *stage) {
		a := s.newAccount(withAncestors)
		a.create(`{"count":0}`)
		leave(a)
		a.Wait(detectionDelay)
		for via := 1; via <= 2; via++ {
			put := a.put(fmt.Sprintf(`{"count":%d}`, via))
			put.IfMatch = a.Get(a.via(via)).ETag
			a.write(via, put, "")
		}
		a.Wait(detectionDelay)

		var hasRun atomic.Bool
		a.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
			if r.From == a.nodes[0] && r.Message.Kind() == wire.KindPrepare {
				hasRun.Store(true)
			}
			return r.Send()
		})
		comeBack(a)
		a.Wait(quiet)
		if hasRun.Load() {
			a.Errorf("%s has run a round within %v of its return", a.nodes[0], quiet)
		}
		a.Until(2*detectionDelay, "the first primary removes the records", hasRun.Load)
		a.expect(`{"count":2}`)
	}
	return Drill{name, "a quorum is enough", 3, play, withInterceptionAndLongContexts}
}
