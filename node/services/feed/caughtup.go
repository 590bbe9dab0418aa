package feed

// A resumed stream says when it has sent the changes that its client has missed. Each member reports its own, and one
// that is down cannot. So the stream has caught up once R owners of each partition have reported theirs. Like a read of
// R primaries, that includes each write that a quorum of them has acknowledged.
//
// Example: n1 and n2 acknowledge a write that n3 misses, and then n1 fails. n3 has nothing to report, and the stream
// waits for n2.
//
// With r=local, the node's zone suffices while R owners are not reachable, as it does for a read.

import (
	"context"
	"time"

	"dynamo/node/base/jobs"
	"dynamo/node/cluster"
	"dynamo/node/model/ring"
)

// slowMemberWait is how long a stream also waits for the other reachable members. A client that leaves as soon as it
// has caught up would otherwise never advance on the slowest one, and get its changes again with each visit.
const slowMemberWait = time.Second

// catchUpState is how far the members have got with the changes that a subscriber has missed.
type catchUpState struct {
	// hasQuorum means that R owners of each partition have delivered them.
	hasQuorum bool
	// awaitsFollowed and awaitsDeferred mean that a reachable member has not; see progress.deferred.
	awaitsFollowed, awaitsDeferred bool
}

func (s *subscriber) catchUpState() (state catchUpState) {
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	isDone := make([]bool, len(h.mu.members))
	for i, m := range h.mu.members {
		own := progress{caughtUp: !m.committedAt.IsZero()} // the hub reads a new member from the beginning
		if p := s.progress[m]; p != nil {
			own = *p
		}
		isDone[i] = own.caughtUp
		if !own.caughtUp && h.feed.opts.Members.Reachable(m.id) {
			state.awaitsDeferred = state.awaitsDeferred || own.deferred
			state.awaitsFollowed = state.awaitsFollowed || !own.deferred
		}
	}
	ks, _ := h.mu.view.Keyspace(h.config.name) // the stream of a dropped keyspace ends with a reset
	state.hasQuorum = h.mu.owners.haveQuorum(isDone, ks.R)
	if !state.hasQuorum && ks.LocalR && !state.awaitsFollowed && !state.awaitsDeferred {
		state.hasQuorum = h.hasLocalQuorumsLocked(ks, isDone)
	}
	return state
}

// hasLocalQuorumsLocked reports whether the included members are a local read quorum of each partition.
func (h *hub) hasLocalQuorumsLocked(ks cluster.Keyspace, isIncluded []bool) bool {
	included := make(map[string]bool)
	for i, m := range h.mu.members {
		included[m.id] = isIncluded[i]
	}
	for p := range ring.Partition(h.partitionCount) {
		if !h.feed.hasLocalQuorum(h.mu.view, ks, p, func(id string) bool { return included[id] }) {
			return false
		}
	}
	return true
}

// awaitMissed waits until the changes that a resumed subscriber has missed are in its queue.
func (s *subscriber) awaitMissed(ctx context.Context) error {
	slowTimer := time.After(slowMemberWait)
	ticker := time.NewTicker(hubCheckInterval) // for members that fail, join or leave
	defer ticker.Stop()
	for {
		state := s.catchUpState()
		awaitsSlow := slowTimer != nil && (state.awaitsFollowed || state.awaitsDeferred)
		if state.hasQuorum && !awaitsSlow {
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-slowTimer:
			slowTimer = nil
		case <-s.memberDone:
		case <-ticker.C:
		}
	}
}

// awaitOthers reports whether the subscriber catches up without its deferred members. It waits until that is known.
func (s *subscriber) awaitOthers(ctx context.Context) bool {
	for {
		state := s.catchUpState()
		if state.hasQuorum || !state.awaitsFollowed || !jobs.Pause(ctx, hubCheckInterval) {
			return state.hasQuorum
		}
	}
}
