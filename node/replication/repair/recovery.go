package repair

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dynamo/internal/slicesx"
	"dynamo/node/base/jobs"
	"dynamo/node/cluster"
)

// A node recovers after an unclean shutdown, and whenever a refill begins: sweeps exchange votes and objects with
// every member that is running. Package backlog says what holds until then.
//
// Quorums include the running members with which the node has not caught up, so it must notice within a second
// that one has stopped. The failure detector would not, because it learns from this node's own requests and from
// gossip. So the node probes these members.

// recoveryProbeInterval is the pause between two probes of a member.
const recoveryProbeInterval = 100 * time.Millisecond

// recovery is the progress of a recovery. It is safe for concurrent use.
type recovery struct {
	active atomic.Bool
	mu     struct {
		sync.Mutex
		since time.Time
		// comparedVotes means that a copy of the running members' votes has finished.
		comparedVotes bool
		// synced has the members with which a sweep has exchanged votes and objects.
		synced map[string]bool
		// answered has the result of the latest probe of each member, and probing the probes in progress.
		answered, probing map[string]bool
		// watched and notify are the arguments of onSilence.
		watched []string
		notify  func()
	}
}

// begin starts a recovery, or starts it over.
func (c *recovery) begin(now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.since = now
	c.mu.comparedVotes = false
	c.mu.synced = make(map[string]bool)
	c.mu.answered = make(map[string]bool)
	if c.mu.probing == nil {
		c.mu.probing = make(map[string]bool)
	}
	c.active.Store(true)
}

func (c *recovery) noteComparedVotes() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.comparedVotes = true
}

func (c *recovery) noteSynced(id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.active.Load() {
		c.mu.synced[id] = true
	}
}

// awaits reports whether a recovery is in progress, and has not caught up with a member.
func (c *recovery) awaits(id string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.active.Load() && !c.mu.synced[id]
}

// progress returns those of the members that may be running, and with which the node has not caught up.
func (c *recovery) progress(members []string) (behind []string, comparedVotes bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	behind = slicesx.Filter(members, func(id string) bool { return !c.mu.synced[id] && !c.isSilentLocked(id) })
	return behind, c.mu.comparedVotes
}

// isSilent reports whether a recovery is in progress, and the member has not answered its latest probe.
func (c *recovery) isSilent(id string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.active.Load() && c.isSilentLocked(id)
}

func (c *recovery) isSilentLocked(id string) bool {
	answered, probed := c.mu.answered[id]
	return probed && !answered
}

// onSilence calls notify if one of the members is silent, or falls silent before stop is called. It serves one
// caller at a time.
func (c *recovery) onSilence(members []string, notify func()) (stop func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.watched, c.mu.notify = members, notify
	if slices.ContainsFunc(members, c.isSilentLocked) {
		notify()
	}
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.mu.watched, c.mu.notify = nil, nil
	}
}

// awaitsProbes reports whether a sweep should wait for the first probes. It would otherwise spend seconds on a
// member whose machine is off.
func (r *Repairer) awaitsProbes(v *cluster.View) bool {
	c := &r.recovery
	if !c.active.Load() || r.opts.Probe == nil {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.ContainsFunc(r.otherHolders(v), func(id string) bool {
		_, probed := c.mu.answered[id]
		return !probed && !c.mu.synced[id]
	})
}

// runRecoveryProbes probes the members during each recovery. One that does not answer delays no other.
func (r *Repairer) runRecoveryProbes(*jobs.Job) {
	c := &r.recovery
	var probes sync.WaitGroup
	defer probes.Wait()
	for {
		if !c.active.Load() {
			select {
			case <-r.recoveryTrigger:
			case <-r.ctx.Done():
				return
			}
		}
		for _, id := range c.takeDueProbes(r.otherHolders(r.opts.View())) {
			probes.Go(func() { c.noteProbe(id, r.opts.Probe(r.ctx, id) == nil) })
		}
		if !jobs.Pause(r.ctx, recoveryProbeInterval) {
			return
		}
	}
}

// takeDueProbes returns the members to probe now. The caller must call noteProbe for each.
func (c *recovery) takeDueProbes(members []string) (due []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, id := range members {
		if c.active.Load() && !c.mu.synced[id] && !c.mu.probing[id] {
			c.mu.probing[id] = true
			due = append(due, id)
		}
	}
	return due
}

func (c *recovery) noteProbe(id string, answered bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.mu.probing, id)
	c.mu.answered[id] = answered
	if !answered && slices.Contains(c.mu.watched, id) {
		c.mu.notify()
	}
}

// finishRecoveryIfDone ends recovery once every member has been synchronized or has timed out.
func (r *Repairer) finishRecoveryIfDone(v *cluster.View) {
	c := &r.recovery
	if !c.active.Load() {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	waited := r.opts.Now().Sub(c.mu.since)
	for _, id := range r.otherHolders(v) {
		// After a power loss, the other machines may take a little longer to start.
		mayBeUp := waited < unreachableTimeout || (r.opts.Members.Responding(id) && !c.isSilentLocked(id))
		if !c.mu.synced[id] && mayBeUp && waited < recoveryTimeout {
			return
		}
	}
	c.active.Store(false)
	r.opts.Logger.Info("recovery finished: synchronized with the other replicas", "met", len(c.mu.synced), "took", waited)
}
