package drill

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/schema"
	"dynamo/node/storage/store"
	"dynamo/sim"
	"dynamo/sim/oracle"
)

// paddingBytes makes a counter large enough for deltas in messages, in the version log and in the journal.
const paddingBytes = 5 << 10

// deltaDrills check values that are stored and sent as deltas. They also repeat those of the other drills
// that depend on the version log, with such values.
func deltaDrills(others []Drill) []Drill {
	drills := []Drill{
		{"changes-are-sent-as-deltas", oracle.ExactlyOnce, 4, onCounter(withAncestors, changesAreSentAsDeltas), withInterceptionAndLongContexts},
		{"hints-are-sent-as-deltas", oracle.ExactlyOnce, 4, onCounter(withAncestors, hintsAreSentAsDeltas), withInterceptionAndLongContexts},
		{"update-reads-one-replica", oracle.Expires, 4, updateReadsOneReplica, withInterceptionAndLongContexts},
		counterDrill("replica-lacks-source", replicaLacksSource, withInterceptionAndLongContexts),
		counterDrill("brief-reply-has-etag", briefReplyHasETag, withInterceptionAndLongContexts),
		counterDrill("chain-is-damaged", chainIsDamaged, withInterceptionAndLongContexts),
		counterDrill("purge-erases-deltas", purgeErasesDeltas, withInterceptionAndLongContexts),
	}
	repeated := []string{
		"retry-across-partition", "renewal-across-partition", "partition-outlasts-log", "redo-of-deferred-writes",
		"revert-and-purge-lww", "revert-and-purge-siblings", "history-outlives-disks", "history-outlives-owners",
		"fallback-leaves-with-history", "wipe-with-only-versions", "wipe-of-fallback",
	}
	for _, d := range others {
		if slices.Contains(repeated, d.Name) {
			d.Name += "-with-deltas"
			drills = append(drills, d)
		}
	}
	for i := range drills {
		play := drills[i].play
		drills[i].play = func(s *stage) {
			s.padding = oracle.Padding(paddingBytes)
			play(s)
		}
	}
	return drills
}

// padded adds the stage's padding, if any, to the value of a counter.
func (s *stage) padded(value []byte) []byte {
	if s.padding == "" || !bytes.HasPrefix(value, []byte(`{"count":`)) {
		return value
	}
	return fmt.Appendf(slices.Clone(value[:len(value)-1]), `,"padding":%q}`, s.padding)
}

// changesAreSentAsDeltas makes operations through all nodes, one of which has no replica. No message may
// have the value, and neither may the version logs.
func changesAreSentAsDeltas(c *counter) {
	c.put(0, c.get(0, 0), 1)
	c.increment(0, 1, 1)
	c.Wait(detectionDelay)
	if n := c.countWholeMessages("a", writesToEvictPast, 0, 1, 2, 3); n > 0 {
		c.Errorf("%d messages had the whole value", n)
	}
	for _, id := range c.nodes[:3] {
		if size := c.Node(id).HistoryStats().Bytes; size == 0 || size > 2*paddingBytes {
			c.Errorf("the version log of %s has %d bytes", id, size)
		}
	}
	c.PowerCut(c.nodes...)
	c.Start(c.nodes...)
	c.expectHealed(2 + writesToEvictPast)
}

// hintsAreSentAsDeltas makes operations while a primary is down. Its fallback needs only one whole value.
func hintsAreSentAsDeltas(c *counter) {
	const writes = 5
	c.put(0, c.get(0, 0), 1)
	c.Wait(detectionDelay) // gossip reports a node as down only if it has seen it up
	c.Stop(c.nodes[2])
	c.Wait(detectionDelay)
	c.send(0, incrementRequest("first/1"), http.StatusNoContent)
	c.Wait(detectionDelay)
	if n := c.countWholeMessages("a", writes, 0); n > 0 {
		c.Errorf("%d messages had the whole value", n)
	}
	c.Start(c.nodes[2])
	c.heal()
	c.expectHealed(2 + writes)
}

// countWholeMessages makes a client's operations through the given nodes in turn. It returns the number of
// their messages that are larger than the value.
func (c *counter) countWholeMessages(client string, operations int, via ...int) int64 {
	var whole atomic.Int64
	c.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
		reply, err := r.Send()
		if !slices.Contains([]wire.Kind{wire.KindApply, wire.KindChange, wire.KindRead}, r.Message.Kind()) {
			return reply, err
		}
		for _, m := range []wire.Message{r.Message, reply} {
			if m != nil && len(m.AppendTo(nil)) > paddingBytes {
				whole.Add(1)
			}
		}
		return reply, err
	})
	defer c.Intercept(nil)
	for i := range operations {
		c.send(via[i%len(via)], incrementRequest(fmt.Sprint(client, "/", i)), http.StatusNoContent)
	}
	return whole.Load()
}

