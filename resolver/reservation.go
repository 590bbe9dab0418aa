package resolver

import (
	"context"
	"errors"
	"math"

	"dynamo/internal/fair"
	"dynamo/resolver/sandbox/memory"
)

// Running calls share Options.MergeBytes. A call reserves the memory that it will probably need, and
// extends the reservation as its linear memory grows. If there is no room for that, neither obvious
// remedy would do. Waiting could deadlock, because the other calls may be waiting to grow too. Failing
// memory.grow would make the result depend on the load.
//
// So the call is aborted, releases its memory, waits for a larger reservation and starts again. That is
// invisible, because a call is a pure function of its request.

const (
	// A call first reserves its initial memory plus requestFactor times the request. Scripts and Go
	// guests need 7 to 9 times the size of a JSON request.
	requestFactor = 8
	// After an abort, it reserves restartFactor times the size that did not fit, so it restarts only a
	// few times.
	restartFactor = 4
	// burstDivisor gives the part of Options.MergeBytes by which a light user may exceed it.
	burstDivisor = 8
)

// errNoRoom aborts a call whose reservation cannot grow.
var errNoRoom = errors.New("no room in the memory for merges")

// newMergeMemory returns the limiter of o.MergeBytes, or nil if the given number of calls cannot exceed it.
func newMergeMemory(o Options, calls int64) *fair.Limiter {
	if o.MergeBytes == 0 || o.MergeBytes/o.Limits.MemoryBytes >= uint64(calls) {
		return nil
	}
	capacity := int64(o.MergeBytes)
	return fair.NewLimiter(fair.Options{Capacity: capacity, Burst: capacity / burstDivisor, MaxWaiting: math.MaxInt, Now: o.Now})
}

// reservation is the memory that one call may use. The zero reservation has no limit.
type reservation struct {
	lease fair.Lease
	// refusedBytes is the size to which the reservation could not grow, or 0.
	refusedBytes uint64
}

// reserve waits for a reservation of the given size, or of the most that a call of the module can get.
func (m *Module) reserve(ctx context.Context, keyspace string, bytes uint64) (reservation, error) {
	r := m.runtime
	if r.mergeMemory == nil {
		return reservation{}, nil
	}
	bytes = max(min(bytes, m.maxMemoryBytes(), r.mergeBytes), 1)
	lease, err := r.mergeMemory.Acquire(ctx, fair.UserOf(ctx, keyspace), int64(bytes))
	if err != nil {
		return reservation{}, &Error{Code: CodeCanceled, Message: "waiting for memory that other merges use", Err: ctx.Err()}
	}
	return reservation{lease: lease}, nil
}

// expectedBytes returns the first reservation of a call.
func (m *Module) expectedBytes(requestBytes int) uint64 {
	s := m.state.Load()
	if s == nil {
		return m.maxMemoryBytes() // the module must be initialized, which is not metered
	}
	return uint64(s.memory.Size()) + requestFactor*uint64(requestBytes)
}

func (m *Module) maxMemoryBytes() uint64 { return uint64(m.pages) * pageBytes }

// cover extends the reservation to the given size, and reports whether there was room. It never waits.
func (r *reservation) cover(bytes uint64) bool {
	held := r.lease.Size()
	if held == 0 || int64(bytes) <= held || r.lease.TryGrow(int64(bytes)-held) {
		return true
	}
	r.refusedBytes = bytes
	return false
}

func (r *reservation) release() { r.lease.Release() }

// meteredMemory is a linear memory that grows only within the reservation of the running call.
type meteredMemory struct {
	*memory.Linear
	reservation reservation
}

// Reallocate implements wazero's LinearMemory. The engine converts a panic to an error of the call.
func (m *meteredMemory) Reallocate(size uint64) []byte {
	if !m.reservation.cover(size) {
		panic(errNoRoom)
	}
	return m.Linear.Reallocate(size)
}
