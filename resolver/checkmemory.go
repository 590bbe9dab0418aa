package resolver

import (
	"context"
	"math"

	"dynamo/internal/fair"
)

// A law check parses values on the Go heap, where they take many times their size. Checks share Options.CheckBytes.
// They cannot share the memory for merges, because a check keeps its memory while it waits for a merge.
//
// A check of large values can take seconds, and an upload's always does. So that neither holds up the requests for
// ordinary values, the memory has three parts, each with its own queue.

// CheckKind says who waits for a check.
type CheckKind int

const (
	// BriefCheck is the check of one value or merge, for which a client may be waiting.
	BriefCheck CheckKind = iota
	// FullCheck is the check of a module on many values.
	FullCheck
)

// checkMemory is the division of Options.CheckBytes. The zero value has no limit.
type checkMemory struct{ small, large, full checkQueue }

type checkQueue struct {
	limiter         *fair.Limiter
	capacity, burst int64
}

// These are the least numbers of checks for which checkMemory.small has room. Full checks keep their memory for seconds.
const (
	smallChecks     = 4
	smallFullChecks = 64
)

func newCheckMemory(o Options) checkMemory {
	if o.CheckBytes == 0 {
		return checkMemory{}
	}
	eighth := max(int64(o.CheckBytes/8), 1)
	queue := func(capacity, burst int64) checkQueue {
		return checkQueue{fair.NewLimiter(fair.Options{Capacity: capacity, Burst: burst, MaxWaiting: math.MaxInt, Now: o.Now}), capacity, burst}
	}
	return checkMemory{small: queue(eighth, 0), large: queue(4*eighth, 2*eighth), full: queue(eighth, 0)}
}

// ReserveForCheck waits until Options.CheckBytes has room for a check that needs this much memory. A check that
// exceeds its whole part takes all of it. The caller must call release, and must not reserve more until then.
// An error means that ctx has ended.
func (m *Module) ReserveForCheck(ctx context.Context, keyspace string, bytes int64, kind CheckKind) (release func(), _ error) {
	memory := m.runtime.checkMemory
	q, user := memory.large, fair.UserOf(ctx, keyspace)
	switch {
	case kind == FullCheck && bytes > memory.small.capacity/smallFullChecks:
		q = memory.full
	case bytes <= memory.small.capacity/smallChecks:
		q = memory.small
	case bytes > q.burst:
		// These checks form a group of their own, so that all others can pass them and use the burst.
		user = fair.User{Name: user.Group}
	}
	if q.limiter == nil {
		return func() {}, nil
	}
	lease, err := q.limiter.Acquire(ctx, user, max(min(bytes, q.capacity), 1))
	if err != nil {
		return nil, &Error{Code: CodeCanceled, Message: "waiting for memory that other checks use", Err: ctx.Err()}
	}
	return lease.Release, nil
}
