// Package habits tests that a function gives the same data inside the store as outside it.
//
// The functions in testdata have common habits, such as comparing JSON texts. Writers spell their JSON in different
// ways, and each result becomes an argument of later calls. Every call is then repeated in plain Node.js or Go, on the
// same data in one spelling.
package habits

import (
	"bytes"
	"encoding/json"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/internal/testenv"
	"dynamo/plugins/js"
	"dynamo/resolver"
	"dynamo/resolver/guest/exact"
)

// call is a merge of base, older and newer, or an update with a value and an operation.
type call struct {
	habit  string
	seed   uint64
	args   [][]byte
	result []byte
}

// history runs random writes of one key through a resolver, and records the calls.
type history struct {
	t      *testing.T
	module *resolver.Module
	habit  string
	seed   uint64
	rand   *rand.Rand
	calls  []call
}

func runHistories(t *testing.T, m *resolver.Module, habit string, first uint64) (calls []call) {
	for seed := first; seed < first+testenv.Size[uint64](6, 40); seed++ {
		h := history{t: t, module: m, habit: habit, seed: seed, rand: rand.New(testenv.Rand(seed))}
		var value []byte // the first writers create the key
		for range 3 {
			value = h.writeConcurrently(value)
		}
		calls = append(calls, h.calls...)
	}
	return calls
}

// writeConcurrently lets two to five writers change base, and returns the merged value.
func (h *history) writeConcurrently(base []byte) []byte {
	sides := make([][]byte, 2+h.rand.IntN(4))
	for i := range sides {
		sides[i] = h.write(base)
	}
	for len(sides) > 1 {
		i := h.rand.IntN(len(sides) - 1)
		sides[i+1] = h.merge(base, sides[i], sides[i+1])
		sides = append(sides[:i], sides[i+1:]...)
	}
	return sides[0]
}

func (h *history) write(base []byte) []byte {
	doc, exists := dataOf(base).(object)
	if !exists {
		doc = newDocument(h.habit)
	}
	for range 1 + h.rand.IntN(3) {
		edit(h.rand, doc)
	}
	value := []byte(randomStyle(h.rand).spell(doc))
	if h.module.Description().Features&resolver.FeatureUpdate == 0 || h.rand.IntN(2) == 0 {
		return value
	}
	operation := []byte(randomStyle(h.rand).spell(randomTag(h.rand)))
	resp, _, err := h.module.Update(h.t.Context(), resolver.UpdateRequest{Value: resolver.Sibling{Value: value}, Operation: operation}, 0)
	assert.OK(h.t, err)
	if resp.Status == resolver.StatusValue {
		return h.record(resp.Payload, value, operation)
	}
	return h.record(value, value, operation)
}

func (h *history) merge(base, older, newer []byte) []byte {
	// The store does not call the function if a side is unchanged.
	if reflect.DeepEqual(dataOf(base), dataOf(older)) {
		return newer
	}
	if reflect.DeepEqual(dataOf(base), dataOf(newer)) {
		return older
	}
	req := resolver.Request{New: base == nil}
	if base != nil {
		req.Siblings = []resolver.Sibling{{Value: base, Ancestor: true}}
	}
	req.Siblings = append(req.Siblings, resolver.Sibling{Value: older, TimeMs: 1}, resolver.Sibling{Value: newer, TimeMs: 2})
	resp, _, err := h.module.Merge(h.t.Context(), req, 0)
	if err != nil {
		h.t.Fatalf("%s, seed %d: %s, %s, %s: %v", h.habit, h.seed, base, older, newer, err)
	}
	return h.record(resp.Payload, base, older, newer)
}

func (h *history) record(result []byte, args ...[]byte) []byte {
	h.calls = append(h.calls, call{h.habit, h.seed, args, result})
	return result
}

// compare repeats the calls in a plain program, and reports the first difference of each habit.
func compare(t *testing.T, calls []call, program ...string) {
	var input []any
	for _, c := range calls {
		var args []any
		for _, text := range c.args {
			args = append(args, dataOf(text))
		}
		input = append(input, object{"habit": c.habit, "args": args})
	}
	results := dataOf(run(t, []byte(javaScript().spell(input)), program...)).([]any)
	hasFailed := map[string]bool{}
	for i, c := range calls {
		if !reflect.DeepEqual(dataOf(c.result), results[i]) && !hasFailed[c.habit] {
			hasFailed[c.habit] = true
			want, _ := json.Marshal(results[i])
			t.Errorf("%s, seed %d:\n%s\ngot  %s\nwant %s", c.habit, c.seed, bytes.Join(c.args, []byte("\n")), c.result, want)
		}
	}
}

