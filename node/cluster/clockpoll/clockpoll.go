// Package clockpoll reads the other members' clocks, from which package clock computes the
// cluster's time. Start reading at [Poller.Run].
package clockpoll

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"dynamo/internal/slicesx"
	"dynamo/node/base/jobs"
	"dynamo/node/cluster"
	"dynamo/node/cluster/peer"
	"dynamo/node/model/clock"
	"dynamo/node/model/wire"
)

const (
	// pollInterval is the pause between readings of the other members' clocks. retryInterval
	// applies until a majority has replied.
	pollInterval  = 5 * time.Second
	retryInterval = 250 * time.Millisecond
	// startupTimeout limits how long the first reading delays serving.
	startupTimeout = 2 * time.Second
	// readTimeout bounds one reading.
	readTimeout = time.Second
)

// Poller keeps Clock up to date. All fields but AtStartup are required.
type Poller struct {
	Self      string
	Clock     *clock.Clock
	View      func() *cluster.View
	Transport peer.Transport
	// Reachable reports whether a member seems to be up.
	Reachable func(id string) bool
	// AtStartup asks the members for whatever else the node needs before it serves. It runs beside each
	// reading of the startup, with the same members and timeout, so it adds no round trip.
	AtStartup func(ctx context.Context, members []string)
	// Now is this node's wall clock.
	Now    func() time.Time
	Logger *slog.Logger
}

// Run polls until ctx is done. It closes initialized once a majority has replied, or after
// startupTimeout.
func (p Poller) Run(ctx context.Context, initialized chan<- struct{}) {
	startup, cancel := context.WithTimeout(ctx, startupTimeout)
	defer cancel()
	for startup.Err() == nil && !p.readAtStartup(ctx) {
		jobs.Pause(ctx, retryInterval)
	}
	close(initialized)
	for ctx.Err() == nil {
		if p.readClocks(ctx, func(string) bool { return true }) {
			jobs.Pause(ctx, pollInterval)
		} else {
			jobs.Pause(ctx, retryInterval)
		}
	}
}

// readAtStartup is like readClocks, but waits for no suspect, because the node does not serve yet.
func (p Poller) readAtStartup(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	var wg sync.WaitGroup
	defer wg.Wait()
	if p.AtStartup != nil {
		members := slicesx.Filter(p.otherMembers(), p.Reachable)
		wg.Go(func() { p.AtStartup(ctx, members) })
	}
	return p.readClocks(ctx, p.Reachable)
}

func (p Poller) otherMembers() []string {
	return slicesx.Filter(cluster.IDs(p.View().Members), func(id string) bool { return id != p.Self })
}

// readClocks reads the clocks of the other members that are worth asking, and reports whether a majority replied.
func (p Poller) readClocks(ctx context.Context, isWorthAsking func(id string) bool) bool {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	others := p.otherMembers()
	answered := 0
	for _, r := range peer.Broadcast[*wire.ClockReply](ctx, peer.TransportFunc(p.readClock), slicesx.Filter(others, isWorthAsking), &wire.Clock{}) {
		if r.Err == nil {
			answered++
		}
	}
	jumped := p.Clock.Jumped()
	p.Clock.Recompute(p.Self, others)
	if !jumped && p.Clock.Jumped() {
		p.Logger.Warn("cluster time jumped forward: expired values are kept for an hour", "now", p.Clock.Now())
	}
	return 2*(answered+1) > len(others)+1
}

// readClock records a member's time at the moment when its reply arrives.
func (p Poller) readClock(ctx context.Context, id string, m wire.Message) (wire.Message, error) {
	asked := p.Now()
	reply, err := peer.Call[*wire.ClockReply](ctx, p.Transport, id, m)
	if err != nil {
		return nil, err
	}
	p.Clock.RecordReading(id, time.UnixMilli(int64(reply.UnixMs)), asked)
	if p.Clock.TrustedMs() == 0 {
		p.adoptTrustedTime(ctx, id)
	}
	return reply, nil
}

// adoptTrustedTime tells a node with a new disk whether the clocks have jumped before it started. If no
// member can answer, the node trusts the majority of the clocks.
func (p Poller) adoptTrustedTime(ctx context.Context, id string) {
	reply, err := peer.Call[*wire.ClockReply](ctx, p.Transport, id, &wire.TrustedTime{})
	if err == nil {
		p.Clock.Resume(reply.UnixMs)
	}
}
