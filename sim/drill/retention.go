package drill

import (
	"fmt"
	"net/http"
	"time"

	"dynamo/node/replication/coordinator"
	"dynamo/sim"
	"dynamo/sim/history"
	"dynamo/sim/oracle"
)

// clockStep is longer than any retention in these drills.
const clockStep = 10 * 24 * time.Hour

// retentionDrills check that nothing is deleted early because of a wrong clock, or of another keyspace.
func retentionDrills() []Drill {
	longSettle := func(o *sim.Options) {
		o.Config.Limits.ContextLifetime, o.Config.Limits.SettleAfter = time.Hour, 2*time.Hour
	}
	smallLog := func(o *sim.Options) {
		longSettle(o)
		o.Config.Limits.HistoryBytes = 256 << 10
	}
	slowCollection := func(o *sim.Options) { o.Config.Limits.SettleAfter = 2 * time.Minute }
	shortHints := func(o *sim.Options) { o.Config.Limits.HintMaxAge = time.Minute }
	singleNode := func(o *sim.Options) {
		withSingleCopies(o)
		slowCollection(o)
	}
	return []Drill{
		counterDrill("history-outlasts-step-ahead", historyOutlastsStep(clockStep, false), longSettle),
		counterDrill("history-outlasts-step-back", historyOutlastsStep(-clockStep, false), longSettle),
		counterDrill("history-outlasts-restart-ahead", historyOutlastsStep(clockStep, true), longSettle),
		counterDrill("history-outlasts-restart-behind", historyOutlastsStep(-clockStep, true), longSettle),
		counterDrill("other-keyspace-fills-log", otherKeyspaceFillsLog, smallLog),
		{"tombstone-outlasts-steps", history.Collected, 3, tombstoneOutlastsSteps, slowCollection},
		{"tombstone-outlasts-restart-ahead", history.Collected, 3, tombstoneOutlastsRestartAhead, slowCollection},
		{"lone-tombstone-outlasts-steps", history.Collected, 1, tombstoneOutlastsSteps, singleNode},
		{"hint-outlasts-steps", history.NotLost, 4, hintOutlastsSteps, shortHints},
		{"value-outlasts-restart-ahead", history.Expires, 3, valueOutlastsRestartAhead, nil},
		{"value-outlasts-new-disk-ahead", history.Expires, 3, valueOutlastsNewDiskAhead, nil},
		{"new-disk-starts-behind", "a quorum is enough", 3, newDiskStartsBehind, nil},
	}
}

func (s *stage) setClocks(offset time.Duration) {
	for _, id := range s.IDs {
		s.SetClock(id, offset, 0)
	}
}

// historyOutlastsStep steps all clocks and corrects them, optionally with a power cut at each step. Receipts
// and logged versions must survive, whether they were written before the step or during it.
func historyOutlastsStep(offset time.Duration, restart bool) func(*counter) {
	return func(c *counter) {
		count := 0
		// write makes an operation with a receipt, and moves its version to the version log. It returns a write
		// that adds 100 to that version, and so needs it as its base.
		write := func(name string) oracle.Request {
			c.send(0, incrementRequest(name), http.StatusNoContent)
			late := putRequest(c.get(0, count+1), count+101)
			c.increment(0, count+1, writesToEvictPast)
			count += 1 + writesToEvictPast
			return late
		}
		step := func(offset time.Duration) {
			c.setClocks(offset)
			if restart {
				c.PowerCut(c.IDs...)
				c.Start(c.IDs...)
			}
			c.Wait(3 * sweepDelay)
		}
		before := write("before")
		step(offset)
		write("during")
		step(0)
		for _, name := range []string{"before", "during"} {
			c.send(1, incrementRequest(name), http.StatusNoContent)
		}
		c.get(2, count)
		c.send(1, before, http.StatusNoContent)
		c.get(2, count+100)
	}
}

// otherKeyspaceFillsLog writes several times history_bytes to another keyspace during a network partition.
// The counter's older history must stay, so that its sides merge.
func otherKeyspaceFillsLog(c *counter) {
	c.request(0, http.MethodPut, "/v1/keyspaces/drafts", withAncestors, http.StatusCreated)
	c.put(0, c.get(0, 0), 1)
	c.split()
	c.increment(0, 1, writesToEvictPast)
	c.increment(1, 1, writesToEvictPast)
	c.Wait(detectionDelay)
	for _, via := range c.nodes[:2] {
		path := "/v1/kv/drafts/" + via + c.query
		for i := range 3 * writesToEvictPast {
			read := oracle.Request{Method: http.MethodGet, Path: path}.Send(c.Ctx, c.Cluster, via)
			body := fmt.Appendf(nil, `{"text":[%s,%s]}`, noiseValue(0, i), noiseValue(1, i)) // too different for a delta
			oracle.Request{Method: http.MethodPut, Path: path, Context: read.Context, Body: body}.Send(c.Ctx, c.Cluster, via)
		}
		if c.Node(via).HistoryStats().Trimmed["size"] == 0 {
			c.Fatalf("the version log of %s has not filled up", via)
		}
	}
	c.heal()
	c.expectHealed(1 + 2*writesToEvictPast)
}

