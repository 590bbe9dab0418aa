package feed

import (
	"context"
	"sync"
	"time"

	"dynamo/node/base/concurrent"
	"dynamo/node/base/jobs"
	"dynamo/node/cluster/peer"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
)

const (
	// maxParallelReads is the number of keys that one poller reads at a time.
	maxParallelReads = 32
	// maxFailedKeys is the number of unreadable keys at which a poller stops fetching more.
	maxFailedKeys = 50_000
	// maxRetriedKeys is the number of unreadable keys that are retried at a time.
	maxRetriedKeys = 128
	// batchDelay is the pause after a poll whose changes needed no event. It lets such changes
	// accumulate, so that they take fewer polls.
	batchDelay = 2 * time.Millisecond
	// maxSpreadWait is how long the events of one poll wait for more replicas to get their states. That is not needed for
	// correctness, but saves the repetition of these events. It is long enough for a read repair.
	maxSpreadWait = 100 * time.Millisecond
)

// poller turns the changes of one member into events. A key that cannot be read holds the position
// back and is retried, while the events of other keys continue.
type poller struct {
	hub    *hub
	member string
	// only is the subscriber that is catching up, or nil for the hub's own poller.
	only    *subscriber
	request wire.Poll
	wait    time.Duration
	// startedAt is the start of the current poll or scan. All changes before completeAt were fetched.
	startedAt, completeAt time.Time
	// rolledBack means that the member has answered the last poll by saying that its disk has lost the position.
	rolledBack bool

	failed map[string]causal.Hash
	// retryTimer is nil if failed keys can be retried at once.
	retryTimer <-chan time.Time
}

func newPoller(h *hub, member string, only *subscriber) *poller {
	return &poller{hub: h, member: member, only: only, request: wire.Poll{KeyspaceID: h.config.id}, failed: make(map[string]causal.Hash)}
}

// fetch returns the next changes.
func (p *poller) fetch(ctx context.Context) (*wire.PollReply, error) {
	o := &p.hub.feed.opts
	request, wait := p.request, p.wait
	p.rolledBack = false
	if p.retryTimer != nil {
		wait = min(wait, retryInterval)
	} else if len(p.failed) > 0 {
		wait = 0
	}
	if request.Filter != nil && request.Filter.Whole {
		wait = 0 // additions wait for this reply
	}
	if len(p.failed) >= maxFailedKeys {
		if p.retryTimer != nil {
			jobs.Pause(ctx, retryInterval)
		}
		return &wire.PollReply{Next: request.Since, Scan: request.Scan, More: true}, nil
	}
	if request.Scan == nil {
		p.startedAt = o.Now()
	}
	request.WaitMs = uint32(wait.Milliseconds())
	ctx, cancel := context.WithTimeout(ctx, wait+2*o.Limits.RequestTimeout)
	defer cancel()
	reply, err := peer.Call[*wire.PollReply](ctx, o.Transport, p.member, &request)
	if err != nil {
		return nil, err
	}
	p.rolledBack = rolledBack(reply)
	if p.rolledBack {
		reply.Next = wire.Position{}
	}
	p.request.HeadOnly, p.request.Since, p.request.Scan = false, reply.Next, reply.Scan
	if !reply.More {
		p.completeAt = p.startedAt
	}
	return reply, nil
}

// deliver queues the events for changes and for the failed keys that are due. If no failed key is
// left, it calls commit under the hub's lock. It wakes the subscribers after that, so that the cursor
// of their batch covers these changes.
func (p *poller) deliver(ctx context.Context, changes []wire.ChangedKey, commit func()) {
	h := p.hub
	for _, c := range changes {
		delete(p.failed, string(c.Key))
	}
	todo := h.filterChanges(append(p.dueRetries(), changes...), p.only)
	recipients, errs := make([][]*subscriber, len(todo)), make([]error, len(todo))
	waiting, stop := context.WithCancel(ctx)
	defer stop()
	spreadContext := sync.OnceValue(func() context.Context {
		time.AfterFunc(maxSpreadWait, stop)
		return waiting
	})
	concurrent.ForEach(len(todo), maxParallelReads, func(i int) {
		recipients[i], errs[i] = h.readAndQueue(ctx, p.member, todo[i], p.only, spreadContext)
	})
	for i, err := range errs {
		if err == nil {
			continue
		}
		p.failed[string(todo[i].Key)] = todo[i].Hash
		if p.retryTimer == nil {
			p.retryTimer = time.After(retryInterval)
			h.feed.opts.Logger.Debug("failed to read a changed key; retrying", "keyspace", h.config.name, "peer", p.member, "err", err)
		}
	}
	if len(p.failed) == 0 {
		h.mu.Lock()
		commit()
		h.mu.Unlock()
	}
	for _, subscribers := range recipients {
		for _, s := range subscribers {
			s.wake.Notify()
		}
	}
	if len(todo) == 0 && len(changes) > 0 && len(changes) < maxPollKeys {
		jobs.Pause(ctx, batchDelay)
	}
}

// dueRetries removes up to maxRetriedKeys keys from p.failed and returns them, once the retry delay
// has passed. Random map iteration gives every key a chance.
func (p *poller) dueRetries() (due []wire.ChangedKey) {
	select {
	case <-p.retryTimer:
		p.retryTimer = nil
	default:
	}
	for key, hash := range p.failed {
		if p.retryTimer != nil || len(due) == maxRetriedKeys {
			break
		}
		due = append(due, wire.ChangedKey{Key: []byte(key), Hash: hash})
		delete(p.failed, key)
	}
	return due
}
