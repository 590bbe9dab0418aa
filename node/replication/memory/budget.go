// Package memory limits the memory of a node's requests: their bodies, the values that they read, and their
// responses until those are sent.
//
// A node has one [Budget], a request has one [Account], and each purpose within the request has a [Reservation].
// Package fair decides which user gets the next bytes. This package adds three rules:
//
//   - A request that needs at most [FreeBytes] takes nothing from the budget. The connection limit bounds those.
//   - One request at a time, the one with the overdraft, may exceed the budget. It never waits for memory, so
//     requests that hold some and want more cannot block each other, and a request that is larger than the whole
//     budget still succeeds.
//   - The response to a stored write is never refused. If it does not fit, its user is in debt until it is sent,
//     and gets nothing more.
//
// Example: the budget is 100, and batches A and B hold 50 each. Both want 30 more. A gets the overdraft, and B
// waits. When A's response is sent, B goes on within the budget.
package memory

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"dynamo/internal/fair"
	"dynamo/node/problem"
)

// FreeBytes is the size up to which a request takes nothing from the budget.
const FreeBytes = 16 << 10

// A stalled client keeps its memory until its timeout. So users below their share get 1/burstDivisor of the limit
// on top of it, and administrators 1/reserveDivisor.
const (
	burstDivisor   = 4
	reserveDivisor = 16
)

// ErrExhausted is the cause of the error for memory that is not available.
var ErrExhausted = errors.New("the memory budget is exhausted")

// Exhausted returns the error for the client of a request that got no memory.
func Exhausted() error {
	return &problem.Error{
		Code: problem.Overloaded, Retryable: true, Err: ErrExhausted,
		Detail: "memory limit of requests reached (max_inflight_bytes); retry later or use another node",
	}
}

// Options configure a Budget.
type Options struct {
	// LimitBytes is the memory that a lone user can hold.
	LimitBytes int64
	// MaxWaiting is the number of reservations that may wait.
	MaxWaiting int
	Now        func() time.Time
}

// Budget is the memory for all requests of a node. It is safe for concurrent use.
type Budget struct {
	limit   int64
	limiter *fair.Limiter
	// excessBytes is the sum of the overdraft and all debts.
	excessBytes atomic.Int64

	// An account's lock is taken before this one.
	mu struct {
		sync.Mutex
		overdraftTaken bool
		// debtors counts the accounts of each user that are in debt.
		debtors map[fair.User]int
		// repaid is cancelled and replaced whenever the overdraft or a debt is repaid.
		repaid       context.Context
		signalRepaid context.CancelFunc
	}
}

// NewBudget returns a Budget of which nothing is reserved.
func NewBudget(o Options) *Budget {
	b := &Budget{limit: o.LimitBytes, limiter: fair.NewLimiter(fair.Options{
		Capacity: o.LimitBytes, Burst: o.LimitBytes / burstDivisor, Reserve: o.LimitBytes / reserveDivisor,
		MaxWaiting: o.MaxWaiting, Now: o.Now,
	})}
	b.mu.debtors = make(map[fair.User]int)
	b.mu.repaid, b.mu.signalRepaid = context.WithCancel(context.Background())
	return b
}

// Reserved returns the bytes that all requests hold.
func (b *Budget) Reserved() int64 {
	held, _ := b.limiter.Load()
	return held + b.excessBytes.Load()
}

// excessKind tells why an account may hold more than its leases.
type excessKind int

const (
	noExcess excessKind = iota
	overdraft
	debt
)

func (b *Budget) takeOverdraft() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	wasFree := !b.mu.overdraftTaken
	b.mu.overdraftTaken = true
	return wasFree
}

func (b *Budget) addDebtor(u fair.User) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.debtors[u]++
}

func (b *Budget) isInDebt(u fair.User) bool {
	if b.excessBytes.Load() == 0 {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.mu.debtors[u] > 0
}

// repay ends an overdraft or a debt, and wakes the waiters that could not go on because of it.
func (b *Budget) repay(u fair.User, kind excessKind) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case kind == overdraft:
		b.mu.overdraftTaken = false
	case b.mu.debtors[u] > 1:
		b.mu.debtors[u]--
	default:
		delete(b.mu.debtors, u)
	}
	b.mu.signalRepaid()
	b.mu.repaid, b.mu.signalRepaid = context.WithCancel(context.Background())
}

// nextRepayment returns a context that is cancelled by the next call of repay.
func (b *Budget) nextRepayment() context.Context {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.mu.repaid
}
