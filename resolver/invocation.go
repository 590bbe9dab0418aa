package resolver

import (
	"context"
	"errors"
	"time"

	"github.com/tetratelabs/wazero/api"

	"dynamo/resolver/sandbox/fuel"
	"dynamo/resolver/sandbox/wasi"
)

// invocation holds the WASI environment, fuel and deadline of one call into a module. It is reused
// between calls to avoid allocations.
//
// It is also the call's context.Context, with two restrictions: it does not expose the caller's
// values, and only Err reports the timeout. No timer is needed, because only the calling goroutine
// polls it.
type invocation struct {
	caller context.Context
	world  wasi.World
	meter  fuel.Meter
	fuel   api.MutableGlobal // see package fuel; nil until instantiation
	names  fuel.Names        // of the module's functions
	// warnings are the module's load warnings, which may explain a trap.
	warnings []string
	start    time.Time
	limit    time.Duration
	timedOut bool // Err has observed the timeout
}

type invocationKey struct{}

// begin starts a new call.
func (t *invocation) begin(ctx context.Context, l Limits, o wasi.Options) {
	t.caller = ctx
	t.setBudget(l)
	t.world.Reset(o)
}

// setBudget restarts the fuel meter and the timeout.
func (t *invocation) setBudget(l Limits) {
	t.meter, t.timedOut = *fuel.NewMeter(l.Fuel, 0), false
	t.start, t.limit = time.Now(), l.Timeout
}

// reset drops the references to the finished call.
func (t *invocation) reset() {
	t.caller = nil
	t.world.Reset(wasi.Options{})
}

// Err implements context.Context. It reports cancellation by the caller or the timeout.
func (t *invocation) Err() error {
	if t.timedOut {
		return context.DeadlineExceeded
	}
	if err := t.caller.Err(); err != nil {
		return err
	}
	t.timedOut = time.Since(t.start) >= t.limit
	if t.timedOut {
		return context.DeadlineExceeded
	}
	return nil
}

// Deadline implements context.Context.
func (t *invocation) Deadline() (time.Time, bool) { return t.start.Add(t.limit), true }

// Done implements context.Context. It returns the caller's channel, which the timeout does not
// close.
func (t *invocation) Done() <-chan struct{} { return t.caller.Done() }

// Value implements context.Context.
func (t *invocation) Value(key any) any {
	if _, ok := key.(invocationKey); ok {
		return t
	}
	return nil
}

func invocationOf(ctx context.Context) *invocation {
	if t, ok := ctx.(*invocation); ok {
		return t
	}
	t, ok := ctx.Value(invocationKey{}).(*invocation)
	if !ok {
		panic(errors.New("host function called outside of an invocation"))
	}
	return t
}

// bindFuel sets t.fuel from the module's exports if it is still nil. That happens when the module's
// start section calls the host, before instantiate has set t.fuel.
func (t *invocation) bindFuel(m api.Module) {
	if t.fuel != nil {
		return
	}
	g, ok := m.ExportedGlobal(fuel.GlobalFuel).(api.MutableGlobal)
	if !ok {
		panic(errors.New("the module has no fuel"))
	}
	t.fuel = g
}

// charge deducts fuel for work done by the host. If the module has used up the fuel granted so far,
// charge grants more, or returns fuel.ErrExhausted at the limit.
func (t *invocation) charge(units uint64) error {
	next, err := t.meter.Charge(int64(t.fuel.Get()), units)
	t.fuel.Set(uint64(next))
	return err
}
