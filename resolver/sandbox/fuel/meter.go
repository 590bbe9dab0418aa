package fuel

import "errors"

// ErrExhausted is returned when a run exceeds its fuel limit.
var ErrExhausted = errors.New("out of fuel")

// Meter hands out the fuel for one run of a module in portions, called slices, so that the host
// regains control regularly. The host reads GlobalFuel, passes it to the Meter and writes the result
// back. The zero Meter has no fuel. A Meter is not safe for concurrent use.
type Meter struct {
	limit   uint64
	slice   uint64
	granted uint64
}

// maxUnits bounds fuel so that sums cannot overflow: no charge is larger than 2^48.
const maxUnits = 1 << 62

// NewMeter returns a Meter with limit units of fuel. The module calls ImportYield whenever it has
// used up a slice; 0 selects DefaultSlice. The slice size affects neither the fuel used nor the
// point at which a run stops.
func NewMeter(limit, slice uint64) *Meter {
	if slice == 0 {
		slice = DefaultSlice
	}
	return &Meter{limit: min(limit, maxUnits), slice: min(slice, maxUnits)}
}

// DefaultSlice is the default amount of fuel that a Meter grants at a time. It lasts for under 1 ms
// of computation, or for 2 to 3 ms of filling untouched memory.
const DefaultSlice = 1 << 19

// First returns the initial value of GlobalFuel. It grants two slices so that short runs never
// yield, because yielding may move the goroutine to a CPU with a cold cache.
func (m *Meter) First() int64 {
	more := min(m.limit-m.granted, 2*m.slice)
	m.granted += more
	return int64(more)
}

// Yield handles a call to ImportYield. It takes the value of GlobalFuel and returns the new one.
// After ErrExhausted the host must stop the module. It must store the new value in either case, so
// that Used is correct.
//
// A module can slightly overdraw its fuel between checks. Call Yield again after the module
// returns, so that a run succeeds only if it stayed within the limit.
func (m *Meter) Yield(global int64) (int64, error) {
	for global < 0 {
		left := m.limit - m.granted
		if left == 0 {
			return global, ErrExhausted
		}
		more := min(left, max(m.slice, uint64(-global)))
		m.granted += more
		global += int64(more)
	}
	return global, nil
}

// Charge deducts units for work done by the host, and then behaves like Yield.
func (m *Meter) Charge(global int64, units uint64) (int64, error) {
	return m.Yield(global - int64(min(units, maxUnits/2)))
}

// Used returns the fuel that the run has used, given the value of GlobalFuel. The result is capped
// at the limit and does not depend on the slice size.
func (m *Meter) Used(global int64) uint64 {
	if global < 0 {
		return min(m.limit, m.granted+uint64(-global))
	}
	return m.granted - min(uint64(global), m.granted)
}
