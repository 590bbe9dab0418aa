package versions

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"dynamo/internal/assert"
	"dynamo/internal/wasm"
	"dynamo/node/cluster"
	"dynamo/node/problem"
	"dynamo/resolver/frame"
)

// largeModule exceeds the estimated compile time that release 0.7 allows. It compiles quickly nevertheless,
// because its blocks are unreachable.
func largeModule() []byte {
	response := frame.AppendResponse(nil, frame.Response{Status: frame.StatusSelect})
	a := wasm.Resolver(1024, wasm.I64(16<<32|int64(len(response)))).WithData(16, response)
	emptyIf := append(wasm.I32(0), wasm.OpIf, wasm.NoResult, wasm.OpEnd)
	for range 10 {
		a = a.WithFuncs(wasm.Func{Code: append([]byte{wasm.OpUnreachable}, slices.Repeat(emptyIf, 7000)...)})
	}
	return a.Encode()
}

// A member of release 0.7 blocks a large module even while it is down, and does not block others.
func TestLargeModuleWaitsForFormat(t *testing.T) {
	for name, activate := range map[string]func(*fixture, []byte) error{
		"upload": func(f *fixture, module []byte) error { return f.upload(t, module) },
		"restore": func(f *fixture, module []byte) error {
			ks, _ := f.state.View().Keyspace("notes")
			return f.Restore(t.Context(), cluster.Binding{Keyspace: ks.Name, Generation: ks.Generation}, module, nil)
		},
	} {
		f := newFixture(t)
		f.others.down = []string{"n3"}
		var formatErr error = &problem.Error{Code: problem.Conflict, Detail: "node n3 runs release 0.7"}
		f.settings.ActivateFormat7 = func(context.Context) error { return formatErr }
		activeSize := func() int {
			b, _ := f.state.View().Active("notes")
			return b.Size
		}
		small, large := selectingModule(1), largeModule()
		assert.OK(t, activate(f, small))

		err := activate(f, large)
		e, ok := errors.AsType[*problem.Error](err)
		if !ok || e.Code != problem.Conflict || !strings.Contains(e.Detail, "more code than release 0.7 accepts, and node n3") || activeSize() != len(small) {
			t.Errorf("%s during the upgrade: %v, and the active module has %d bytes", name, err, activeSize())
		}
		formatErr = nil
		if err := activate(f, large); err != nil || activeSize() != len(large) {
			t.Errorf("%s after the upgrade: %v, and the active module has %d bytes", name, err, activeSize())
		}
	}
}
