package feed

// An event needs a read quorum of the key's primaries. A sloppy write does not, so a node may show writes that it cannot
// report. It must not keep such a watch on heartbeats:
//
//	watched keys without a read quorum       the watch
//	---------------------------------------  ----------------------------------------------------------
//	all                                      is refused, or ends
//	some, and one of them has changed        ends, but can be resumed
//	some, with no primary that could tell    ends, but can be resumed
//
// If n4 and n5 of five nodes are down, no node is better than this one. Refusing a watch for the partitions that those two
// share would then withhold the changes of all other keys. So a resumed stream first delivers what it can.

import (
	"time"

	"dynamo/node/cluster"
	"dynamo/node/model/quorum"
	"dynamo/node/model/ring"
	"dynamo/node/problem"
)

// minResumedTime is how long a resumed stream lasts although it cannot report some of its keys.
const minResumedTime = 15 * time.Second

// coverage has the partitions whose changes this node cannot report. The sets are nil if they are empty.
type coverage struct {
	// unreadable lack a read quorum. unowned are those of them without any reachable primary.
	unreadable, unowned partitionSet
}

func (f *Feed) coverageOf(keyspace string) (c coverage) {
	v := f.opts.Members.View()
	var down map[string]bool
	for _, m := range v.Members {
		if !f.opts.Members.Reachable(m.ID) {
			if down == nil {
				down = make(map[string]bool)
			}
			down[m.ID] = true
		}
	}
	ks, ok := v.Keyspace(keyspace) // Stream.Run reports a keyspace that was dropped
	if !ok || down == nil {
		return c
	}
	isUp := func(id string) bool { return !down[id] }
	for p := range ring.Partition(v.Ring.Q()) {
		owners := v.Established(p, ks)
		up := quorum.Set{Nodes: owners.Owners}.Count(isUp)
		if up >= min(owners.R, len(owners.Owners)) || f.hasLocalQuorum(v, ks, p, isUp) {
			continue
		}
		c.unreadable = c.unreadable.with(int(p))
		if up == 0 {
			c.unowned = c.unowned.with(int(p))
		}
	}
	return c
}

// hasLocalQuorum reports whether the keyspace has r=local, and the included members suffice for such a read of p.
func (f *Feed) hasLocalQuorum(v *cluster.View, ks cluster.Keyspace, p ring.Partition, includes func(id string) bool) bool {
	if !ks.LocalR {
		return false
	}
	self, _ := v.Member(f.opts.Self)
	for _, owners := range v.ZoneOwners(p, ks, self.Zone) {
		if (quorum.Set{Nodes: owners}).Count(includes) < max(quorum.OverlapsMajority(len(owners)), 1) {
			return false
		}
	}
	return true
}

// checkCoverage fails if the stream could report no change at all.
func (s *Stream) checkCoverage(c coverage) error {
	if c.unreadable == nil || !c.unreadable.hasAll(s.watchedPartitions()) {
		return nil
	}
	const detail = "this node reaches too few primaries of the watched keys to report their changes; watch through another node"
	return &problem.Error{Code: problem.QuorumUnmet, Detail: detail, Retryable: true}
}

// watchedPartitions returns the partitions of the stream's keys. Only an outage needs them.
func (s *Stream) watchedPartitions() partitionSet {
	if s.partitions != nil {
		return s.partitions
	}
	count := s.feed.opts.Members.View().Ring.Q()
	for _, key := range s.selection.keys {
		s.partitions = s.partitions.with(int(ring.PartitionOf(ring.Hash(s.config.name, []byte(key)), count)))
	}
	if len(s.selection.keys) == 0 {
		for p := range count {
			s.partitions = s.partitions.with(p)
		}
	}
	return s.partitions
}

// checkImpaired returns the reason why a stream of an impaired hub must end, or nil. age is that of its connection.
func (s *Stream) checkImpaired(sub *subscriber, age time.Duration) error {
	c, hasUnreported, isCatchingUp := sub.impairment()
	if err := s.checkCoverage(c); err != nil {
		return err
	}
	watched := s.watchedPartitions()
	isSilent := c.unowned.hasAny(watched) || (hasUnreported && c.unreadable.hasAny(watched))
	// The cursor stays before an unreported change, so the next stream would begin its catching up anew.
	if !isSilent || (sub.isResumed && (isCatchingUp || age < minResumedTime)) {
		return nil
	}
	return errIsolated
}

// impairment returns the hub's coverage, whether a change could not be read for the subscriber, and whether a reachable
// member still has missed changes for it.
func (s *subscriber) impairment() (_ coverage, hasUnreported, isCatchingUp bool) {
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	for m, own := range s.progress {
		isPolled := m.reconnected == nil && m.ctx.Err() == nil
		isCatchingUp = isCatchingUp || (isPolled && !own.caughtUp && !own.hasFetchedAll)
	}
	return h.mu.coverage, s.hasUnreported, isCatchingUp
}

// checkCoverage runs every hubCheckInterval. While some partitions are unreadable, it has the streams check that every
// cutOffDelay, and so ignores a short failure.
func (h *hub) checkCoverage() {
	c := h.feed.coverageOf(h.config.name)
	if c.unreadable == nil {
		h.impairedFor = 0
		return
	}
	h.impairedFor += hubCheckInterval
	if h.impairedFor%cutOffDelay == 0 {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.mu.coverage = c
		close(h.mu.impaired)
		h.mu.impaired = make(chan struct{})
	}
}

// impaired returns a channel that is closed when the streams must call checkImpaired.
func (h *hub) impaired() <-chan struct{} {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.mu.impaired
}
