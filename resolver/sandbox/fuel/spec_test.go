package fuel_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"
	"github.com/tetratelabs/wazero/experimental"

	"dynamo/internal/assert"
	"dynamo/resolver/sandbox/fuel"
	"dynamo/resolver/sandbox/memory"
)

// TestSpecification runs the core tests of WebAssembly 2.0, which wazero's Go module contains, on rewritten modules.
func TestSpecification(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: compiles thousands of modules")
	}
	root, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", "github.com/tetratelabs/wazero").Output()
	assert.OK(t, err)
	dir := filepath.Join(strings.TrimSpace(string(root)), "internal/integration_test/spectest/v2/testdata")
	files, err := filepath.Glob(filepath.Join(dir, "*.json"))
	assert.OK(t, err)
	calls := 0
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			r := newSpecRun(t, dir)
			var script struct{ Commands []specCommand }
			assert.OK(t, json.Unmarshal(r.read(filepath.Base(file)), &script))
			for _, c := range script.Commands {
				r.run(c)
			}
			calls += r.calls
		})
	}
	// Calls of refused modules are skipped, so a rewriter that refuses too much would otherwise pass.
	const minCalls = 46_000
	t.Logf("checked %d calls", calls)
	if calls < minCalls {
		t.Errorf("want at least %d calls", minCalls)
	}
}

// specCommand is a step of a test script, in the format of wast2json.
type specCommand struct {
	Type, Name, Filename, Text string
	Line                       int
	Expected                   []specValue
	Action                     struct {
		Type, Field, Module string
		Args                []specValue
	}
}

type specValue struct {
	Type  string
	Lane  string `json:"lane_type"`
	Value any
}

// specWords encodes values for a call. Where the specification allows any NaN, only the positive quiet one is right.
func specWords(values []specValue) (words []uint64) {
	for _, v := range values {
		lanes, isVector := v.Value.([]any)
		if !isVector {
			lanes, v.Lane = []any{v.Value}, v.Type
		}
		bits, _ := strconv.Atoi(v.Lane[1:]) // 0 for a reference
		for i, lane := range lanes {
			text, _ := lane.(string)
			n, err := strconv.ParseUint(text, 10, 64)
			if strings.HasPrefix(text, "nan") {
				n = map[int]uint64{32: 0x7fc << 20, 64: 0x7ff8 << 48}[bits]
			} else if bits == 0 && err == nil {
				n++ // a reference of 0 is null
			}
			shift := i * bits % 64
			if shift == 0 {
				words = append(words, 0)
			}
			words[len(words)-1] |= n << shift
		}
	}
	return words
}

// specModule is one module, with and without the rewriting. It is empty if the rewriter has refused it.
type specModule struct{ plain, metered api.Module }

// specRun is the state of one test script.
type specRun struct {
	t      *testing.T
	dir    string
	engine wazero.Runtime
	// modules has the latest module under the empty name.
	modules map[string]specModule
	calls   int
}

func newSpecRun(t *testing.T, dir string) *specRun {
	r := &specRun{t: t, dir: dir, engine: wazero.NewRuntime(t.Context()), modules: make(map[string]specModule)}
	t.Cleanup(func() { assert.OK(t, r.engine.Close(context.Background())) })
	// With no fuel left, each check yields, so that the inserted calls run too.
	yield := func(_ context.Context, m api.Module) { m.ExportedGlobal(fuel.GlobalFuel).(api.MutableGlobal).Set(0) }
	host := r.engine.NewHostModuleBuilder(fuel.ImportModule)
	_, err := host.NewFunctionBuilder().WithFunc(yield).Export(fuel.ImportYield).Instantiate(t.Context())
	assert.OK(t, err)
	_, err = r.engine.Instantiate(t.Context(), r.read("../../testdata/spectest.wasm"))
	assert.OK(t, err)
	return r
}

func (r *specRun) read(file string) []byte {
	content, err := os.ReadFile(filepath.Join(r.dir, file))
	assert.OK(r.t, err)
	return content
}

