package client

// Of the conditional updates that have read one state of a key, one wins, and the others have lost their turn. This
// file decides when those start again. The TypeScript and Python clients have the same rules and constants.
//
// The losers within one client wait in a queue, and only the first of them competes. Otherwise a burst of n updates would
// make n*n/2 attempts. Against other clients, it pauses at random, for a time in proportion to its last attempt, which
// suits any latency. The pause soon stops growing: the winner goes on without one, so a long pause would starve the loser.
//
// While the first keeps losing, new updates of the client join the queue without a write. Otherwise a caller that
// updates the key in a loop could win every time. They also do so in a large burst, whose refusals would take seconds.
//
// If the first gives up and writes without its condition, the others would fare no better. So each of them makes only
// one more attempt, until one wins.

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// An update makes its last attempt after maxLostTurns, or when it has competed for maxContestTime.
	maxLostTurns   = 64
	maxContestTime = 20 * time.Second
	// A pause lasts at most as long as maxPauseAttempts attempts, and at most maxTurnPause.
	maxPauseAttempts = 8
	maxTurnPause     = time.Second
	// A queue shares turns once it has existed for shareAfter. Until then, each call gets the ETag of its own write.
	shareAfter = time.Second
	// A shared turn takes further changes for at most maxOpenTime.
	maxOpenTime = 500 * time.Millisecond
	// New updates join the queue while maxRivals writes of their key are in progress. A node refuses 64 in one vote.
	maxRivals = 128
)

// errYielded makes a new update join the queue, as if it had lost. Its caller never gets it.
var errYielded = errors.New("earlier updates are waiting for the key")

type turnKey struct{ keyspace, key string }

// turns has a queue for each key in which an update of this client has lost its turn. It is safe for concurrent use.
type turns struct {
	mu struct {
		sync.Mutex
		queues map[turnKey]*turnQueue
		// rivals counts the conditional writes in progress, for each key that has any.
		rivals map[turnKey]int
	}
}

type turnQueue struct {
	// front has an element while an update is the first in the queue.
	front  chan struct{}
	madeAt time.Time
	// shared is the shared turn that may still be in progress, or nil. Only the first in the queue uses this field.
	shared *sharedTurn
	// waiting is the number of members that wait for the front.
	waiting atomic.Int64
	// changing is the number of members whose function is running.
	changing atomic.Int64
	// isLosing means that a member has lost again since the latest win.
	isLosing atomic.Bool

	// The other fields are guarded by turns.mu.
	members int
	// wonAt is when the condition of a member has last held, or the queue was made.
	wonAt time.Time
	// hasGivenUp means that a member has used up its turns since then.
	hasGivenUp bool
}

// contest is the part of one update in the competition for its key.
type contest struct {
	turns *turns
	key   turnKey
	// deadline, if not zero, ends the contest early.
	deadline time.Time
	// isKeyed means that the update has an idempotency key. It fails if it gives up, so it uses all its turns.
	isKeyed bool

	losses int
	// queue is nil until the first loss, and began is when the wait in it has ended.
	queue     *turnQueue
	isInFront bool
	began     time.Time
	// hasPassedFront means that the update has left the front for a shared turn, and has not queued again.
	hasPassedFront bool
}

// lost waits until the update should start again, or ctx ends. took is the duration of the lost attempt.
func (c *contest) lost(ctx context.Context, took time.Duration) {
	ctx, cancel := c.withDeadline(ctx)
	defer cancel()
	c.losses++
	if c.queue == nil {
		c.join()
		c.isInFront = c.awaitFront(ctx, time.Time{})
		c.began = time.Now()
		return
	}
	c.queue.isLosing.Store(true)
	c.regainFront(ctx)
	if c.isInFront && c.queue.shared != nil && !c.queue.shared.isDone() {
		return // the update that has opened that turn has paused for all
	}
	limit := min(took*time.Duration(min(c.losses, maxPauseAttempts)), maxTurnPause)
	sleep(ctx, rand.N(limit+1))
}

func (c *contest) withDeadline(ctx context.Context) (context.Context, context.CancelFunc) {
	if c.deadline.IsZero() {
		return ctx, func() {}
	}
	return context.WithDeadline(ctx, c.deadline)
}

// shouldYield reports whether a new update should join the queue without a write. It must not while the function of a
// member is running, which may be waiting for it.
func (c *contest) shouldYield() bool {
	if c.queue != nil {
		return false
	}
	c.turns.mu.Lock()
	defer c.turns.mu.Unlock()
	queue := c.turns.mu.queues[c.key]
	isCrowded := c.turns.mu.rivals[c.key] >= maxRivals
	if queue == nil {
		return isCrowded
	}
	return (isCrowded || queue.isLosing.Load()) && queue.changing.Load() == 0
}

