// Package host runs the simulator as a WebAssembly module in a deterministic environment. The clock
// advances only when all goroutines are blocked, randomness comes from the seed, and there is no
// other outside input. The guest's Go runtime is single-threaded and schedules goroutines with that
// randomness, so a seed gives the same schedule on every machine. Start reading at [Machine.Run].
package host

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"runtime"
	"strings"
	"time"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/experimental"
	"github.com/tetratelabs/wazero/imports/wasi_snapshot_preview1"
	"github.com/tetratelabs/wazero/sys"

	"dynamo/resolver/sandbox/wazerofix"
	"dynamo/sim/merger"
	"dynamo/sim/storm"
)

// Machine holds the compiled simulator. It is safe for concurrent use and must be closed.
type Machine struct {
	runtime wazero.Runtime
	cache   wazero.CompilationCache
	module  wazero.CompiledModule
	merges  *merger.Server
	memory  memoryPool
}

// New compiles the simulator. That takes seconds, so the machine code is cached in cacheDir unless
// it is "".
func New(ctx context.Context, module []byte, cacheDir string) (*Machine, error) {
	m := &Machine{merges: merger.NewServer(slog.New(slog.DiscardHandler))}
	wazerofix.Apply()
	config := wazero.NewRuntimeConfig()
	if cacheDir != "" {
		cache, err := wazero.NewCompilationCacheWithDir(cacheDir)
		if err != nil {
			return nil, fmt.Errorf("simulator: %w", err)
		}
		m.cache, config = cache, config.WithCompilationCache(cache)
	}
	m.runtime = wazero.NewRuntimeWithConfig(ctx, config)
	_, err := wasi_snapshot_preview1.Instantiate(ctx, m.runtime)
	if err == nil {
		err = installMerges(ctx, m.runtime, m.merges)
	}
	if err == nil {
		m.module, err = m.runtime.CompileModule(experimental.WithCompilationWorkers(ctx, runtime.GOMAXPROCS(0)), module)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("simulator: %w", err), m.Close(ctx))
	}
	if cacheDir != "" {
		prune(cacheDir)
	}
	return m, nil
}

// Close frees the machine. No run may be in progress.
func (m *Machine) Close(ctx context.Context) error {
	err := errors.Join(m.runtime.Close(ctx), m.merges.Close(ctx))
	if m.cache != nil {
		err = errors.Join(err, m.cache.Close(ctx))
	}
	return err
}

// epoch is the start time of every simulation.
const epoch = 1_893_456_000 // 2030-01-01 in Unix seconds

// clock is the virtual clock of one run. It advances when all goroutines sleep, and by a nanosecond
// on each read, so that no two events are simultaneous. Computation otherwise takes no time. A
// guest that keeps reading the clock without sleeping may be spinning until a deadline, so the
// clock then advances faster.
type clock struct {
	ctx context.Context
	ns  int64
	// reads counts the reads since the last sleep.
	reads int64
}

const (
	// After busyThreshold reads without a sleep, each read takes busyStep. For comparison, a boot
	// makes a few thousand reads.
	busyThreshold = 1 << 16
	busyStep      = int64(20 * time.Microsecond)
)

func (c *clock) read() int64 {
	c.ns++
	c.reads++
	if c.reads > busyThreshold {
		c.ns += busyStep
		if c.reads%busyThreshold == 0 {
			c.abortIfCanceled()
		}
	}
	return c.ns
}

func (c *clock) sleep(ns int64) {
	if ns > 0 {
		c.ns += ns
		c.reads = 0
	}
	c.abortIfCanceled()
}

// abortIfCanceled ends the run if its context is done. Wazero turns the panic of a host function
// into an error. Its own context checks would slow down every loop in the guest.
func (c *clock) abortIfCanceled() {
	if err := c.ctx.Err(); err != nil {
		panic(err)
	}
}

// Run runs one simulation. The guest's log is written to trace, which may be nil.
func (m *Machine) Run(ctx context.Context, q storm.Request, trace io.Writer) (storm.Report, error) {
	in, err := json.Marshal(q)
	if err != nil {
		return storm.Report{}, err
	}
	if trace == nil {
		trace = io.Discard
	}
	c := clock{ctx: ctx}
	var seed [32]byte
	copy(seed[:], fmt.Sprintf("%032d", q.Plan.Seed))
	var stderr bytes.Buffer
	out := &lastLineWriter{to: trace}
	config := wazero.NewModuleConfig().WithName("").WithArgs("simulator").WithEnv("GOGC", "1000").WithEnv("GODEBUG", "adaptivestackstart=0").
		WithStdin(bytes.NewReader(in)).WithStdout(out).WithStderr(&limitedWriter{b: &stderr}).
		WithRandSource(rand.NewChaCha8(seed)).
		WithWalltime(func() (int64, int32) {
			ns := c.read()
			return epoch + ns/int64(time.Second), int32(ns % int64(time.Second))
		}, sys.ClockResolution(1)).
		WithNanotime(c.read, sys.ClockResolution(1)).
		WithNanosleep(c.sleep).
		WithOsyield(func() {})
	runCtx := experimental.WithMemoryAllocator(context.WithValue(ctx, callStateKey{}, &callState{}), &m.memory)
	instance, err := m.runtime.InstantiateModule(runCtx, m.module, config)
	if exit := (*sys.ExitError)(nil); errors.As(err, &exit) && exit.ExitCode() == storm.ExitRequest {
		return storm.Report{}, fmt.Errorf("%w%s", storm.ErrRequest, strings.TrimPrefix(strings.TrimSpace(stderr.String()), storm.ErrRequest.Error()))
	}
	if err != nil {
		return storm.Report{}, fmt.Errorf("the simulator failed: %w\n%s", err, strings.TrimSpace(stderr.String()))
	}
	defer func() { _ = instance.Close(ctx) }() // the guest has already exited
	var r storm.Report
	if err := json.Unmarshal(out.line, &r); err != nil {
		return storm.Report{}, fmt.Errorf("decode the simulator's report: %w", err)
	}
	return r, nil
}

// lastLineWriter forwards all lines except the last, which it retains.
type lastLineWriter struct {
	to   io.Writer
	line []byte
}

// Write implements io.Writer.
func (l *lastLineWriter) Write(b []byte) (int, error) {
	l.line = append(l.line, b...)
	for {
		i := bytes.IndexByte(l.line, '\n')
		if i < 0 || i == len(l.line)-1 {
			return len(b), nil
		}
		if _, err := l.to.Write(l.line[:i+1]); err != nil {
			return 0, err
		}
		l.line = append(l.line[:0], l.line[i+1:]...)
	}
}

// limitedWriter keeps the first MiB of the guest's standard error.
type limitedWriter struct{ b *bytes.Buffer }

// Write implements io.Writer.
func (l *limitedWriter) Write(b []byte) (int, error) {
	const maxBytes = 1 << 20
	if room := maxBytes - l.b.Len(); room > 0 {
		l.b.Write(b[:min(len(b), room)])
	}
	return len(b), nil
}
