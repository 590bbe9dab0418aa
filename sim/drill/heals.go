package drill

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"time"

	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/sim"
	"dynamo/sim/oracle"
)

// healDrills lists the drills on what clients may do while a key heals, or just before a crash.
func healDrills() []Drill {
	return []Drill{
		counterDrill("writes-during-replay", writesDuringReplay, withInterceptionAndLongContexts),
		counterDrill("short-merge-is-slow", shortMergeIsSlow, withInterceptionAndLongContexts),
		counterDrill("read-version-is-lost", readVersionIsLost, nil),
	}
}

// slowVersions makes each version take 10 ms to fetch.
func (c *counter) slowVersions() {
	c.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
		if r.Message.Kind() == wire.KindHistoryBatch { // with a filled log, the replay would take no time
			return nil, &problem.Error{Code: problem.Overloaded}
		}
		if m, ok := r.Message.(*wire.History); ok && m.Values {
			time.Sleep(time.Duration(m.Dots.Count()) * 10 * time.Millisecond)
		}
		return r.Send()
	})
}

// shortMergeIsSlow lets the merge of a short fork take a few hundred milliseconds, as on a busy machine. The
// operations that wait for it must get the whole value.
func shortMergeIsSlow(c *counter) {
	const writes, later = 50, 30
	c.put(0, c.get(0, 0), 1)
	c.splitWithoutMajority()
	for via := range 2 {
		c.increment(via, 1, writes)
	}
	c.slowVersions()
	c.Heal()
	c.query = ""
	for i := range later {
		c.Wait(100 * time.Millisecond)
		c.send(0, incrementRequest(fmt.Sprint("b/", i)), http.StatusNoContent)
	}
	for _, id := range c.nodes {
		if steps := c.Node(id).Requests().MergeStats().ReplaySteps; steps > 0 {
			c.Errorf("%s has merged the fork in %d steps", id, steps+1)
		}
	}
	c.Intercept(nil)
	c.heal()
	c.expectHealed(1 + 2*writes + later)
}

// writesDuringReplay keeps writing a key while node 0 replays a long side. Requests for versions are
// slow, so that the replay takes many steps.
func writesDuringReplay(c *counter) {
	const (
		shared   = 600
		maxDelay = time.Second
	)
	c.put(0, c.get(0, 0), 1)
	c.splitWithoutMajority()
	for via := range 2 {
		for i := range shared {
			c.send(via, incrementRequest(fmt.Sprint("a/", i)), http.StatusNoContent)
		}
		c.increment(via, 1+shared, 3-via) // node 0 replays the other side
	}
	count := 1 + shared + 5
	near, nearCount := c.get(0, 4+shared), 4+shared
	far, farCount := c.get(1, 3+shared), 3+shared
	// Without this operation, node 0 needs no replay if its first write after the split already sees the other side.
	c.send(0, incrementRequest("b/first"), http.StatusNoContent)
	count++
	c.slowVersions()
	c.Heal()
	c.query = ""
	steps := func() uint64 { return c.Node(c.nodes[0]).Requests().MergeStats().ReplaySteps }
	sell := func(q oracle.Request) oracle.Response {
		began := c.opts.Now()
		r := c.send(0, q, http.StatusNoContent)
		if waited := c.opts.Now().Sub(began); waited > maxDelay {
			c.Errorf("a write has waited for %v", waited)
		}
		count++
		return r
	}
	c.Until(20*time.Second, "the replay begins", func() bool {
		c.Wait(100 * time.Millisecond)
		sell(incrementRequest(fmt.Sprint("b/", count)))
		return steps() > 0 || c.report.violated()
	})

	// Contexts of both sides, and a retry whose first attempts are on both, meet the first steps.
	c.send(0, incrementRequest(fmt.Sprint("a/", shared-1)), http.StatusNoContent)
	for range 3 {
		nearCount++
		near = sell(putRequest(near, nearCount)).Context
		farCount++
		far = sell(putRequest(far, farCount)).Context
	}
	if steps() < 4 {
		c.Errorf("the replay has ended after %d steps, before the writes", steps())
	}
	c.query = "?return=value"
	own := c.send(0, incrementRequest("c/1"), http.StatusOK)
	count++
	if own.Deferred == 0 {
		c.Errorf("the value %s of an unfinished merge is not marked", own.Body)
	}
	c.query = fmt.Sprint("?sloppy=false&timeout=", c.limits.MaxTimeout)
	if strict := c.send(0, incrementRequest("c/2"), http.StatusNoContent); strict.Deferred > 0 {
		c.Errorf("an operation with sloppy=false has not waited for the whole value")
	}
	count++
	c.Intercept(nil)
	c.heal()
	c.expectHealed(count)
}

// readVersionIsLost reads a version while its only node is still syncing it, and cuts that node's power
// as soon as the reader has its answer. The reader's write must be mergeable all the same.
func readVersionIsLost(c *counter) {
	token := c.put(0, c.get(0, 0), 1)
	c.split()
	c.increment(1, 1, 1)
	c.SlowDisk(c.nodes[0], 500*time.Millisecond)
	var writer sync.WaitGroup
	defer writer.Wait()
	writer.Go(func() {
		q := putRequest(token, 2)
		q.Path = c.path + c.query
		q.Send(c.Ctx, c.Cluster, c.nodes[0]) // the power cut may or may not come first
	})
	c.Wait(100 * time.Millisecond)
	read := c.get(0, 2)
	c.PowerCut(c.nodes[0])
	writer.Wait()
	c.SlowDisk(c.nodes[0], 0)
	c.put(1, read, 3)
	c.heal()
	c.expectHealed(4)
}
