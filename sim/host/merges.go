package host

import (
	"context"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"

	"dynamo/sim/merger"
)

// callStateKey is the context key of a run's callState.
type callStateKey struct{}

// callState holds the response that the guest has not fetched yet. Only the run's goroutine uses
// it.
type callState struct{ response []byte }

// installMerges exports the host functions through which the guest calls s. They panic on invalid
// arguments, which wazero turns into an error.
func installMerges(base context.Context, r wazero.Runtime, s *merger.Server) error {
	_, err := r.NewHostModuleBuilder("dynamo_simulator").
		NewFunctionBuilder().WithFunc(func(ctx context.Context, m api.Module, p, n uint32) uint32 {
		call, ok := m.Memory().Read(p, n)
		if !ok {
			panic("call buffer is out of bounds")
		}
		c := ctx.Value(callStateKey{}).(*callState)
		c.response = s.Answer(base, call) // not ctx, whose memory allocator is only for simulators
		return uint32(len(c.response))
	}).Export("call").
		NewFunctionBuilder().WithFunc(func(ctx context.Context, m api.Module, p, n uint32) {
		c := ctx.Value(callStateKey{}).(*callState)
		if int(n) != len(c.response) || !m.Memory().Write(p, c.response) {
			panic("response buffer is out of bounds or has the wrong size")
		}
		c.response = nil
	}).Export("answer").
		Instantiate(base)
	return err
}
