package client

// This file has the retry policy. The clients for TypeScript and Python have the same one, with the same constants.

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/http"
	"strconv"
	"sync"
	"time"

	"dynamo/node/problem"
)

const (
	// minBackoff and maxBackoff bound the pauses between passes over the endpoints. They are short, so that a
	// restarted node is soon used again.
	minBackoff, maxBackoff = 20 * time.Millisecond, time.Second
	// maxOverloadBackoff replaces maxBackoff while nodes are overloaded.
	maxOverloadBackoff = 8 * time.Second
	// maxRetryAfter shortens a longer Retry-After, so that one response cannot stop a watch for hours.
	maxRetryAfter = time.Minute
	// slowPass is the time after which quorum_unmet counts as an overload: the replicas were too slow, not down.
	slowPass = time.Second

	budgetTokens          = 32
	budgetTokensPerSecond = 5
)

// parseRetryAfter converts a Retry-After header, which has seconds or a date. It returns 0 for an invalid one.
func parseRetryAfter(header string) time.Duration {
	if header == "" {
		return 0
	}
	if seconds, err := strconv.ParseUint(header, 10, 32); err == nil || errors.Is(err, strconv.ErrRange) {
		return min(time.Duration(seconds)*time.Second, maxRetryAfter)
	}
	if date, err := http.ParseTime(header); err == nil {
		return min(max(time.Until(date), 0), maxRetryAfter)
	}
	return 0
}

// pauses computes pauses that double, and are never shorter than a Retry-After.
type pauses struct {
	step time.Duration
	// retryAfter is the longest Retry-After since the last pause.
	retryAfter time.Duration
	// isOverloaded is true if a node has reported an overload since the last pause.
	isOverloaded bool
}

// failed records a failure, which can lengthen the next pause.
func (p *pauses) failed(err error) {
	if e, responded := errors.AsType[*Error](err); responded {
		p.retryAfter = max(p.retryAfter, e.RetryAfter)
		p.isOverloaded = p.isOverloaded || e.overloaded()
	}
}

// reset starts again with the first pause.
func (p *pauses) reset() { p.step = 0 }

// next returns the length of the next pause.
func (p *pauses) next() time.Duration {
	first, limit := minBackoff, maxBackoff
	if p.isOverloaded {
		first, limit = max(minBackoff, 2*p.retryAfter), maxOverloadBackoff
	}
	step := min(max(2*p.step, first), limit)
	jitter := rand.Float64()
	pause := max(float64(step)*(1+jitter)/2, float64(p.retryAfter)*(1+jitter/4))
	*p = pauses{step: step}
	return time.Duration(pause)
}

// sleep reports false if ctx ends before the pause does.
func sleep(ctx context.Context, pause time.Duration) bool {
	select {
	case <-time.After(pause):
		return true
	case <-ctx.Done():
		return false
	}
}

// retryBudget limits the retries that one client sends to overloaded nodes. A retry takes a token, and returns it
// if it succeeds. So a backlog of any size drains a few calls at a time, and new calls are served meanwhile.
type retryBudget struct {
	mu struct {
		sync.Mutex
		// spent is the number of tokens that are missing from budgetTokens.
		spent      float64
		refilledAt time.Time
		// overloadedAt is when a node has last reported an overload.
		overloadedAt time.Time
	}
}

func (b *retryBudget) noteOverload() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.overloadedAt = time.Now()
}

// isOverloadRecent reports whether requests may still be waiting behind the backlog of an overload.
func (b *retryBudget) isOverloadRecent() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return time.Since(b.mu.overloadedAt) < defaultHedgeDelay
}

func (b *retryBudget) take() bool { return b.takeWithin(budgetTokens) }

// takeForCopy takes a token for an early copy. It leaves half of the budget to retries, without which calls fail.
func (b *retryBudget) takeForCopy() bool { return b.takeWithin(budgetTokens / 2) }

