package drill

import (
	"net/http"
	"slices"
	"time"

	"dynamo/node/config"
	"dynamo/sim"
	"dynamo/sim/mirror"
	"dynamo/sim/oracle"
)

// raisedLifetime and raisedSettleAfter replace contextLifetime and settleAfter.
const raisedLifetime, raisedSettleAfter = 4 * time.Minute, 5 * time.Minute

// raisedLimitDrills list the drills in which an operator raises the time limits. What was removed under the old
// ones must stay outside the horizon.
func raisedLimitDrills() []Drill {
	shortReceipts := func(o *sim.Options) { o.MinReceiptAge = 2 * time.Second }
	return []Drill{
		{"raised-limits-reset-watch", mirror.Promise, 3, watching(raisedLimitsResetWatch), nil},
		{"raised-limits-on-some-nodes", mirror.Promise, 3, watching(raisedLimitsOnSomeNodes), nil},
		counterDrill("raised-limits-refuse-undo", inKeyspace("lww", raisedLimitsRefuseUndo), nil),
		counterDrill("raised-limits-refuse-retry", inKeyspace("siblings", raisedLimitsRefuseRetry), shortReceipts),
	}
}

// raiseLimits restarts some nodes with the longer limits, one after the other.
func (s *stage) raiseLimits(ids ...string) {
	s.ChangeLimits(func(l *config.Limits) { l.ContextLifetime, l.SettleAfter = raisedLifetime, raisedSettleAfter })
	for _, id := range ids {
		s.Stop(id)
		s.Start(id)
	}
	s.Wait(2 * detectionDelay)
}

func (s *stage) horizonOf(id string) time.Duration {
	return time.Duration(s.Node(id).Cluster().Info().Horizons[0].Seconds) * time.Second
}

// missCollectedDelete deletes the key while the watcher is away, and waits until its tombstone is gone.
func (w *watcher) missCollectedDelete(cursorVia string) {
	w.put(w.at[0], "a", 3)
	w.takeCursor(cursorVia)
	w.put(w.at[0], "", 3)
	w.Until(2*time.Minute, "the tombstone is collected", func() bool {
		return !slices.ContainsFunc(w.IDs, func(id string) bool { return w.Node(id).Keys() > 0 })
	})
}

func raisedLimitsResetWatch(w *watcher) {
	w.missCollectedDelete("n1")
	w.raiseLimits(w.IDs...)
	w.connect("n1")
	w.expectReset()

	// A cursor from now on has the longer lifetime.
	resets := w.mirror.Stats().Resets
	w.disconnect()
	w.put(w.at[0], "b", 3)
	w.Wait(2 * settleAfter)
	w.connect("n2")
	if got := w.mirror.Stats().Resets; got != resets {
		w.Errorf("a cursor inside the grown horizon was reset")
	}
}

// raisedLimitsOnSomeNodes resumes a watch on a node with the new limits, while another still collects garbage.
func raisedLimitsOnSomeNodes(w *watcher) {
	raised := w.at[1:]
	w.raiseLimits(raised...)
	w.missCollectedDelete(raised[0])
	w.connect(raised[0])
	w.expectReset()
	if got := w.horizonOf(raised[0]); got != settleAfter {
		w.Errorf("the status shows the horizon %v, want %v", got, settleAfter)
	}
}

// raisedLimitsRefuseUndo reverts a key to a time from which only a collected value would tell that it existed.
func raisedLimitsRefuseUndo(c *counter) {
	c.put(0, "", 1)
	alive := c.mark()
	c.send(0, oracle.Request{Method: http.MethodDelete}, http.StatusNoContent)
	c.Wait(4 * settleAfter)
	c.put(0, "", 2)
	recent := c.mark()
	c.raiseLimits(c.IDs...)
	for via := range c.nodes {
		c.expectGone(via, alive)
	}
	c.Wait(2 * settleAfter)
	c.expectAt(0, recent, 2)
	if got := c.horizonOf(c.nodes[0]); got < 3*settleAfter || got > 5*settleAfter {
		c.Errorf("the status shows the horizon %v, want the old one and the time since the restarts", got)
	}
}

func raisedLimitsRefuseRetry(c *counter) {
	put := putRequest("", 1)
	put.IdempotencyKey = "first"
	began := c.opts.Now()
	c.send(0, put, http.StatusNoContent)
	c.Wait(4 * settleAfter)
	c.raiseLimits(c.IDs...)
	for via := range c.nodes {
		c.expectTooLate(via, retried(put, c.opts.Now().Sub(began)))
	}
}