// replicaLacksSource has a replica miss the version from which the next write is a delta. That write must
// still reach all replicas.
func replicaLacksSource(c *counter) {
	c.put(0, c.get(0, 0), 1)
	c.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
		if r.To == c.nodes[2] && r.Message.Kind() == wire.KindApply {
			return nil, errLost()
		}
		return r.Send()
	})
	token := c.get(0, 1)
	c.query = "?w=2"
	token = c.put(0, token, 2)
	c.Wait(10 * time.Millisecond) // until the message is lost
	c.Intercept(nil)
	c.query = "?w=all"
	c.put(0, token, 3)
	c.get(2, 3)
}

// briefReplyHasETag checks the answers to forwarded operations, which the forwarding node builds without
// the value unless the client wants it.
func briefReplyHasETag(c *counter) {
	c.put(0, c.get(0, 0), 1)
	c.increment(0, 1, 1)
	c.Wait(detectionDelay)
	for via := range c.nodes {
		written := c.send(via, incrementRequest(fmt.Sprint("a/", via)), http.StatusNoContent)
		if read := c.read(via, 3+via); written.ETag == "" || written.ETag != read.ETag {
			c.Errorf("the operation via %s has the ETag %s, and a read %s", c.nodes[via], written.ETag, read.ETag)
		}
	}
	c.query = "?w=all&return=value"
	for via := range c.nodes {
		r := c.send(via, incrementRequest(fmt.Sprint("b/", via)), http.StatusOK)
		if !bytes.Equal(r.Body, c.padded(putRequest("", 6+via).Body)) {
			c.Errorf("the operation via %s returns %.40s", c.nodes[via], r.Body)
		}
	}
}

// packedEntries returns the packed entries in a node's version log, and the replica that they belong to.
func (c *counter) packedEntries(id string) (ref store.Ref, entries []causal.PackedEntry) {
	disk := c.storeOf(id)
	for _, tree := range disk.Trees() {
		c.Must(disk.Scan(tree.Partition, tree.Keyspace, nil, nil, func(key []byte, r store.Record) bool {
			ref = store.Ref{Partition: tree.Partition, Keyspace: tree.Keyspace, Key: bytes.Clone(key)}
			c.Must(disk.History(tree.Keyspace, r.Object.Basis().All(), func(_ causal.Dot, entry []byte) bool {
				if packed, err := causal.DecodePackedEntry(bytes.Clone(entry)); err == nil {
					entries = append(entries, packed)
				}
				return true
			}))
			return true
		}))
	}
	return ref, entries
}

// damageChain replaces the delta of the counter's first version by one that was made from another value.
func (c *counter) damageChain(id string) {
	ref, entries := c.packedEntries(id)
	first := slices.IndexFunc(entries, func(e causal.PackedEntry) bool { return e.HistorySize() == 1 })
	if first < 0 {
		c.Fatalf("%s has no delta for the first version", id)
	}
	v := entries[first].Outline
	v.Bytes = c.padded([]byte(`{"count":9}`))
	v.History.Change = causal.Change{ID: v.History.ID}
	encoded, _ := causal.AppendPackedEntry(nil, v, causal.Source{Dot: entries[first].Source, Bytes: v.Bytes})
	damaged, err := causal.DecodePackedEntry(encoded)
	c.Must(err)
	c.MustDo(c.storeOf(id).Update(c.Ctx, ref, store.Sync, func(r store.Record) (store.Record, error) {
		r.Packed = []causal.PackedEntry{damaged}
		return r, nil
	}))
}

// chainIsDamaged damages a delta on one node after the other. The value must be right as long as one node
// has it, and be reported as missing afterwards.
func chainIsDamaged(c *counter) {
	c.put(0, c.get(0, 0), 1)
	first := c.mark()
	c.increment(0, 1, 1)
	second := c.mark()
	c.increment(0, 2, writesToEvictPast)
	for _, id := range c.nodes {
		c.expectAt(0, first, 1)
		c.damageChain(id)
	}
	c.expectGone(0, first)
	if h := c.versions(0, "?limit=100"); h.Complete {
		c.Errorf("a listing without the first version counts as complete")
	}
	c.expectAt(0, second, 2)
	c.expectHealed(2 + writesToEvictPast)
}

// purgeErasesDeltas checks that no delta of a purged key stays in a version log.
func purgeErasesDeltas(c *counter) {
	first := c.countBeyondPast()
	c.correct(1, "w=all&revert_to="+first.time, schema.CorrectionChanged)
	c.get(2, 1)
	c.request(0, http.MethodDelete, c.historyPath(), "", http.StatusNoContent)
	c.Wait(2 * sweepDelay)
	for _, id := range c.nodes {
		if _, entries := c.packedEntries(id); len(entries) > 0 {
			c.Errorf("%s has %d deltas of the purged key", id, len(entries))
		}
	}
	c.expectGone(0, first.time)
}
