package fuel_test

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/tetratelabs/wazero"

	"dynamo/internal/assert"
	"dynamo/internal/testenv"
	"dynamo/internal/wasm"
	"dynamo/resolver/sandbox/fuel"
)

var compareFor = flag.Duration("compare-for", 0, "minimum time for which TestCompilerMatchesInterpreter generates modules")

func TestCompilerMatchesInterpreter(t *testing.T) {
	t.Parallel()
	e := newEngines(t)
	first, start := testenv.FirstSeed(t), time.Now()
	var count uint64
	for ; count < testenv.Size[uint64](500, 2000) || time.Since(start) < *compareFor; count++ {
		if err := e.compare(first+count, (*moduleGen).randomModule); err != nil {
			t.Errorf("seed %d: %v", first+count, err)
		}
	}
	t.Logf("compared %d modules", count)
}

// Random modules rarely have a given instruction in a situation in which wazero has miscompiled one.
func TestEachInstruction(t *testing.T) {
	for name, generate := range map[string]func(*moduleGen, instruction) wasm.Module{
		"reloaded operands":      (*moduleGen).reloadingModule,
		"sign-extended operands": (*moduleGen).signExtendingModule,
		"no free register":       (*moduleGen).crowdedModule,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := newEngines(t)
			for _, in := range instructionSet() {
				if err := e.compare(0, func(g *moduleGen) wasm.Module { return generate(g, in) }); err != nil {
					t.Errorf("opcode %x: %v", in.opcode, err)
				}
			}
		})
	}
}

type engines struct{ compiler, interpreter testHost }

func newEngines(t *testing.T) engines {
	t.Helper()
	interpreter := wazero.NewRuntimeWithConfig(t.Context(), wazero.NewRuntimeConfigInterpreter())
	t.Cleanup(func() { assert.OK(t, interpreter.Close(context.Background())) })
	return engines{newTestHost(t, false, ""), testHost{t, interpreter}}
}

// compare checks that a rewritten and compiled module leaves the same memory as the original does in wazero's
// interpreter, which has no register allocator.
func (e engines) compare(seed uint64, generate func(*moduleGen) wasm.Module) error {
	want, err := memoriesAfterRuns(e.interpreter, generate(newModuleGen(seed, true)).Encode(), seed)
	if err != nil {
		return fmt.Errorf("interpreter: %w", err)
	}
	rewritten, err := fuel.Rewrite(generate(newModuleGen(seed, false)).Encode(), fuel.Options{})
	if err != nil {
		return err
	}
	got, err := memoriesAfterRuns(e.compiler, rewritten.Module, seed)
	if err != nil {
		return fmt.Errorf("compiler: %w", err)
	}
	for at := 0; at < len(want); at += slotBytes {
		if g, w := got[at:at+slotBytes], want[at:at+slotBytes]; !bytes.Equal(g, w) {
			return fmt.Errorf("run %d: address %d has %x, want %x", at/usedBytes, at%usedBytes, g, w)
		}
	}
	return nil
}

// memoriesAfterRuns runs a generated module on several inputs, and concatenates its memory after each.
func memoriesAfterRuns(h testHost, module []byte, seed uint64) ([]byte, error) {
	const runs, sliceUnits = 8, 200 // with small slices, the module calls the host while many values are live
	compiled, err := h.tryCompile(module)
	if err != nil {
		return nil, err
	}
	defer compiled.Close(context.Background())
	inst, err := h.instantiate(compiled, ampleFuel, sliceUnits)
	if err != nil {
		return nil, err
	}
	defer inst.Close(context.Background())

	r := rand.New(rand.NewPCG(seed, 2))
	var memories []byte
	for run := range runs {
		inst.Memory().Write(0, generateInput(r))
		if _, err := inst.call("f"); err != nil {
			return nil, fmt.Errorf("run %d: %w", run, err)
		}
		memory, _ := inst.Memory().Read(0, usedBytes)
		memories = append(memories, memory...)
	}
	return memories, nil
}
