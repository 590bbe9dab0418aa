package feed

// Each member stores a filter with the terms (terms.go) that a hub watches. Otherwise each write would end a poll of
// every node that has a watcher, on each of its replicas. The hub sends that filter once, and then only its changes:
//
//   - A new term goes out at once, in an addition. That is a call of its own, so the poll that the member holds goes on,
//     and new watchers cannot hold events back. The term of a key goes only to the owners of its partition.
//   - A term without watchers is removed by the next poll after termIdleTimeout.
//
// Invariant: the hub's polls report every change after member.coveredFrom, for each term that is not pending there.
//
// Example: the hub has polled n2 up to position 10, and n2 holds the next poll. It skips a write of "b" at 12, while the
// addition of "b" is on its way. n2 adds the term, and answers that it applies from 13 on, and that "b" has changed
// since 10. That wakes a long poll of "b". A subscriber that starts before 13 fetches the changes up to there itself.
//
// If an addition fails, or the member has lost the filter, the hub abandons its poll and sends a whole filter from the
// same position.

import (
	"context"
	"maps"
	"slices"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/cluster/peer"
	"dynamo/node/model/ring"
	"dynamo/node/model/wire"
)

const (
	// termIdleTimeout is how long a term outlives its last watcher, so that a repeated long poll needs no addition.
	termIdleTimeout = time.Second
	// maxAdditions is the number of additions in flight to one member. Further terms share the next one.
	maxAdditions = 16
)

// watchedTerms has the terms of a hub. The zero value is empty.
type watchedTerms struct {
	// watchers counts the watchers of each term. idle has those with none, and for how long.
	watchers map[uint64]int
	idle     map[uint64]time.Duration
	// The peaks are for shrunk.
	watchersPeak, idlePeak int
}

// remoteFilter is the hub's record of the filter that a member stores.
type remoteFilter struct {
	id, sequence uint64
	partitions   partitionSet
	// isStored is set once the member has confirmed the whole filter. Additions wait for that.
	isStored bool
	// pending has the terms that the member has not confirmed. queued is the addition that has not been sent, or nil.
	pending  map[uint64]*addition
	queued   *addition
	inFlight int
	// addedAt is the latest position from which the member has confirmed an addition.
	addedAt wire.Position
	// expired has the terms that the next poll may remove.
	expired []uint64
}

// addition is one call that adds terms to a member's filter.
type addition struct {
	terms []uint64
	// since is a position that the member had passed before the first of the terms was watched.
	since wire.Position
	// done is closed when the terms are no longer pending. reply is then set if the member has confirmed them.
	done  chan struct{}
	reply *wire.PollReply
}

// coveredFrom returns the position after which the hub's polls report the changes of all terms that are not pending.
func (m *member) coveredFrom() wire.Position {
	if m.remote != nil && reached(m.remote.addedAt, m.fetched) {
		return m.remote.addedAt
	}
	return m.fetched
}

// pendingAddition returns an addition that has some of the terms and has not ended, or nil.
func (m *member) pendingAddition(terms []uint64) *addition {
	if m.remote != nil {
		for _, term := range terms {
			if a := m.remote.pending[term]; a != nil {
				return a
			}
		}
	}
	return nil
}

func (h *hub) termOfKey(key string) uint64 {
	return keyTerm(ring.PartitionOf(ring.Hash(h.config.name, []byte(key)), h.partitionCount), []byte(key))
}

func (h *hub) termsOf(s selection) []uint64 {
	if len(s.keys) == 0 {
		return []uint64{prefixTerm([]byte(s.prefix))}
	}
	terms := make([]uint64, len(s.keys))
	for i, key := range s.keys {
		terms[i] = h.termOfKey(key)
	}
	return terms
}

// watchLocked makes the members' filters cover the terms until unwatchLocked. It returns the additions that it has sent,
// by member.
func (h *hub) watchLocked(terms ...uint64) (sent map[string]*addition) {
	w := &h.mu.terms
	if w.watchers == nil {
		w.watchers, w.idle = make(map[uint64]int), make(map[uint64]time.Duration)
	}
	var added []uint64
	for _, term := range terms {
		if _, known := w.watchers[term]; !known {
			added = append(added, term)
		}
		w.watchers[term]++
		delete(w.idle, term)
	}
	if len(added) == 0 {
		return nil
	}
	sent = make(map[string]*addition)
	for _, m := range h.mu.members {
		if m.remote != nil {
			m.queueTerms(added)
			sent[m.id] = h.sendAdditionLocked(m)
		}
	}
	return sent
}

func (h *hub) unwatchLocked(terms ...uint64) {
	w := &h.mu.terms
	for _, term := range terms {
		w.watchers[term]--
		if w.watchers[term] == 0 {
			w.idle[term] = 0
		}
	}
}

// expireTerms runs every hubCheckInterval.
func (h *hub) expireTerms() {
	h.mu.Lock()
	defer h.mu.Unlock()
	w := &h.mu.terms
	w.watchers, w.idle = shrunk(w.watchers, &w.watchersPeak), shrunk(w.idle, &w.idlePeak)
	for term, idle := range w.idle {
		if idle < termIdleTimeout {
			w.idle[term] += hubCheckInterval
			continue
		}
		delete(w.idle, term)
		delete(w.watchers, term)
		for _, m := range h.mu.members {
			if f := m.remote; f != nil && f.partitions.needs(term) {
				f.expired = append(f.expired, term)
			}
		}
	}
}