func run(t *testing.T, input []byte, program ...string) []byte {
	t.Helper()
	var errs bytes.Buffer
	cmd := exec.CommandContext(t.Context(), program[0], program[1:]...)
	cmd.Stdin, cmd.Stderr = bytes.NewReader(input), &errs
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, &errs)
	}
	return out
}

func readFile(t *testing.T, name string) []byte {
	t.Helper()
	b, err := os.ReadFile(name)
	assert.OK(t, err)
	return b
}

func newRuntime(t *testing.T) *resolver.Runtime {
	limits := resolver.DefaultLimits()
	limits.Timeout = time.Hour
	r, err := resolver.New(resolver.Options{Limits: limits, CacheDir: testenv.ModuleCache()})
	assert.OK(t, err)
	t.Cleanup(func() { assert.OK(t, r.Close(t.Context())) })
	return r
}

func TestScripts(t *testing.T) {
	engine, err := js.Engine()
	if err == nil {
		_, err = exec.LookPath("node")
	}
	if err != nil {
		t.Skip("SKIPPED: ", err)
	}
	files, err := filepath.Glob("testdata/scripts/*.mjs")
	if err != nil || len(files) == 0 {
		t.Fatal(files, err)
	}
	r, firstSeed := newRuntime(t), testenv.FirstSeed(t)
	var calls []call
	for _, file := range files {
		m, err := r.Load(t.Context(), engine, readFile(t, file))
		assert.OK(t, err)
		calls = append(calls, runHistories(t, m, strings.TrimSuffix(filepath.Base(file), ".mjs"), firstSeed)...)
	}
	compare(t, calls, "node", "testdata/plain.mjs")
}

func TestGo(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: compiles a Go module")
	}
	file := filepath.Join(t.TempDir(), "resolver.wasm")
	run(t, nil, "env", "GOOS=wasip1", "GOARCH=wasm", "go", "build", "-buildmode=c-shared", "-ldflags=-s", "-o", file, "./testdata/go")
	m, err := newRuntime(t).Load(t.Context(), readFile(t, file), nil)
	assert.OK(t, err)
	var calls []call
	firstSeed := testenv.FirstSeed(t)
	for _, habit := range []string{"nested-raw", "deep-equal", "raw-set"} {
		calls = append(calls, runHistories(t, m, habit, firstSeed)...)
	}
	compare(t, calls, "go", "run", "./testdata/go")
}

// TestRust compares canonical_json with exact.Canonical, on valid texts and on damaged ones.
func TestRust(t *testing.T) {
	if _, err := exec.LookPath("rustc"); err != nil || testing.Short() {
		t.Skip("SKIPPED: needs rustc, and does not run in short mode")
	}
	dir := t.TempDir()
	for _, file := range []string{"testdata/canonical.rs", "../../cmd/dynamo/internal/scaffold/templates/rust/src/dynamo.rs"} {
		assert.OK(t, os.WriteFile(filepath.Join(dir, filepath.Base(file)), readFile(t, file), 0o600))
	}
	run(t, nil, "rustc", "--edition=2021", "--deny=warnings", "--out-dir", dir, filepath.Join(dir, "canonical.rs"))

	r := rand.New(testenv.Rand(testenv.FirstSeed(t)))
	nested := func(depth int) []byte { return []byte(strings.Repeat("[", depth) + strings.Repeat("]", depth)) }
	texts := [][]byte{nested(100), nested(101), []byte("\ufeff1")}
	for range 20_000 {
		doc := newDocument("")
		edit(r, doc)
		text := []byte(pick(r, randomStyle(r).spell(doc), `[-0.0,1.50,15e-1,1E+21,12e-30,1e99999999999,100]`, `{"a":"\n\/\u0001\ud83d\ude00","\u0061":null}`))
		for range r.IntN(3) {
			text[r.IntN(len(text))] = pick(r, []byte("{}[]\",:\\u019ed.+- \n\xff")...)
		}
		texts = append(texts, text)
	}
	results := bytes.Split(run(t, bytes.Join(texts, []byte{0}), filepath.Join(dir, "canonical")), []byte{0})
	for i, text := range texts {
		if want, err := exact.Canonical(text); !bytes.Equal(results[i], want) {
			t.Fatalf("%q: got %q, want %q, %v", text, results[i], want, err)
		}
	}
}