// tombstoneOutlastsSteps deletes a key while the clocks are behind, and then sets them ahead. The tombstone
// must stay for settle_after, and no longer.
func tombstoneOutlastsSteps(s *stage) {
	s.setClocks(-clockStep)
	s.Wait(sweepDelay)
	s.deleteNewKey()
	s.setClocks(clockStep)
	s.expectKeys(s.limits.SettleAfter/2, 1)
	s.expectKeys(s.limits.SettleAfter, 0)
}

// tombstoneOutlastsRestartAhead restarts all nodes with clocks that are ahead, which looks like a long downtime.
func tombstoneOutlastsRestartAhead(s *stage) {
	s.deleteNewKey()
	s.Stop(s.IDs...)
	s.setClocks(clockStep)
	s.Start(s.IDs...)
	s.expectKeys(s.limits.SettleAfter/2, 1)
}

// hintOutlastsSteps checks that a hint expires after hint_max_age, and not because of a step.
func hintOutlastsSteps(s *stage) {
	key, at := s.pickKey(notes, 0)
	s.Wait(detectionDelay) // gossip reports a node as down only if it has seen it up
	s.Stop(at[2])
	s.setClocks(-clockStep)
	s.Wait(sweepDelay)
	s.Put(sim.Call{Via: at[0], Keyspace: notes, Key: key, Value: "v"})
	s.setClocks(clockStep)
	s.Wait(3 * sweepDelay)
	if st := s.Node(at[3]).Disk().HintStats()[at[2]]; st.Count != 1 || st.LongestWait > time.Minute {
		s.Errorf("the hints of %s are %+v, want one that is less than a minute old", at[3], st)
	}
	s.Wait(s.limits.HintMaxAge)
	if st := s.Node(at[3]).Disk().HintStats()[at[2]]; st.Count != 0 {
		s.Errorf("the hints of %s are %+v after hint_max_age, want none", at[3], st)
	}
}

// valueOutlastsRestartAhead restarts all nodes while their clocks are ahead, after a power cut and gracefully.
func valueOutlastsRestartAhead(s *stage) {
	s.expectValueOutlastsStep(func() {
		s.PowerCut(s.IDs...)
		s.Start(s.IDs...)
		s.Wait(2 * sweepDelay)
		s.Stop(s.IDs...)
		s.Start(s.IDs...)
	})
}

// valueOutlastsNewDiskAhead replaces a disk while all clocks are ahead.
func valueOutlastsNewDiskAhead(s *stage) {
	s.expectValueOutlastsStep(func() {
		s.Stop(s.IDs[0])
		s.Wipe(s.IDs[0])
		s.Start(s.IDs[0])
	})
}

// newDiskStartsBehind gives a node a new disk and an earlier clock after a garbage collection. The others must not
// take its first write for a delayed message, neither then nor after another restart.
func newDiskStartsBehind(s *stage) {
	id := s.IDs[0]
	expectWrite := func(key string) {
		if _, err := s.TryPut(sim.Call{Via: id, Keyspace: notes, Key: key, Value: "v"}); err != nil {
			s.Errorf("the write of %s has failed: %v", key, err)
		}
	}
	s.deleteNewKey()
	s.expectKeys(2*s.limits.SettleAfter, 0)
	s.Stop(id)
	s.Wipe(id)
	s.SetClock(id, -time.Hour, 0)
	s.Start(id)
	expectWrite("after-wipe")
	s.Stop(id)
	s.Start(id)
	expectWrite("after-restart")
}

// expectValueOutlastsStep calls during while all clocks are beyond the deadline of a value. The value must
// return when they are corrected.
func (s *stage) expectValueOutlastsStep(during func()) {
	q := sim.Call{Via: s.IDs[0], Keyspace: notes, Key: "k", Value: "v", Options: coordinator.Options{W: coordinator.QuorumAll}}
	s.writeExpiring(q, time.Hour)
	s.setClocks(clockStep)
	s.Wait(sweepDelay)
	during()
	s.Wait(4 * sweepDelay)
	s.setClocks(0)
	s.Wait(2 * sweepDelay)
	s.Expect(notes, q.Key, q.Value)
}
