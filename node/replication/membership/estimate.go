package membership

import (
	"maps"
	"slices"
	"strings"

	"dynamo/node/cluster"
	"dynamo/node/cluster/peer"
	"dynamo/node/model/ring"
	"dynamo/node/model/wire"
	"dynamo/node/schema"
)

// This file estimates the size and the progress of transfers. Keys are counted by partition. Their history, which
// here means logged versions and receipts, is known only for whole members, and taken to be spread like the keys.

// keyCounts holds the number of keys per partition on each member that responded.
type keyCounts struct {
	copies  map[string]map[ring.Partition]uint64
	maxKeys map[ring.Partition]uint64
	elapsed map[string]uint64
	// objectBytes is the estimated size of one object.
	objectBytes uint64
	progress    map[string]*wire.MoveProgressReply
	// errs has the members that did not respond.
	errs map[string]error
}

func (m *Mover) countKeys(v *cluster.View) keyCounts {
	c := keyCounts{copies: make(map[string]map[ring.Partition]uint64), maxKeys: make(map[ring.Partition]uint64), elapsed: make(map[string]uint64)}
	var objects, bytes uint64
	replies, errs := m.askEach(v, &wire.MoveState{Rings: v.Rings(), Copies: true})
	c.errs = errs
	for id, r := range replies {
		c.copies[id], c.elapsed[id] = make(map[ring.Partition]uint64), r.ElapsedMs
		for _, p := range r.Copies {
			c.copies[id][p.Partition] = p.Copies
			c.maxKeys[p.Partition] = max(c.maxKeys[p.Partition], p.Copies)
			objects += p.Copies
			bytes += p.Copies * r.CopyBytes
		}
	}
	c.objectBytes = bytes / max(objects, 1)
	c.progress = make(map[string]*wire.MoveProgressReply)
	for _, r := range peer.Broadcast[*wire.MoveProgressReply](m.ctx, m.client(), slices.Sorted(maps.Keys(replies)), &wire.MoveProgress{}) {
		if r.Err == nil {
			c.progress[r.Node] = r.Reply
		}
	}
	return c
}

// historyBytesPerKey returns the average history that a new owner fetches for a key with n old owners. One of them
// sends the versions, and each sends its receipts.
func (c keyCounts) historyBytesPerKey(from *ring.Ring, n int) float64 {
	var keys, logBytes, receiptBytes uint64
	owners := 0
	for id, p := range c.progress {
		if from.Tokens(id) == 0 {
			continue // a new node gets its keys before their history
		}
		owners++
		logBytes += p.LogBytes
		receiptBytes += p.ReceiptBytes
		for _, count := range c.copies[id] {
			keys += count
		}
	}
	return float64(logBytes+receiptBytes*uint64(min(n, owners))) / float64(max(keys, 1))
}

// fetchedShare returns how much of its expected history a member has fetched, from 0 to 1.
func (c keyCounts) fetchedShare(id string, expectedBytes float64) float64 {
	// The estimate may be too low, so only the member can say that it has finished.
	const nearlyAll = 0.99
	switch p := c.progress[id]; {
	case p == nil || expectedBytes == 0:
		return 0
	case p.Fetching:
		return min(float64(p.FetchedBytes)/expectedBytes, nearlyAll)
	}
	return 1
}

// transfers summarizes the moves from the oldest active ring to another ring, by source and
// destination. If the rings are the same, it covers only keyspaces whose N is changing.
func (c keyCounts) transfers(v *cluster.View, to *ring.Ring) []schema.Transfer {
	before, after := 1, 1
	for _, ks := range v.Keyspaces() {
		switch {
		case ks.Resizing():
			before, after = max(before, ks.Numbers[0].N), max(after, ks.N)
		case to != v.Previous():
			before, after = max(before, ks.N), max(after, ks.N)
		}
	}
	byPair := make(map[[2]string]*schema.Transfer)
	gainedKeys := make(map[string]uint64)
	var out []*schema.Transfer
	for _, mv := range ring.Diff(v.Previous(), to, before, after).Moves {
		pair := [2]string{mv.From, mv.To}
		t := byPair[pair]
		if t == nil {
			t = &schema.Transfer{From: mv.From, To: mv.To}
			byPair[pair] = t
			out = append(out, t)
		}
		gainedKeys[mv.To] += c.maxKeys[mv.Partition]
		t.Partitions++
		t.KeysTotal += c.maxKeys[mv.Partition]
		t.Keys += min(c.copies[mv.To][mv.Partition], c.maxKeys[mv.Partition])
	}
	done := make([]schema.Transfer, len(out))
	historyPerKey := c.historyBytesPerKey(v.Previous(), before)
	for i, t := range out {
		history := historyPerKey * float64(t.KeysTotal)
		fetched := history * c.fetchedShare(t.To, historyPerKey*float64(gainedKeys[t.To]))
		t.BytesTotal = t.KeysTotal*c.objectBytes + uint64(history)
		t.Bytes = t.Keys*c.objectBytes + uint64(fetched)
		c.setProgress(t)
		done[i] = *t
	}
	slices.SortFunc(done, func(a, b schema.Transfer) int {
		return strings.Compare(a.To+" "+a.From, b.To+" "+b.From)
	})
	return done
}

// setProgress derives the state, rate and ETA of t from its keys and bytes.
func (c keyCounts) setProgress(t *schema.Transfer) {
	switch {
	case t.Keys >= t.KeysTotal && t.Bytes >= t.BytesTotal:
		t.State = "done"
	case t.Keys > 0:
		t.State = "running"
	default:
		t.State = "waiting"
	}
	if ms := c.elapsed[t.To]; ms > 0 {
		t.Rate = t.Bytes * 1000 / ms
	}
	// A move waits for a sender that is down. A removed sender has no error, and the other replicas send its data.
	isStalled := t.State != "done" && c.errs[t.From] != nil
	if t.Rate > 0 && !isStalled {
		left := float64(t.BytesTotal-t.Bytes) / float64(t.Rate)
		t.ETA = &left
	}
}
