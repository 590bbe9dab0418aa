package fuel_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"
	"github.com/tetratelabs/wazero/imports/wasi_snapshot_preview1"

	"dynamo/internal/assert"
	"dynamo/internal/testenv"
	"dynamo/resolver/sandbox/fuel"
	"dynamo/resolver/sandbox/wazerofix"
)

// testHost is a wazero runtime with WASI and the host function for fuel metering.
type testHost struct {
	t testing.TB
	r wazero.Runtime
}

type meterKey struct{}

var errTooDeep = errors.New("too deep")

// newTestHost returns a host that caches machine code in dir, unless dir is empty.
func newTestHost(t testing.TB, interruptible bool, dir string) testHost {
	t.Helper()
	ctx := context.Background()
	wazerofix.Apply()
	config := wazero.NewRuntimeConfigCompiler()
	if raceEnabled && dir != "" {
		// Compiling a large guest takes a minute under the race detector.
		config = wazero.NewRuntimeConfigInterpreter()
	}
	config = config.WithCoreFeatures(api.CoreFeaturesV2).
		WithMemoryLimitPages(1024).WithCloseOnContextDone(interruptible).WithDebugInfoEnabled(false)
	if dir != "" {
		cache, err := wazero.NewCompilationCacheWithDir(dir)
		assert.OK(t, err)
		t.Cleanup(func() { _ = cache.Close(ctx) })
		config = config.WithCompilationCache(cache)
	}
	r := wazero.NewRuntimeWithConfig(ctx, config)
	t.Cleanup(func() {
		if err := r.Close(ctx); err != nil {
			t.Error(err)
		}
	})
	if _, err := wasi_snapshot_preview1.Instantiate(ctx, r); err != nil {
		t.Fatal(err)
	}
	_, err := r.NewHostModuleBuilder(fuel.ImportModule).NewFunctionBuilder().
		WithGoModuleFunction(api.GoModuleFunc(yield), nil, nil).Export(fuel.ImportYield).Instantiate(ctx)
	assert.OK(t, err)
	_, err = r.NewHostModuleBuilder("dynamo").NewFunctionBuilder().
		WithGoModuleFunction(api.GoModuleFunc(func(context.Context, api.Module, []uint64) {}), []api.ValueType{api.ValueTypeI32, api.ValueTypeI32}, nil).
		Export("log").Instantiate(ctx)
	assert.OK(t, err)
	return testHost{t, r}
}

// yield implements the host function ImportYield.
func yield(ctx context.Context, m api.Module, _ []uint64) {
	if err := ctx.Err(); err != nil {
		panic(err)
	}
	g := m.ExportedGlobal(fuel.GlobalFuel).(api.MutableGlobal)
	next, err := ctx.Value(meterKey{}).(*fuel.Meter).Yield(int64(g.Get()))
	g.Set(uint64(next))
	if err != nil {
		panic(err)
	}
}

func (m testHost) compile(module []byte) wazero.CompiledModule {
	m.t.Helper()
	c, err := m.tryCompile(module)
	assert.OK(m.t, err)
	return c
}

// tryCompile turns a panic of the compiler into an error.
func (m testHost) tryCompile(module []byte) (c wazero.CompiledModule, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("compiler: %v", p)
		}
	}()
	return m.r.CompileModule(context.Background(), module)
}

func moduleConfig() wazero.ModuleConfig {
	return wazero.NewModuleConfig().WithName("").WithStartFunctions().WithStderr(os.Stderr).
		WithRandSource(rand.NewChaCha8([32]byte{1}))
}

// instance is a module instance with its fuel meter.
type instance struct {
	api.Module
	ctx   context.Context
	meter *fuel.Meter
}

// instantiate starts a module, rewritten or not.
func (m testHost) instantiate(c wazero.CompiledModule, units, slice uint64) (instance, error) {
	meter := fuel.NewMeter(units, slice)
	ctx := context.WithValue(context.Background(), meterKey{}, meter)
	inst, err := m.r.InstantiateModule(ctx, c, moduleConfig())
	return instance{inst, ctx, meter}, err
}

func (m testHost) mustInstantiate(c wazero.CompiledModule, units, slice uint64) instance {
	m.t.Helper()
	r, err := m.instantiate(c, units, slice)
	assert.OK(m.t, err)
	m.t.Cleanup(func() { _ = r.Close(context.Background()) })
	return r
}

func (r instance) call(name string, args ...uint64) ([]uint64, error) {
	out, err := r.ExportedFunction(name).Call(r.ctx, args...)
	if g := r.ExportedGlobal(fuel.GlobalFuel); g != nil && err == nil {
		var next int64
		next, err = r.meter.Yield(int64(g.Get()))
		g.(api.MutableGlobal).Set(uint64(next))
	}
	if err != nil && r.depthExceeded() {
		err = fmt.Errorf("%w: %w", errTooDeep, err)
	}
	return out, err
}

func (r instance) depthExceeded() bool {
	g := r.ExportedGlobal(fuel.GlobalDepth)
	return g != nil && int32(g.Get()) < 0
}

func (r instance) used() uint64 { return r.meter.Used(int64(r.ExportedGlobal(fuel.GlobalFuel).Get())) }

// state returns a hash of the memory.
func (r instance) state() [32]byte {
	mem := r.Memory()
	if mem == nil {
		return [32]byte{}
	}
	b, _ := mem.Read(0, mem.Size())
	return sha256.Sum256(b)
}

// merge initializes a function-form module and calls it with a request frame.
func (r instance) merge(frame []byte) ([]byte, error) {
	if r.ExportedFunction("_initialize") != nil {
		if _, err := r.call("_initialize"); err != nil {
			return nil, err
		}
	}
	return r.mergeInitialized(frame)
}

// mergeInitialized is like merge for an instance that is already initialized.
func (r instance) mergeInitialized(frame []byte) ([]byte, error) {
	at, err := r.call("dynamo_alloc", uint64(len(frame)))
	if err != nil {
		return nil, err
	}
	if !r.Memory().Write(uint32(at[0]), frame) {
		return nil, errors.New("bad address")
	}
	out, err := r.call("dynamo_resolve_v1", at[0], uint64(len(frame)))
	if err != nil {
		return nil, err
	}
	b, ok := r.Memory().Read(uint32(out[0]>>32), uint32(out[0]))
	if !ok {
		return nil, errors.New("response is out of bounds")
	}
	return bytes.Clone(b), nil
}

func cartModule(t testing.TB) []byte {
	t.Helper()
	b, err := os.ReadFile("../../../examples/cart-merge/cart.wasm")
	assert.OK(t, err)
	return b
}

// sharedCacheDir caches the machine code of large guests, which take seconds to compile.
func sharedCacheDir() string { return filepath.Join(testenv.ModuleCache(), "fuel") }

func mustRewrite(t testing.TB, module []byte, o fuel.Options) fuel.Result {
	t.Helper()
	res, err := fuel.Rewrite(module, o)
	assert.OK(t, err)
	return res
}

func options() fuel.Options { return fuel.Options{} }
