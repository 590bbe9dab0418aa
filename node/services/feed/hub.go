package feed

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"dynamo/internal/fair"
	"dynamo/internal/logrepeat"
	"dynamo/node/base/concurrent"
	"dynamo/node/base/jobs"
	"dynamo/node/cluster"
	"dynamo/node/model/wire"
)

const (
	// hubCheckInterval is how often a hub looks for changes of the members, the keyspace and the watched keys.
	hubCheckInterval = 250 * time.Millisecond
	// hubIdleTimeout is how long a hub outlives its last user, so that repeated long polls reuse it.
	hubIdleTimeout = 10 * time.Second
	// maxPollWait is how long a member holds a poll while nothing changes.
	maxPollWait = 5 * time.Second
)

// hub follows the changes of one keyspace on all members, for all of its watchers on this node.
type hub struct {
	feed   *Feed
	id     uint64
	config keyspaceConfig
	ctx    context.Context
	// partitionCount is that of the ring.
	partitionCount int
	// users and idle are guarded by Feed.mu.
	users int
	idle  time.Duration
	// inMinority is how long this node has reached fewer than half of the members. Only checkReach uses it.
	inMinority time.Duration
	// impairedFor is how long some partition has been unreadable. Only checkCoverage uses it.
	impairedFor time.Duration
	// mu also guards the mutable fields of members, subscribers and events.
	mu struct {
		sync.Mutex
		// members and owners are from view.
		view    *cluster.View
		members []*member
		owners  ownerSets
		terms   watchedTerms
		// filter covers all watchers. filterOutdated means that they have changed since it was made.
		filter         filter
		filterOutdated bool
		subscribers    prefixIndex[*subscriber]
		// keySubscribers has the subscribers of lists of keys, under each of their keys.
		keySubscribers index[*subscriber]
		// waiters has the long polls of each key.
		waiters index[concurrent.Signal]
		// reading has a channel for each key that is being read, closed at the end of the read.
		reading map[string]chan struct{}
		// sequence is a counter that numbers both subscriptions and reads, to tell which began first.
		sequence uint64
		// cutOff is closed and replaced by checkReach.
		cutOff chan struct{}
		// impaired is closed and replaced by checkCoverage, which sets coverage at that time.
		impaired chan struct{}
		coverage coverage
		// rolledBack is closed and replaced when a member's disk has lost changes that the hub has delivered.
		rolledBack chan struct{}
	}
}

// member is the hub's progress on one member.
type member struct {
	id           string
	hash         memberHash
	catchUpPolls *fair.Limiter
	// ctx ends when the member is removed or the hub stops.
	ctx  context.Context
	stop context.CancelFunc
	// reconnected is nil while polls succeed. Otherwise the next successful poll closes it.
	reconnected chan struct{}
	// partitions are those that the member owns in the hub's view.
	partitions partitionSet
	// remote is nil unless the polls use a filter that the member stores.
	remote *remoteFilter
	// filter has the prefixes of the poll in progress, which abandonPoll cancels. If abandoned is set, its reply is ignored.
	filter      filter
	abandonPoll context.CancelFunc
	abandoned   bool
	// fetched is the position up to which the hub has polled this member. A new subscriber gets later
	// changes from the hub, and must fetch earlier ones itself.
	fetched wire.Position
	// committed is the position up to which events have been queued for the subscribers. Those events
	// include all changes made before committedAt.
	committed   wire.Position
	committedAt time.Time
}

// abandon ends the poll in progress. The next one starts from the same position.
func (m *member) abandon() {
	m.abandonPoll()
	m.abandoned = true
}

func startHub(f *Feed, c keyspaceConfig) *hub {
	ctx, stop := context.WithCancel(f.ctx)
	h := &hub{feed: f, id: f.lastHubID.Add(1), config: c, ctx: ctx, partitionCount: f.opts.Members.View().Ring.Q()}
	h.mu.reading = make(map[string]chan struct{})
	h.mu.cutOff = make(chan struct{})
	h.mu.impaired = make(chan struct{})
	h.mu.rolledBack = make(chan struct{})
	h.updateMembers(true)
	f.wg.Go(func() {
		defer stop()
		for jobs.Pause(ctx, hubCheckInterval) && !f.retireHub(h) {
			h.updateMembers(false)
			h.updateFilter()
			h.expireTerms()
			h.checkReach()
			h.checkCoverage()
		}
	})
	return h
}

