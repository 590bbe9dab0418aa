package coordinator

// A switch to lww pauses the writes of its keyspace for a moment, so that none makes a sibling between its last check
// and the change of the policy; see package lwwswitch. A write waits on the node that has received it, before it is
// registered. Forwarded writes do not wait, because the barrier on their first node covers them.

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dynamo/internal/slicesx"
	"dynamo/node/base/jobs"
	"dynamo/node/config"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator/internal/calls"
)

// pausePollInterval is how often a write looks whether its pause has ended.
const pausePollInterval = 10 * time.Millisecond

type writePause struct {
	keyspace, id uint64
	end          time.Time
}

// writePauses has the pauses that members have asked for.
type writePauses struct {
	// all is nil if there are none. Its slice is never modified, and mu orders the replacements.
	all atomic.Pointer[[]writePause]
	mu  sync.Mutex
}

// set replaces the pause with the id of p, and drops those that have ended.
func (ps *writePauses) set(p writePause) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	var all []writePause
	if old := ps.all.Load(); old != nil {
		all = slicesx.Without(*old, func(other writePause) bool { return other.id == p.id })
	}
	all = slicesx.Filter(append(all, p), func(p writePause) bool { return time.Until(p.end) > 0 })
	if len(all) == 0 {
		ps.all.Store(nil)
		return
	}
	ps.all.Store(&all)
}

// HandlePauseWrites starts or ends a pause. It starts one only when the requests from before it have finished.
func (c *Coordinator) HandlePauseWrites(ctx context.Context, m *wire.PauseWrites) (*wire.Ack, error) {
	millis := min(m.Millis, uint64(c.settings.Limits.MaxTimeout.Milliseconds()))
	c.pauses.set(writePause{m.KeyspaceID, m.ID, calls.Now().Add(time.Duration(millis) * time.Millisecond)})
	if millis == 0 {
		return &wire.Ack{}, nil
	}
	_, err := c.settings.Flights.Barrier(ctx)
	return &wire.Ack{}, err
}

// isPaused reports whether a write must wait. A pause has done its job once this node knows of the switch.
func (c *Coordinator) isPaused(req *WriteRequest) bool {
	all := c.pauses.all.Load()
	if all == nil || req.ReplacesSiblings {
		return false
	}
	ks, ok := c.settings.Members.View().Keyspace(req.Keyspace)
	applies := func(p writePause) bool { return p.keyspace == ks.ID() && time.Until(p.end) > 0 }
	return ok && ks.Conflict != config.PolicyLWW && slices.ContainsFunc(*all, applies)
}

// beginWrites is like begin, but waits until none of the writes is paused. It checks after it has registered them, so
// a pause either holds them back, or its barrier waits for them.
func (c *Coordinator) beginWrites(ctx context.Context, reqs ...WriteRequest) (generation uint64, err error) {
	for {
		if generation, err = c.begin(); err != nil {
			return 0, err
		}
		isPaused := false
		for i := range reqs {
			isPaused = isPaused || c.isPaused(&reqs[i])
		}
		if !isPaused {
			return generation, nil
		}
		c.end(generation)
		if !jobs.Pause(ctx, pausePollInterval) {
			return 0, &problem.Error{Code: problem.NotReady, Detail: "the keyspace is being switched to lww", Retryable: true}
		}
	}
}
