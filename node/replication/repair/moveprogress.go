package repair

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"dynamo/internal/slicesx"
	"dynamo/node/base/jobs"
	"dynamo/node/cluster"
	"dynamo/node/cluster/peer"
	"dynamo/node/model/wire"
)

// This file has both ends of wire.MoveProgress. A move is correct without it.
//
// A node's throttle protects its own clients, and a new node has none yet. It would fetch objects, history and
// receipts at the full rate, from members that are busy. So it gives its throttle the latencies of their clients.

// latencyPollsPerInterval is how often a new node polls between two adjustments of its throttle. With one poll, each
// adjustment could act on the latencies of the interval before.
const latencyPollsPerInterval = 4

// moveProgress is this node's state in the current move.
type moveProgress struct {
	// fetchedBytes counts the logged versions and receipts that have arrived under rings.
	fetchedBytes atomic.Int64
	// rings and latencies belong to the anti-entropy pass.
	rings string
	// latencies has each member's totals at its last poll.
	latencies map[string]latencyTotals
}

// MoveProgress reports the size of this node's history, how much it has fetched, and the load of its clients.
func (r *Repairer) MoveProgress(*wire.MoveProgress) (*wire.MoveProgressReply, error) {
	rate, _ := r.throttle.Rate()
	clients := r.throttle.ownLatencies()
	out := &wire.MoveProgressReply{
		Fetching:      !r.votes.hasMoved(r.opts.View()) || r.opts.Gaps.GapState().Count() > 0,
		FetchedBytes:  uint64(r.move.fetchedBytes.Load()),
		Rate:          uint64(rate),
		Requests:      clients.requests,
		LatencyMicros: clients.micros,
	}
	if r.opts.HistoryStats != nil {
		history := r.opts.HistoryStats()
		out.LogBytes = uint64(history.Bytes)
		out.ReceiptBytes = uint64(history.ReceiptBytes)
	}
	return out, nil
}

// followMove runs at the start of an anti-entropy pass. On a new node, it polls the members until stop is called.
func (r *Repairer) followMove(v *cluster.View) (stop func()) {
	if r.move.rings != v.Rings() {
		r.move.rings = v.Rings()
		r.move.latencies = make(map[string]latencyTotals)
		r.move.fetchedBytes.Store(0)
	}
	if isNew := v.Moving() && v.Previous().Tokens(r.opts.Self) == 0; !isNew {
		return func() {}
	}
	ctx, cancel := context.WithCancel(r.ctx)
	r.pollLatencies(ctx, v)
	var wg sync.WaitGroup
	wg.Go(func() {
		for jobs.Pause(ctx, r.opts.Throttle.Every/latencyPollsPerInterval) {
			r.pollLatencies(ctx, v)
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

// pollLatencies passes the requests that the members have served since the last poll to the throttle.
func (r *Repairer) pollLatencies(ctx context.Context, v *cluster.View) {
	ctx, cancel := context.WithTimeout(ctx, r.opts.Throttle.Every)
	defer cancel()
	members := slicesx.Filter(r.otherHolders(v), r.opts.Members.Reachable)
	for _, res := range peer.Broadcast[*wire.MoveProgressReply](ctx, r.opts.Transport, members, &wire.MoveProgress{}) {
		if res.Err != nil {
			continue
		}
		now := latencyTotals{requests: res.Reply.Requests, micros: res.Reply.LatencyMicros}
		last, polled := r.move.latencies[res.Node]
		r.move.latencies[res.Node] = now
		if restarted := now.requests < last.requests || now.micros < last.micros; !polled || restarted {
			r.throttle.lowerRate(float64(res.Reply.Rate)) // until there are latencies
			continue
		}
		r.throttle.observeOthers(int(now.requests-last.requests), time.Duration(now.micros-last.micros)*time.Microsecond)
	}
}
