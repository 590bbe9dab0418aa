package coordinator

import (
	"context"
	"slices"
	"sync"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/peer"
	"dynamo/node/wire"
)

// multicall is like [Coordinator.call] for several nodes, but needs no goroutine and only one timer.
type multicall struct {
	c        *Coordinator
	deadline time.Time
	onResult func(peer.Result[wire.Message])
	// Invariant: timer is running, or check is, while open is above 0.
	mu struct {
		sync.Mutex
		calls []replicaCall
		open  int
		timer *time.Timer
	}
}

// callEach sends m to distinct nodes in the background. It calls onResult exactly once for each, at the
// latest soon after the timeout or Close. onResult must not block.
func (c *Coordinator) callEach(nodes []string, m wire.Message, timeout time.Duration, onResult func(peer.Result[wire.Message])) {
	if len(nodes) == 0 || !c.addWork() {
		for _, node := range nodes {
			onResult(peer.Result[wire.Message]{Node: node, Err: stopping()})
		}
		return
	}
	now := timerNow()
	mc := &multicall{c: c, deadline: now.Add(timeout), onResult: onResult}
	mc.mu.Lock()
	mc.mu.calls, mc.mu.open = make([]replicaCall, len(nodes)), len(nodes)
	for i, node := range nodes {
		mc.mu.calls[i] = replicaCall{node: node, open: true, sent: now}
	}
	mc.mu.timer = time.AfterFunc(min(timeout, strikeInterval(baseHedgeDelay)), mc.check)
	mc.mu.Unlock()
	for i, node := range nodes {
		pending := c.settings.Sender.Send(node, m, timeout, mc) // may call OnReply at once
		mc.mu.Lock()
		mc.mu.calls[i].pending = pending
		if !mc.mu.calls[i].open {
			pending.Cancel()
		}
		mc.mu.Unlock()
	}
}

// OnReply implements peer.ReplyHandler.
func (mc *multicall) OnReply(node string, m wire.Message, err error) {
	mc.mu.Lock()
	defer mc.mu.Unlock()
	if i := slices.IndexFunc(mc.mu.calls, func(call replicaCall) bool { return call.open && call.node == node }); i >= 0 {
		mc.finishLocked(&mc.mu.calls[i], m, err)
	}
}

func (mc *multicall) finishLocked(call *replicaCall, m wire.Message, err error) {
	call.open = false
	mc.c.observeReply(call.node, err)
	mc.onResult(peer.Result[wire.Message]{Node: call.node, Reply: m, Err: err})
	mc.mu.open--
	if mc.mu.open == 0 {
		mc.mu.timer.Stop()
		mc.c.mu.group.Done()
	}
}

// check ends the open calls after the deadline or Close. Until then it reports each of them twice to the
// failure detector; see strikeInterval.
func (mc *multicall) check() {
	mc.mu.Lock()
	defer mc.mu.Unlock()
	c, now := mc.c, timerNow()
	err := c.background.Err()
	if err == nil && !now.Before(mc.deadline) {
		err = context.DeadlineExceeded
	}
	for i := range mc.mu.calls {
		switch call := &mc.mu.calls[i]; {
		case !call.open:
		case err != nil:
			call.pending.Cancel()
			mc.finishLocked(call, nil, err)
		case call.strikes < 2 && now.Sub(call.sent) >= time.Duration(call.strikes+1)*strikeInterval(c.hedgeDelay(call.node)):
			call.strikes++
			c.observe(call.node, cluster.ErrOverdue)
		}
	}
	if mc.mu.open > 0 {
		mc.mu.timer.Reset(min(checkInterval, mc.deadline.Sub(now)))
	}
}
