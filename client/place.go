package client

import (
	"math"
	"time"
)

const (
	// A call fails when it has lost its turns for maxContestTime.
	maxContestTime = time.Minute
	// It also fails when its function has lost the front maxOvertakes times. Further attempts would hold up the queue in vain.
	maxOvertakes = 10
	// A function loses the front when it has taken stuckAfter longer than expected.
	stuckAfter = 400 * time.Millisecond
	// A function that has lost the front this often probably waits for the queue itself. So only its shortest run counts.
	maxTrustedOvertakes = 2
	// A call is late after lateAfter. It then shares a write even with calls that have other attributes.
	lateAfter = 10 * time.Second
)

// A turn saves each of its calls about turnReads round trips, and a longer one would lose more often. So it takes further
// changes for that long, plus minOpenTime, but at most for maxOpenTime.
const (
	turnReads   = 4
	minOpenTime = 10 * time.Millisecond
	maxOpenTime = 500 * time.Millisecond
)

// place is what the queue of a key knows about one update.
type place struct {
	options UpdateOptions
	user    user
	started time.Time

	// rank orders the waiting calls. The queue clears isWaiting and closes wake when it gives the front to the call.
	rank      time.Time
	isWaiting bool
	wake      chan struct{}
	// isAlone means that this attempt writes beside the queue. wasOvertaken means that the next does not wait for the front.
	isAlone, wasOvertaken bool
	// mustWriteAlone means that a shared put has failed, perhaps because of another update's value.
	mustWriteAlone bool

	// firstLossAt is when the call has first lost a turn, or zero.
	firstLossAt time.Time
	// readTime is how long the latest read has taken, or the endpoint's usual time if that is shorter.
	readTime time.Duration
	// changeTime is how long the caller's functions have taken in the latest attempt, and changedAt when they began.
	changeTime time.Duration
	changedAt  time.Time
	// shortestChangeTime is the least of all attempts. overtakes counts those in which the functions have lost the front.
	shortestChangeTime time.Duration
	overtakes          int
}

// user has the credentials of a call's first read. The token function, or the caller's RoundTripper, may choose them.
type user struct{ token, authorization string }

// writeKind has all that must be equal for calls that share a put.
type writeKind struct {
	user                            user
	r, w                            string
	isKeyed, isStrict, returnsValue bool
}

func newPlace(o UpdateOptions) place {
	return place{options: o, started: time.Now(), shortestChangeTime: math.MaxInt64}
}

func (p *place) kind() writeKind {
	o := p.options
	return writeKind{user: p.user, r: o.R, w: o.W, isKeyed: p.isKeyed(), isStrict: o.Strict, returnsValue: o.ReturnValue}
}

func (p *place) isKeyed() bool { return p.options.IdempotencyKey != "" }

func (p *place) isLate() bool { return time.Since(p.started) >= lateAfter }

func (p *place) lose() { p.firstLossAt = earliest(p.firstLossAt, time.Now()) }

func (p *place) hasLost() bool { return !p.firstLossAt.IsZero() }

func (p *place) hasUsedAllTurns() bool {
	return p.overtakes >= maxOvertakes || (p.hasLost() && time.Since(p.firstLossAt) >= maxContestTime)
}

// isSlowLoser reports whether the call is likely to lose against other clients again. Until it is late, it then queues
// behind the others and shares no turn, so that they neither wait for all its attempts nor lose with it.
func (p *place) isSlowLoser() bool {
	return p.hasLost() && p.changeTime > p.openTime(0) && !p.isLate()
}

// openTime returns how long a turn that the call opens takes further changes. The losses of the queue shorten it.
func (p *place) openTime(losses int) time.Duration {
	return min(turnReads*p.readTime+minOpenTime, maxOpenTime/time.Duration(max(losses, 1)))
}

// timeAtFront returns how long the next run of the function may hold the queue.
func (p *place) timeAtFront() time.Duration {
	if p.overtakes >= maxTrustedOvertakes {
		return p.shortestChangeTime + stuckAfter
	}
	return p.changeTime + p.changeTime/4 + stuckAfter
}