// updateMembers starts polling new members and stops polling removed ones. The initial members are
// followed from their latest change. Members added later are read from the beginning, because the
// existing subscribers have no position for them.
func (h *hub) updateMembers(initial bool) {
	v := h.feed.opts.Members.View()
	h.mu.Lock()
	defer h.mu.Unlock()
	if v == h.mu.view {
		return
	}
	followed := make(map[string]bool)
	h.mu.members = slices.DeleteFunc(h.mu.members, func(m *member) bool {
		if _, followed[m.id] = v.Member(m.id); !followed[m.id] {
			m.stop()
		}
		return !followed[m.id]
	})
	for _, added := range v.Members {
		if !followed[added.ID] {
			m := &member{id: added.ID, hash: hashMember(added.ID), catchUpPolls: newSlots(maxCatchUpPolls, h.feed.opts.Now), reconnected: make(chan struct{})}
			m.ctx, m.stop = context.WithCancel(h.ctx)
			h.mu.members = append(h.mu.members, m)
			h.feed.wg.Go(func() { h.follow(m, initial) })
		}
	}
	ids := make([]string, len(h.mu.members))
	owned := ownedPartitions(v, h.config.name)
	for i, m := range h.mu.members {
		ids[i], m.partitions = m.id, owned[m.id]
	}
	h.mu.view = v
	h.mu.owners = newOwnerSets(v, h.config.name, ids)
}

// follow delivers the changes of one member until it is removed.
func (h *hub) follow(m *member, fromHead bool) {
	p := newPoller(h, m.id, nil)
	p.request.HeadOnly = fromHead
	// Polls must end often enough to keep the cursors of an idle keyspace from expiring.
	p.wait = min(maxPollWait, h.feed.opts.Limits.ContextLifetime/8)
	for m.ctx.Err() == nil {
		reply, err := h.poll(m, p)
		switch {
		case errors.Is(err, errAbandoned):
		case err != nil:
			h.onPollError(m, err)
			jobs.Pause(m.ctx, retryInterval)
		default:
			p.deliver(m.ctx, reply.Changes, func() {
				m.committed, m.committedAt = reply.Next, p.completeAt
			})
		}
	}
}

var errAbandoned = errors.New("the poll may not cover all watchers")

// poll fetches the next changes of a member. If it fails, p keeps its position.
func (h *hub) poll(m *member, p *poller) (*wire.PollReply, error) {
	ctx, cancel := context.WithCancel(m.ctx)
	defer cancel()
	h.mu.Lock()
	p.request.Filter = nil
	// A whole filter can be large, so it is not sent again and again to a member that fails.
	if m.reconnected == nil {
		p.request.Filter = h.nextFilterLocked(m)
	}
	if p.request.Filter == nil && !m.abandoned {
		m.filter = h.mu.filter
	}
	m.abandonPoll = cancel
	m.abandoned = false
	p.request.Prefixes = m.filter
	h.mu.Unlock()

	before := *p
	reply, err := p.fetch(ctx)

	h.mu.Lock()
	defer h.mu.Unlock()
	m.filter = nil
	isUnknown := err == nil && reply.UnknownFilter
	if m.abandoned || isUnknown {
		*p = before
		h.dropFilterLocked(m)
		return nil, errAbandoned
	}
	if err != nil {
		h.dropFilterLocked(m)
		return nil, err
	}
	if p.rolledBack {
		close(h.mu.rolledBack)
		h.mu.rolledBack = make(chan struct{})
	}
	h.onReplyLocked(m, reply)
	if m.remote != nil {
		m.remote.isStored = true
		h.sendAdditionLocked(m)
	}
	return reply, nil
}

func (h *hub) onPollError(m *member, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if m.reconnected == nil && m.ctx.Err() == nil {
		m.reconnected = make(chan struct{})
		logrepeat.By(h.feed.opts.Logger, m.id).Info("failed to poll a member for changes; retrying", "keyspace", h.config.name, "peer", m.id, "err", err)
	}
}

// onReplyLocked records a successful poll and wakes long polls.
func (h *hub) onReplyLocked(m *member, reply *wire.PollReply) {
	if m.fetched == (wire.Position{}) {
		// Any key may have changed between a long poll's read and this first contact.
		for key := range h.mu.waiters.first {
			h.wakeWaitersLocked(key)
		}
	}
	for _, c := range reply.Changes {
		h.wakeWaitersLocked(string(c.Key))
	}
	m.fetched = reply.Next
	if reply.Scan != nil {
		m.fetched = reply.Scan.Head
	}
	if m.reconnected != nil {
		close(m.reconnected)
		m.reconnected = nil
	}
}

// awaitMember waits until m answers polls, and returns m.coveredFrom. That position applies to the terms only if
// pending is nil.
func (h *hub) awaitMember(ctx context.Context, m *member, terms []uint64) (from wire.Position, pending *addition, err error) {
	for {
		h.mu.Lock()
		reconnected := m.reconnected
		from, pending = m.coveredFrom(), m.pendingAddition(terms)
		h.mu.Unlock()
		if reconnected == nil {
			return from, pending, ctx.Err()
		}
		if err := wait(ctx, reconnected); err != nil {
			return wire.Position{}, nil, err
		}
	}
}
