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
	// clockInterval is the pause between readings of the other members' clocks. clockRetryInterval
	// applies until a majority has replied.
	clockInterval      = 5 * time.Second
	clockRetryInterval = 250 * time.Millisecond
	// clockStartupTimeout limits how long the first reading delays serving.
	clockStartupTimeout = 2 * time.Second
	// clockTolerance is the clock offset that triggers a warning.
	clockTolerance = time.Minute
)

// watchClocks polls the other members' clocks until the node stops.
func (n *Node) watchClocks() {
	startup, cancel := context.WithTimeout(n.ctx, clockStartupTimeout)
	defer cancel()
	for startup.Err() == nil && !n.readClocks() {
		jobs.Pause(n.ctx, clockRetryInterval)
	}
	close(n.clocksRead)
	for n.ctx.Err() == nil {
		if n.readClocks() {
			jobs.Pause(n.ctx, clockInterval)
		} else {
			jobs.Pause(n.ctx, clockRetryInterval)
		}
	}
}

// awaitClocks waits until a majority of clocks has been read, or that has timed out.
func (n *Node) awaitClocks() {
	select {
	case <-n.clocksRead:
	case <-n.ctx.Done():
	}
}

// checkServing returns an error if this node must not accept requests. It must read the other
// clocks first: if its own clock is wrong, it could issue contexts that other nodes consider
// expired.
func (n *Node) checkServing() error {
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

// readClocks reads the other members' clocks, and reports whether a majority replied.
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
		// An older release that does not support the message counts as a reply.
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

// clockWarnings describes clock jumps, and members whose clocks differ from the majority.
func (n *Node) clockWarnings() []string {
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
		// Round the offset, so that the text is stable and is logged only once.
		text := fmt.Sprintf("%d minutes", off/time.Minute)
		if off >= 2*time.Hour {
			text = fmt.Sprintf("%d hours", off.Round(time.Hour)/time.Hour)
		}
		out = append(out, fmt.Sprintf("the clock of node %s is %s %s those of the other nodes: correct it, and synchronize it with NTP", id, text, where))
	}
	return out
}
