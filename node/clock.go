package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"dynamo/node/jobs"
	"dynamo/node/peer"
	"dynamo/node/wire"
)

const (
	// clockEvery is the pause between two looks at the clocks of the other members, clockRetry as long as most of them have not answered.
	clockEvery = 5 * time.Second
	clockRetry = 250 * time.Millisecond
	// clockPatience bounds how long requests wait for these answers after a start.
	clockPatience = 2 * time.Second
	// clockTolerance is how wrong a clock may be before anybody is told.
	clockTolerance = time.Minute
)

// watchClocks asks the other members for their time for as long as the node runs.
func (n *Node) watchClocks() {
	patience, cancel := context.WithTimeout(n.ctx, clockPatience)
	defer cancel()
	for patience.Err() == nil && !n.readClocks() {
		jobs.Pause(n.ctx, clockRetry)
	}
	close(n.clocksRead)
	for n.ctx.Err() == nil {
		if n.readClocks() {
			jobs.Pause(n.ctx, clockEvery)
		} else {
			jobs.Pause(n.ctx, clockRetry)
		}
	}
}

// awaitClocks returns once the node knows what most clocks show, or cannot find out soon.
func (n *Node) awaitClocks() {
	select {
	case <-n.clocksRead:
	case <-n.ctx.Done():
	}
}

// barred says why this node takes no requests, nil if it does. Contexts that it gave out before it knows what most clocks show, with a
// wrong clock of its own, would have expired for the others.
func (n *Node) barred() error {
	if err := n.admission.CheckServing(); err != nil {
		return err
	}
	select {
	case <-n.clocksRead:
		return nil
	default:
		return errors.New("the node is starting")
	}
}

// readClocks asks the other members for their time, and reports whether most members have answered.
func (n *Node) readClocks() bool {
	ctx, cancel := context.WithTimeout(n.ctx, probeTimeout)
	defer cancel()
	var others []string
	for _, m := range n.state.View().Members {
		if m.ID != n.o.ID {
			others = append(others, m.ID)
		}
	}
	answered := 0
	for _, r := range peer.Broadcast[*wire.ClockReply](ctx, peer.TransportFunc(n.readClock), others, &wire.Clock{}) {
		// A release that does not know the message has answered, too.
		if r.Err == nil || peer.Unsupported(r.Err) {
			answered++
		}
	}
	jumped := n.clock.Jumped()
	if n.clock.Agree(n.o.ID, others); !jumped && n.clock.Jumped() {
		n.log.Warn("cluster time jumped forward: expired values are kept for an hour", "now", n.clock.Now())
	}
	return 2*(answered+1) > len(others)+1
}

// readClock records a member's time at the moment when its reply arrives.
func (n *Node) readClock(ctx context.Context, id string, m wire.Message) (wire.Message, error) {
	asked := n.o.Now()
	reply, err := peer.Call[*wire.ClockReply](ctx, n.transport, id, m)
	if err == nil {
		n.clock.Heard(id, time.UnixMilli(int64(reply.UnixMs)), asked)
	}
	return reply, err
}

// wrongClocks warns of members whose clocks are not as those of most others.
func (n *Node) wrongClocks() []string {
	var out []string
	if n.clock.Jumped() {
		out = append(out, "the cluster's time has jumped forward: node "+n.o.ID+" keeps expired values for an hour; if the clocks are wrong, correct them now")
	}
	ahead := n.clock.Ahead()
	for _, id := range slices.Sorted(maps.Keys(ahead)) {
		off, where := ahead[id], "ahead of"
		if off < 0 {
			off, where = -off, "behind"
		}
		if off < clockTolerance {
			continue
		}
		// Whole hours or minutes, so that it stays one warning.
		text := fmt.Sprintf("%d minutes", off/time.Minute)
		if off >= 2*time.Hour {
			text = fmt.Sprintf("%d hours", off.Round(time.Hour)/time.Hour)
		}
		out = append(out, fmt.Sprintf("the clock of node %s is %s %s those of the other nodes: correct it, and synchronize it with NTP", id, text, where))
	}
	return out
}
