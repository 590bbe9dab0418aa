package resolver

import (
	"context"
	"runtime"
	"slices"
	"strings"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"
	"github.com/tetratelabs/wazero/sys"

	"dynamo/resolver/sandbox/fuel"
	"dynamo/resolver/sandbox/wasi"
)

// hostModule is the import module of dynamo's own host functions, such as dynamo.log.
const hostModule = "dynamo"

// hostFunctionOf returns the host's function named "module.name", and whether it returns an error number.
func hostFunctionOf(name string) (f hostFunction, returns, known bool) {
	switch name {
	case hostModule + ".log":
		return hostFunction{params: "ii", call: logText, work: wasi.BufferLength}, false, true
	case envModule + "." + growthNotice:
		return hostFunction{params: "i", call: ignore}, false, true
	case envModule + "." + abort:
		return hostFunction{params: "iiii", call: abortScript}, false, true
	}
	short, ok := strings.CutPrefix(name, wasi.Module+".")
	if !ok {
		return hostFunction{}, false, false
	}
	w, known := wasi.Functions()[short]
	return hostFunction{w.Params, w.Call, w.Work, short == "random_get"}, w.Returns, known
}

// hostSignature returns the type of the host's function, named "module.name".
func hostSignature(name string) (fuel.Signature, bool) {
	f, returns, known := hostFunctionOf(name)
	if returns {
		return sig(f.params, "i"), known
	}
	return sig(f.params, ""), known
}

// installHost registers only the host functions that a module imports. Registering all of them
// would take a fifth of the time needed to load a cached module.
func installHost(ctx context.Context, r wazero.Runtime, imports []string) error {
	if _, err := r.NewHostModuleBuilder(fuel.ImportModule).NewFunctionBuilder().
		WithGoModuleFunction(api.GoModuleFunc(yield), nil, nil).Export(fuel.ImportYield).Instantiate(ctx); err != nil {
		return err
	}
	imports = slices.Compact(slices.Sorted(slices.Values(imports)))
	for _, module := range []string{wasi.Module, envModule, hostModule} {
		builder, used := r.NewHostModuleBuilder(module), false
		for _, name := range imports {
			short, inside := strings.CutPrefix(name, module+".")
			if !inside {
				continue
			}
			f, returns, _ := hostFunctionOf(name)
			var results []api.ValueType
			if returns {
				results = []api.ValueType{api.ValueTypeI32}
			}
			builder.NewFunctionBuilder().WithGoModuleFunction(f, valueTypes(f.params), results).Export(short)
			used = true
		}
		if used {
			if _, err := builder.Instantiate(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

func valueTypes(params string) []api.ValueType {
	types := make([]api.ValueType, len(params))
	for i, p := range params {
		types[i] = api.ValueTypeI32
		if p == 'I' {
			types[i] = api.ValueTypeI64
		}
	}
	return types
}

// hostFunction is a function that modules can import.
type hostFunction struct {
	params string // i = i32, I = i64
	call   func(w *wasi.World, memory wasi.Memory, args []uint64) (uint32, *wasi.Stop)
	// work returns an upper bound on the bytes that a call processes. nil means negligible.
	work func(memory wasi.Memory, args []uint64) uint64
	// divisible is true if a call on (address, length) can be split into consecutive chunks, as for
	// the stream of random bytes.
	divisible bool
}

// yield is called by a module when its fuel slice is used up, and between chunks of a bulk
// operation. The engine converts a panic to an error of the call into the module.
func yield(ctx context.Context, m api.Module, _ []uint64) {
	// Compiled code cannot be preempted, so let other goroutines and timers run here.
	runtime.Gosched()
	t := invocationOf(ctx)
	t.bindFuel(m)
	mustCharge(t, 0)
}

// mustCharge charges fuel for host work. It panics if the call is canceled or out of time or fuel.
func mustCharge(t *invocation, units uint64) {
	if t.Err() != nil {
		panic(sys.NewExitError(sys.ExitCodeDeadlineExceeded))
	}
	if err := t.charge(units); err != nil {
		panic(err)
	}
}

// bytesPerUnit is the number of bytes that the host processes per unit of fuel. Random bytes are
// the most expensive, at about 0.5 ns each.
const bytesPerUnit = 2

// Call implements api.GoModuleFunction. It charges fuel in advance and checks the timeout, because
// a module can spend nearly all its time in host functions. The engine converts a panic to an error
// of the call into the module.
func (f hostFunction) Call(ctx context.Context, m api.Module, stack []uint64) {
	t := invocationOf(ctx)
	t.bindFuel(m)
	for i, p := range f.params {
		if p == 'i' { // the engine leaves the upper half of an i32 undefined
			stack[i] = uint64(uint32(stack[i]))
		}
	}
	args := stack[:len(f.params)]
	var work uint64
	if f.work != nil {
		work = f.work(m.Memory(), args)
	}
	if f.divisible {
		for ; work > chunkBytes; work -= chunkBytes {
			f.callChunk(t, m, []uint64{args[0], chunkBytes}, chunkBytes)
			args[0], args[1] = args[0]+chunkBytes, args[1]-chunkBytes
		}
	}
	errno := f.callChunk(t, m, args, work)
	if len(stack) > 0 {
		stack[0] = uint64(errno)
	}
}

// chunkBytes is the most that a divisible host function processes between two checks of fuel and
// timeout. That takes less than a millisecond. It must be a multiple of bytesPerUnit.
const chunkBytes = 1 << 20

// callChunk charges fuel for one chunk and processes it.
func (f hostFunction) callChunk(t *invocation, m api.Module, args []uint64, work uint64) (errno uint32) {
	units := work / bytesPerUnit
	if int64(t.fuel.Get()) < int64(units) { // mustCharge refills the fuel, so the module will not yield itself
		runtime.Gosched()
	}
	mustCharge(t, units)
	errno, stop := f.call(&t.world, m.Memory(), args)
	if stop != nil {
		panic(sys.NewExitError(stop.ExitCode))
	}
	return errno
}

// logText implements dynamo.log(ptr, len). It ignores an invalid address.
func logText(w *wasi.World, memory wasi.Memory, args []uint64) (uint32, *wasi.Stop) {
	if text, ok := memory.Read(uint32(args[0]), uint32(args[1])); ok {
		w.AppendLog(text)
		w.AppendLog([]byte("\n"))
	}
	return 0, nil
}