// queueTerms puts those of the terms that the member needs into its next addition.
func (m *member) queueTerms(terms []uint64) {
	f := m.remote
	for _, term := range terms {
		if !f.partitions.needs(term) {
			continue
		}
		if f.queued == nil {
			f.queued = &addition{since: m.coveredFrom(), done: make(chan struct{})}
		}
		f.queued.terms = append(f.queued.terms, term)
		f.pending[term] = f.queued
	}
}

// sendAdditionLocked sends the queued addition and returns it, unless there is none or it has to wait.
func (h *hub) sendAdditionLocked(m *member) *addition {
	f := m.remote
	a := f.queued
	if a == nil || !f.isStored || f.inFlight == maxAdditions {
		return nil
	}
	f.sequence++
	request := &wire.Poll{
		KeyspaceID: h.config.id, HeadOnly: true, Since: a.since,
		Filter: &wire.PollFilter{Hub: h.id, ID: f.id, Sequence: f.sequence, Added: a.terms},
	}
	started := h.feed.additions.Go(func() {
		ctx, cancel := context.WithTimeout(m.ctx, h.feed.opts.Limits.RequestTimeout)
		defer cancel()
		reply, err := peer.Call[*wire.PollReply](ctx, h.feed.opts.Transport, m.id, request)
		h.mu.Lock()
		defer h.mu.Unlock()
		defer close(a.done)
		switch {
		case m.remote != f: // a later poll covers the terms
		case err != nil || reply.UnknownFilter:
			h.dropFilterLocked(m)
			m.abandon() // its reply may pass changes of the terms
		default:
			h.confirmLocked(m, a, reply)
		}
	})
	if !started {
		return nil
	}
	f.queued = nil
	f.inFlight++
	return a
}

// confirmLocked handles the member's reply to an addition.
func (h *hub) confirmLocked(m *member, a *addition, reply *wire.PollReply) {
	f := m.remote
	a.reply = reply
	for _, c := range reply.Changes {
		h.wakeWaitersLocked(string(c.Key))
	}
	if reply.More {
		h.wakePendingLocked(f)
	}
	if !reached(f.addedAt, reply.Next) {
		f.addedAt = reply.Next
	}
	for _, term := range a.terms {
		if f.pending[term] == a {
			delete(f.pending, term)
		}
	}
	f.inFlight--
	h.sendAdditionLocked(m)
}

// wakePendingLocked wakes the long polls whose changes the member may have skipped.
func (h *hub) wakePendingLocked(f *remoteFilter) {
	if len(f.pending) == 0 {
		return
	}
	for key := range h.mu.waiters.first {
		if f.pending[h.termOfKey(key)] != nil {
			h.wakeWaitersLocked(key)
		}
	}
}

// dropFilterLocked stops using the member's filter. The next poll covers all watchers from m.fetched on, so the
// reply to one that is in progress must be ignored.
func (h *hub) dropFilterLocked(m *member) {
	f := m.remote
	if f == nil {
		return
	}
	m.remote = nil
	h.wakePendingLocked(f)
	if f.queued != nil {
		close(f.queued.done)
	}
}

// nextFilterLocked returns the filter for the next poll of a member, or nil if the hub has too many terms for one.
func (h *hub) nextFilterLocked(m *member) *wire.PollFilter {
	watchers := h.mu.terms.watchers
	fits := len(watchers) <= wire.MaxFilterTerms
	if f := m.remote; f != nil && fits && len(f.expired) <= wire.MaxFilterTerms && slices.Equal(f.partitions, m.partitions) {
		// A term that is watched again has been added again, perhaps with a lower sequence number than this poll's.
		removed := slices.DeleteFunc(f.expired, func(term uint64) bool {
			_, isBack := watchers[term]
			return isBack
		})
		slices.Sort(removed)
		f.expired = nil
		f.sequence++
		return &wire.PollFilter{Hub: h.id, ID: f.id, Sequence: f.sequence, Removed: removed}
	}
	h.dropFilterLocked(m)
	if !fits {
		return nil
	}
	m.remote = &remoteFilter{id: h.feed.newFilterID(), partitions: m.partitions, pending: make(map[uint64]*addition)}
	terms := slices.DeleteFunc(slices.Collect(maps.Keys(watchers)), func(term uint64) bool { return !m.partitions.needs(term) })
	slices.Sort(terms)
	return &wire.PollFilter{Hub: h.id, ID: m.remote.id, Whole: true, Partitions: m.partitions, Added: terms}
}

// newFilterID includes the time, because members may still have the filters of this node's previous run.
func (f *Feed) newFilterID() uint64 {
	return uint64(f.opts.Now().UnixMilli())<<20 + f.filterCount.Add(1)
}

// ownedPartitions returns the partitions of a keyspace that each member has in some active ring.
func ownedPartitions(v *cluster.View, keyspace string) map[string]partitionSet {
	ks, _ := v.Keyspace(keyspace)
	owned := make(map[string]partitionSet)
	for p := range v.Ring.Q() {
		for _, id := range v.Owners(ring.Partition(p), ks) {
			if owned[id] == nil {
				owned[id] = make(partitionSet, (v.Ring.Q()+7)/8)
			}
			owned[id][p/8] |= 1 << (p % 8)
		}
	}
	return owned
}

// announce adds the terms of a watch that is about to begin, if the keyspace has a hub. It returns the additions that
// it has sent, by member. Their replies have the positions that the watch needs, which saves it a call to each member.
func (f *Feed) announce(c keyspaceConfig, watched selection) map[string]*addition {
	f.mu.Lock()
	h := f.mu.hubs[c]
	f.mu.Unlock()
	if h == nil {
		return nil
	}
	terms := h.termsOf(watched)
	h.mu.Lock()
	defer h.mu.Unlock()
	defer h.unwatchLocked(terms...) // they stay for termIdleTimeout
	return h.watchLocked(terms...)
}
