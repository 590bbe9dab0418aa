package slownode

// This file is the side of the slow node.

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"dynamo/node/base/jobs"
	"dynamo/node/model/quorum"
	"dynamo/node/model/wire"
)

const (
	// burstLength is how long the members must complain about a node that is short of processor time. A burst of work
	// can make one node of a busy cluster late for a second or two, and the others would be no better off with it.
	burstLength = 2 * time.Second
	// seriesGap is the time without a complaint that ends a series.
	seriesGap = 3 * interval
	// maxDraining, plus two round trips, keeps a long merge from holding up the other keys.
	maxDraining = time.Second
	// drainingCheck is how often a draining node looks for running writes.
	drainingCheck = 5 * time.Millisecond
	// returningTime, plus two round trips, lets the last notice arrive, and the writes on other nodes end.
	returningTime = 200 * time.Millisecond
)

type phaseKind uint8

// The package comment has a table of the phases.
const (
	hosting phaseKind = iota
	draining
	aside
	returning
)

type phase struct {
	kind phaseKind
	// ended is closed when the next phase has begun.
	ended chan struct{}
	// informed has the ids of the members that have acknowledged a notice of this phase.
	informed sync.Map
}

func newPhase(kind phaseKind) *phase { return &phase{kind: kind, ended: make(chan struct{})} }

func (m *Monitor) begin(kind phaseKind) { close(m.phase.Swap(newPhase(kind)).ended) }

type complaint struct {
	// since is the time of the first one in an unbroken series.
	since, at time.Time
	rtt       time.Duration
}

// HandleComplaint records that this node is slow for a member.
func (m *Monitor) HandleComplaint(_ context.Context, from string, c *wire.Complaint) (wire.Message, error) {
	rtt := time.Duration(min(c.RoundTripMs, uint64(callTimeout.Milliseconds()))) * time.Millisecond
	now := m.opts.Now()
	m.mu.Lock()
	last := m.mu.complaints[from]
	if !m.isYounger(last.at, seriesGap) {
		last.since = now
	}
	m.mu.complaints[from] = complaint{since: last.since, at: now, rtt: rtt}
	m.mu.Unlock()
	if m.phase.Load().kind == hosting {
		m.complained.Notify()
	} else {
		m.opts.Members.RaiseDistance(from, rtt)
	}
	return &wire.Ack{}, nil
}

// currentComplaints returns the complaints of the owners of partitions, and whether most of them have one.
func (m *Monitor) currentComplaints() (complaints map[string]complaint, isMajority bool) {
	owners := m.owners()
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.mu.complaints, func(from string, c complaint) bool {
		return !m.isYounger(c.at, complaintLife) || !slices.Contains(owners, from)
	})
	return maps.Clone(m.mu.complaints), len(m.mu.complaints) >= quorum.Majority(len(owners))
}

func (m *Monitor) runPhases(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-m.complained:
		}
		if complaints, isMajority := m.currentComplaints(); isMajority && !m.mayBeBurst(complaints) {
			m.stepAside(ctx, complaints)
		}
	}
}

// mayBeBurst reports whether too few complaints remain without those that a short lack of processor time explains.
func (m *Monitor) mayBeBurst(complaints map[string]complaint) bool {
	// An answer waits for a processor several times, and the heartbeat sees only some of these waits.
	explained := 4 * m.opts.CPUDelay()
	remaining := 0
	for _, c := range complaints {
		if c.rtt > explained || c.at.Sub(c.since) >= burstLength {
			remaining++
		}
	}
	return remaining < quorum.Majority(len(m.owners()))
}

// stepAside goes through the phases, and returns when the node runs its queues again.
func (m *Monitor) stepAside(ctx context.Context, complaints map[string]complaint) {
	m.begin(draining)
	for from, c := range complaints {
		m.opts.Members.RaiseDistance(from, c.rtt)
	}
	m.opts.Logger.Warn("this node is slow, and hands over its queues", "round_trip", m.longestRoundTrip(), "members", slices.Sorted(maps.Keys(complaints)))
	m.drain(ctx)

	m.begin(aside)
	var notices sync.WaitGroup
	for {
		if _, isMajority := m.currentComplaints(); !isMajority {
			break
		}
		m.sendNotices(ctx, &notices)
		if !jobs.Pause(ctx, interval) {
			break
		}
	}

	m.begin(returning)
	m.sendNotices(ctx, &notices)
	jobs.Pause(ctx, returningTime+2*m.longestRoundTrip())
	m.begin(hosting)
	m.opts.Logger.Info("this node has taken its queues back")
	notices.Wait()
}

// drain waits for the running writes.
func (m *Monitor) drain(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, maxDraining+2*m.longestRoundTrip())
	defer cancel()
	for m.running.Load() > 0 {
		if !jobs.Pause(ctx, drainingCheck) {
			return
		}
	}
}

// sendNotices tells the other members in the background whether this node is aside.
func (m *Monitor) sendNotices(ctx context.Context, calls *sync.WaitGroup) {
	p := m.phase.Load()
	for _, id := range m.others() {
		calls.Go(func() {
			err := m.call(ctx, id, &wire.QueueNotice{HandedOver: p.kind == aside})
			if err == nil {
				p.informed.Store(id, true)
			}
		})
	}
}

func (m *Monitor) longestRoundTrip() (longest time.Duration) {
	for _, id := range m.others() {
		if m.opts.Members.Reachable(id) {
			rtt, _ := m.opts.Members.RoundTrips(id)
			longest = max(longest, rtt)
		}
	}
	return longest
}

// HasInformed reports whether this node is aside, and the member knows that.
func (m *Monitor) HasInformed(id string) bool {
	p := m.phase.Load()
	if p.kind != aside {
		return false
	}
	_, isInformed := p.informed.Load(id)
	return isInformed
}

// TryEnter is like Enter, but never waits. It reports false unless the node is hosting.
func (m *Monitor) TryEnter() bool {
	// The write is counted first, so that a node that begins to drain either sees it, or stops it.
	m.running.Add(1)
	if m.phase.Load().kind == hosting {
		return true
	}
	m.Leave()
	return false
}

// Enter reports whether a write should run in this node's queue. If so, the caller must call Leave after the write. While
// the queues move, Enter waits until they have arrived, or until ctx is done. It then answers as it would afterwards.
func (m *Monitor) Enter(ctx context.Context) bool {
	for !m.TryEnter() {
		p := m.phase.Load()
		switch {
		case p.kind == hosting:
			continue
		case p.kind == aside:
			return false
		}
		select {
		case <-p.ended:
		case <-ctx.Done():
			if p.kind == draining {
				return false
			}
			m.running.Add(1)
			return true
		}
	}
	return true
}

// Leave ends a write that Enter or TryEnter has admitted.
func (m *Monitor) Leave() { m.running.Add(-1) }