func (b *retryBudget) takeWithin(limit float64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	// Time adds a few tokens too. Otherwise an empty budget would allow no retry that could refill it.
	now := time.Now()
	b.mu.spent = max(b.mu.spent-now.Sub(b.mu.refilledAt).Seconds()*budgetTokensPerSecond, 0)
	b.mu.refilledAt = now
	if b.mu.spent+1 > limit {
		return false
	}
	b.mu.spent++
	return true
}

func (b *retryBudget) refill() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.spent = max(b.mu.spent-1, 0)
}

// Backoff paces the attempts of one task, such as the failed items of a batch. It is not safe for
// concurrent use.
type Backoff struct {
	timeout  time.Duration
	deadline time.Time
	// fallbackAt replaces a later deadline for some retries; see fallback.go. It is zero if there is none.
	fallbackAt time.Time
	pauses     pauses
	// Only an overload makes a task use the budget. A node that is down or starting suffers nothing from
	// retries, and any number of calls must outlast its restart.
	budget *retryBudget
	// hasToken is true if the current pass over the endpoints has taken a token.
	hasToken bool
	// passStart is when the current pass has started.
	passStart time.Time
	// hasPaused is true after the first pass.
	hasPaused bool
}

// Backoff returns a Backoff that ends Options.RetryTimeout after its first Wait.
func (c *Client) Backoff() *Backoff {
	return &Backoff{timeout: c.opts.RetryTimeout, budget: c.budget, passStart: time.Now()}
}

// startBackoff returns a Backoff for a call that starts now.
func (c *Client) startBackoff(ctx context.Context) *Backoff {
	b := c.Backoff()
	b.start()
	if !c.hasStatedRetryTimeout {
		b.fallbackAt = fallbackTime(ctx)
	}
	return b
}

func (b *Backoff) start() { b.deadline = time.Now().Add(b.timeout) }

// startPassAfterWait records that a pass has got its slot. The excused part of its wait is not retry time. b may be nil.
func (b *Backoff) startPassAfterWait(now time.Time, excused time.Duration) {
	if b == nil {
		return
	}
	b.passStart = now
	if !b.deadline.IsZero() {
		b.deadline = b.deadline.Add(excused)
	}
}

// failed records a failure that another attempt may cure.
func (b *Backoff) failed(err error) {
	b.pauses.failed(err)
	e, responded := errors.AsType[*Error](err)
	if responded && e.overloaded() {
		b.budget.noteOverload()
	}
	if responded && e.Code == string(problem.QuorumUnmet) && time.Since(b.passStart) > slowPass {
		b.pauses.isOverloaded = true
		b.pauses.step = max(b.pauses.step, maxBackoff)
	}
}

// served records that a node has served the task, even if its answer is a refusal.
func (b *Backoff) served() {
	if b.hasToken {
		b.budget.refill()
	}
	b.hasToken = false
}

// mayFailOver reports whether the current pass may go on to the next endpoint.
func (b *Backoff) mayFailOver() bool {
	if !b.pauses.isOverloaded {
		return true
	}
	b.hasToken = b.hasToken || b.budget.take()
	return b.hasToken
}

// Wait pauses after a failure, and reports whether to try again.
func (b *Backoff) Wait(ctx context.Context) bool { return b.wait(ctx, false) }

// wait is like Wait. With leavesTime, the retries end at b.fallbackAt.
func (b *Backoff) wait(ctx context.Context, leavesTime bool) bool {
	if b.deadline.IsZero() {
		b.start()
	}
	deadline := b.deadline
	if leavesTime && !b.fallbackAt.IsZero() && b.fallbackAt.Before(deadline) {
		deadline = b.fallbackAt
	}
	retryAfter, isOverloaded := b.pauses.retryAfter, b.pauses.isOverloaded
	pause := b.pauses.next()
	b.hasToken, b.hasPaused = false, true
	for {
		remaining := time.Until(deadline)
		if remaining <= retryAfter || !sleep(ctx, min(pause, remaining)) {
			return false
		}
		b.passStart = time.Now()
		if !isOverloaded {
			return true
		}
		b.hasToken = b.budget.take()
		if b.hasToken {
			return true
		}
	}
}