func (r *specRun) run(c specCommand) {
	switch {
	case c.Type == "register": // resolvers cannot link, so this module's later state is not comparable
		delete(r.modules, c.Name)
	case c.Type == "module":
		m := r.loadBoth(c)
		r.modules[""], r.modules[c.Name] = m, m
	case strings.HasSuffix(c.Filename, ".wasm"):
		// wazero itself accepts element segments beyond their table. A maximum of 2^32-1 pages counts as none.
		mayLoad := c.Text == "out of bounds table access" || strings.HasPrefix(c.Text, "memory size")
		if _, err := r.loadMetered(r.read(c.Filename)); err == nil && !mayLoad {
			r.t.Errorf("line %d: %s, but it loads", c.Line, c.Type)
		}
	case c.Action.Type == "invoke" && r.modules[c.Action.Module].metered != nil:
		r.checkCall(c, r.modules[c.Action.Module])
	}
}

func (r *specRun) instantiate(ctx context.Context, module []byte) (api.Module, error) {
	return r.engine.InstantiateWithConfig(ctx, module, wazero.NewModuleConfig().WithName("").WithStartFunctions())
}

func (r *specRun) loadBoth(c specCommand) specModule {
	module := r.read(c.Filename)
	plain, plainErr := r.instantiate(r.t.Context(), module)
	metered, err := r.loadMetered(module)
	if err == nil {
		return specModule{plain, metered}
	}
	refusal, isRefusal := errors.AsType[*fuel.Error](err)
	isUnsupported := isRefusal && refusal.Code != fuel.CodeMalformed
	if plainErr == nil && !isUnsupported {
		r.t.Errorf("line %d: %v", c.Line, err)
	}
	return specModule{}
}

// loadMetered gives the rewritten module the memory of a resolver, and checks at the end that a reset restores it.
func (r *specRun) loadMetered(module []byte) (api.Module, error) {
	rewritten, err := fuel.Rewrite(module, fuel.Options{})
	if err != nil {
		return nil, err
	}
	const memoryBytes = 64 << 20
	linear := memory.NewLinear(memoryBytes)
	allocator := experimental.MemoryAllocatorFunc(func(_, _ uint64) experimental.LinearMemory { return linear })
	m, err := r.instantiate(experimental.WithMemoryAllocator(r.t.Context(), allocator), rewritten.Module)
	if err != nil || !rewritten.Info.Memory.Present || m.Memory().Size() == 0 {
		return m, err
	}
	contents := func() []byte {
		all, _ := m.Memory().Read(0, m.Memory().Size())
		return all
	}
	before := bytes.Clone(contents())
	snapshot := linear.Take(m.Memory(), memoryBytes)
	linear.Restore(m.Memory(), snapshot)
	r.t.Cleanup(func() {
		defer snapshot.Close()
		if linear.Restore(m.Memory(), snapshot) && !bytes.Equal(before, contents()) {
			r.t.Error("a restored memory differs")
		}
	})
	return m, nil
}

func (r *specRun) checkCall(c specCommand, m specModule) {
	r.calls++
	depth := m.metered.ExportedGlobal(fuel.GlobalDepth).(api.MutableGlobal)
	depth.Set(1000)
	got, err := m.metered.ExportedFunction(c.Action.Field).Call(r.t.Context(), specWords(c.Action.Args)...)
	if c.Type == "assert_exhaustion" {
		if int32(depth.Get()) >= 0 {
			r.t.Errorf("line %d: the depth limit did not end the recursion: %v", c.Line, err)
		}
		return
	}
	_, plainErr := m.plain.ExportedFunction(c.Action.Field).Call(r.t.Context(), specWords(c.Action.Args)...)
	reason := func(err error) string { return strings.Split(fmt.Sprint(err), "\n")[0] }
	if reason(err) != reason(plainErr) || (err != nil) != (c.Type == "assert_trap") {
		r.t.Errorf("line %d: got %s, want %s", c.Line, reason(err), reason(plainErr))
		return
	}
	givesNegativeNaN := c.Action.Field == "f64x2_neg_canon" // neg is exact
	if c.Type != "assert_return" || givesNegativeNaN {
		return
	}
	for i, v := range c.Expected {
		if strings.HasSuffix(v.Type, "32") { // the upper half of the word is undefined
			got[len(specWords(c.Expected[:i]))] &= math.MaxUint32
		}
	}
	if want := specWords(c.Expected); !slices.Equal(got, want) {
		r.t.Errorf("line %d: %s gave %x, want %x", c.Line, c.Action.Field, got, want)
	}
}