// countRivals records the start or the end of a conditional write.
func (c *contest) countRivals(change int) {
	mu := &c.turns.mu
	mu.Lock()
	defer mu.Unlock()
	if mu.rivals == nil {
		mu.rivals = map[turnKey]int{}
	}
	mu.rivals[c.key] += change
	if mu.rivals[c.key] == 0 {
		delete(mu.rivals, c.key)
	}
}

// shouldOpenTurn reports whether the update is the first in a queue that is slow, and others wait behind it.
func (c *contest) shouldOpenTurn() bool {
	return c.isInFront && c.queue.waiting.Load() > 0 && time.Since(c.queue.madeAt) >= shareAfter
}

// closingTime returns the end of a shared turn that opens now. A long turn is likely to lose, so losses shorten it.
func (c *contest) closingTime() time.Time {
	return time.Now().Add(maxOpenTime / time.Duration(c.losses))
}

// passFront lets the next update join t.
func (c *contest) passFront(t *sharedTurn) {
	c.queue.shared = t
	if c.queue.waiting.Load() == 0 {
		t.flush()
	}
	c.isInFront = false
	c.hasPassedFront = true
	<-c.queue.front
}

// regainFront queues again after a shared turn. The wait starts afresh, so that members that never win also share their
// last attempt, and do not overwrite each other.
func (c *contest) regainFront(ctx context.Context) {
	if c.hasPassedFront {
		c.hasPassedFront = false
		c.isInFront = c.awaitFront(ctx, time.Now())
	}
}

// turnToJoin returns the shared turn for the next attempt, or nil. It waits for the end of one that the update
// may not join, because their writes would compete.
func (c *contest) turnToJoin(ctx context.Context, mayJoin func(*sharedTurn) bool) *sharedTurn {
	ctx, cancel := c.withDeadline(ctx)
	defer cancel()
	c.regainFront(ctx)
	if !c.isInFront || c.queue.shared == nil {
		return nil
	}
	t := c.queue.shared
	if mayJoin(t) {
		return t
	}
	t.flush()
	select {
	case <-t.done:
		c.queue.shared = nil
	case <-ctx.Done():
	}
	return nil
}

// isOver reports whether the next attempt is the last.
func (c *contest) isOver() bool {
	isPastDeadline := !c.deadline.IsZero() && !time.Now().Before(c.deadline)
	if c.queue == nil {
		return isPastDeadline
	}
	c.turns.mu.Lock()
	defer c.turns.mu.Unlock()
	return isPastDeadline || c.hasUsedAllTurns() || (c.queue.hasGivenUp && !c.isKeyed)
}

func (c *contest) hasUsedAllTurns() bool {
	return c.losses >= maxLostTurns || time.Since(c.began) >= maxContestTime
}

// endBy moves the deadline forward, if there is one.
func (c *contest) endBy(deadline time.Time) {
	if !c.deadline.IsZero() && deadline.Before(c.deadline) {
		c.deadline = deadline
	}
}

func (c *contest) join() {
	mu := &c.turns.mu
	mu.Lock()
	defer mu.Unlock()
	if mu.queues == nil {
		mu.queues = map[turnKey]*turnQueue{}
	}
	if mu.queues[c.key] == nil {
		mu.queues[c.key] = &turnQueue{front: make(chan struct{}, 1), madeAt: time.Now(), wonAt: time.Now()}
	}
	c.queue = mu.queues[c.key]
	c.queue.members++
}

// awaitFront waits for as long as the queue moves. In an outage, its members must not fail one after the other, and
// the function of the first may itself be waiting for a later one. movedAt counts like a win.
func (c *contest) awaitFront(ctx context.Context, movedAt time.Time) bool {
	c.queue.waiting.Add(1)
	defer c.queue.waiting.Add(-1)
	for {
		c.turns.mu.Lock()
		timeLeft := maxContestTime - min(time.Since(c.queue.wonAt), time.Since(movedAt))
		c.turns.mu.Unlock()
		if timeLeft <= 0 {
			return false
		}
		select {
		case c.queue.front <- struct{}{}:
			return true
		case <-ctx.Done():
			return false
		case <-time.After(timeLeft):
		}
	}
}

// stored records the update's success. A write without its condition is not a win.
func (c *contest) stored(hasDroppedCondition bool) {
	if c.queue == nil {
		return
	}
	c.turns.mu.Lock()
	defer c.turns.mu.Unlock()
	if !hasDroppedCondition {
		c.queue.wonAt = time.Now()
		c.queue.hasGivenUp = false
		c.queue.isLosing.Store(false)
	} else if c.hasUsedAllTurns() {
		c.queue.hasGivenUp = true
	}
}

// leave must be called when the update ends.
func (c *contest) leave() {
	if c.queue == nil {
		return
	}
	if c.isInFront {
		<-c.queue.front
	}
	c.turns.mu.Lock()
	defer c.turns.mu.Unlock()
	c.queue.members--
	if c.queue.members == 0 {
		delete(c.turns.mu.queues, c.key)
	}
}
