package slownode

// This file is the side of the members that find another one slow.

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dynamo/internal/slicesx"
	"dynamo/node/base/jobs"
	"dynamo/node/model/quorum"
	"dynamo/node/model/wire"
)

const (
	// complaintEffect is how long after it was sent a complaint may keep a node aside, including the way there.
	complaintEffect = callTimeout + complaintLife + interval
	// surveyPause is the time between a survey that has found the others late too, and the next one.
	surveyPause = time.Second
)

// runComplaints complains about one member after the other.
func (m *Monitor) runComplaints(ctx context.Context) {
	jobs.Pause(ctx, complaintLife+interval) // the previous process may have complained
	for {
		select {
		case <-ctx.Done():
			return
		case <-m.opts.Members.LagSeen():
		}
		lagging := m.opts.Members.Lagging()
		if len(lagging) == 0 {
			continue
		}
		if aside := m.Aside(); slices.Contains(lagging, aside) {
			lagging = []string{aside}
		}
		if m.shouldComplain(ctx, lagging[0]) {
			m.complainWhileSlow(ctx, lagging[0])
		} else {
			jobs.Pause(ctx, surveyPause)
		}
	}
}

// complainWhileSlow returns only when its last complaint has lost its effect.
func (m *Monitor) complainWhileSlow(ctx context.Context, id string) {
	var calls sync.WaitGroup
	defer calls.Wait()
	isSlow := true
	for quiet := time.Duration(0); quiet < complaintEffect; quiet += interval {
		if isSlow {
			rtt, _ := m.opts.Members.RoundTrips(id)
			// The answer is a further measurement. A lost complaint is repeated anyway.
			calls.Go(func() { _ = m.call(ctx, id, &wire.Complaint{RoundTripMs: uint64(rtt.Milliseconds())}) })
			quiet = -interval
		}
		if !jobs.Pause(ctx, interval) {
			return
		}
		isSlow = m.shouldComplain(ctx, id)
	}
}

// shouldComplain reports whether a member lags, and the cluster would be better off without its queues.
func (m *Monitor) shouldComplain(ctx context.Context, id string) bool {
	lagging := m.opts.Members.Lagging()
	if !slices.Contains(lagging, id) || m.phase.Load().kind != hosting || m.opts.CheckFit(ctx) != nil {
		return false
	}
	owners := m.owners()
	healthy := slicesx.Filter(owners, func(owner string) bool {
		return m.opts.Members.Reachable(owner) && !slices.Contains(lagging, owner)
	})
	if len(healthy) < quorum.Majority(len(owners)) {
		return false
	}
	// A hand-over takes more evidence to begin than to go on, or every hiccup of another member would end it.
	return m.Aside() == id || m.areOthersPrompt(ctx, id)
}

// areOthersPrompt surveys the reachable members other than a lagging one. If one of them is even half as late, the
// cause may be the load of the cluster, or this node.
func (m *Monitor) areOthersPrompt(ctx context.Context, lagging string) bool {
	members := m.opts.Members
	present, usual := members.RoundTrips(lagging)
	allowed := (present - usual) / 2
	var calls sync.WaitGroup
	var objects atomic.Bool
	for _, id := range slicesx.Filter(slicesx.Except(m.others(), lagging), members.Reachable) {
		calls.Go(func() {
			_, usual := members.RoundTrips(id)
			ctx, cancel := context.WithTimeout(ctx, usual+allowed)
			defer cancel()
			_ = m.call(ctx, id, &wire.QueueNotice{})
			if ctx.Err() != nil {
				objects.Store(true)
			}
		})
	}
	calls.Wait()
	return !objects.Load()
}
