package resolver

import (
	"crypto/sha256"
	"encoding/hex"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"dynamo/internal/assert"
	"dynamo/internal/wasm"
	"dynamo/resolver/sandbox/frame"
)

// processorSeeds is the number of random modules. About one in fifteen triggers wazero's remainder
// bug on arm64.
const processorSeeds = 150

var arm64Flag = flag.Bool("arm64", false, "cross-compile the tests and compare merges under qemu-aarch64")

// TestOtherProcessor runs random modules natively and on arm64 under qemu. Results and fuel must be
// equal.
func TestOtherProcessor(t *testing.T) {
	if !*arm64Flag {
		t.Skip("needs a second compilation: run make arm64-check")
	}
	qemu, err := exec.LookPath("qemu-aarch64")
	if err != nil {
		t.Skip("NOT COMPARED with arm64: qemu-aarch64 is not installed (Debian: qemu-user)")
	}
	binary := filepath.Join(t.TempDir(), "resolver.test")
	build := exec.Command("go", "test", "-c", "-o", binary, ".")
	build.Env = append(os.Environ(), "GOARCH=arm64", "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	out, err := exec.Command(qemu, binary, "-test.run", "^TestProcessorDigests$", "-test.v").CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	emulated := digestsIn(string(out))
	if len(emulated) != processorSeeds {
		t.Fatalf("%d results: %s", len(emulated), out)
	}
	for seed, native := range processorDigests(t) {
		if emulated[seed] != native {
			t.Errorf("seed %d: %s on this machine, %s on arm64", seed, native, emulated[seed])
		}
	}
}

const digestMark = "digest: "

func digestsIn(out string) []string {
	var digests []string
	for line := range strings.Lines(out) {
		if _, d, ok := strings.Cut(line, digestMark); ok {
			digests = append(digests, strings.TrimSpace(d))
		}
	}
	return digests
}

// TestProcessorDigests prints the results of the random modules on this architecture.
func TestProcessorDigests(t *testing.T) {
	if !testing.Verbose() {
		t.Skip("helper for TestOtherProcessor")
	}
	for _, d := range processorDigests(t) {
		fmt.Println(digestMark + d)
	}
}

func processorDigests(t *testing.T) []string {
	t.Helper()
	r := newRuntime(t, testLimits())
	request := make([]byte, 200)
	for i := range request {
		request[i] = byte(i*37 + 11)
	}
	req := Request{Keyspace: "k", Key: []byte("key"), Siblings: []Sibling{{Value: request, TimeMs: 1}, {Value: request[1:], TimeMs: 2}}}
	digests := make([]string, processorSeeds)
	for seed := range digests {
		m := mustCompile(t, r, arithmeticModule(uint64(seed)))
		resp, out, err := m.Merge(t.Context(), req, 0)
		text := fmt.Sprint(err)
		if err == nil {
			sum := sha256.Sum256(resp.Payload)
			text = hex.EncodeToString(sum[:8])
		}
		digests[seed] = fmt.Sprintf("%s, fuel %d", text, out.Fuel)
		assert.OK(t, m.Close(t.Context()))
	}
	return digests
}

// exprGen generates random expressions with more live values than there are registers, to expose
// register allocation bugs.
type exprGen struct {
	*rand.Rand
	locals int // number of i32 locals after the two parameters, and of i64 locals after those
}

// arithmeticModule returns a module that runs random arithmetic on its request and responds with
// the values of its locals.
func arithmeticModule(seed uint64) []byte {
	a := exprGen{rand.New(rand.NewPCG(seed, 1)), 12 + int(seed%14)}
	const responseAddr, payloadBytes = 16, 400
	var code []byte
	for i := range a.locals { // initialize each local from four bytes of the request
		code = append(code, slices.Concat(local(0x20, 0), ops(0x28, 2), wasm.Uint(uint64(4*(i%30))), wasm.I32(int64(i*7919+1)), ops(0x6a), local(0x21, 2+i))...)
		code = append(code, slices.Concat(local(0x20, 2+i), ops(0xad), wasm.I64(int64(i)*0x9e3779b97f4a7c1+3), ops(0x7e), local(0x21, 2+a.locals+i))...)
	}
	counter := 2 + 2*a.locals
	code = append(code, slices.Concat(wasm.I32(8), local(0x21, counter), ops(wasm.OpLoop, 0x40))...)
	for range 14 {
		wide := a.IntN(2) == 0
		set := slices.Concat(a.expression(4, wide), local(0x21, a.pick(wide)))
		if a.IntN(3) == 0 {
			set = slices.Concat(a.expression(2, false), a.expression(2, false), ops(0x49, wasm.OpIf, 0x40), set, ops(wasm.OpEnd))
		}
		code = append(code, set...)
	}
	code = append(code, slices.Concat(local(0x20, counter), wasm.I32(1), ops(0x6b), local(0x22, counter), ops(wasm.OpBrIf, 0, wasm.OpEnd))...)
	response := frame.AppendResponse(nil, Response{Payload: make([]byte, payloadBytes)})
	payloadAddr := responseAddr + len(response) - payloadBytes
	for i := range a.locals {
		code = append(code, slices.Concat(wasm.I32(int64(payloadAddr+12*i)), local(0x20, 2+i), ops(0x36, 0, 0))...)
		code = append(code, slices.Concat(wasm.I32(int64(payloadAddr+12*i+4)), local(0x20, 2+a.locals+i), ops(0x37, 0, 0))...)
	}
	code = append(code, wasm.I64(responseAddr<<32|int64(len(response)))...)
	m := resolverModule(response, code)
	m.Funcs[1].Locals = wasm.Vec(slices.Concat(wasm.Uint(uint64(a.locals)), ops(0x7f)), slices.Concat(wasm.Uint(uint64(a.locals)), ops(0x7e)), ops(1, 0x7f))
	return m.Encode()
}

func local(op byte, index int) []byte { return append([]byte{op}, wasm.Uint(uint64(index))...) }

// pick returns the index of a random local: an i64 if wide is set, otherwise an i32.
func (a exprGen) pick(wide bool) int {
	if wide {
		return 2 + a.locals + a.IntN(a.locals)
	}
	return 2 + a.IntN(a.locals)
}

// expression returns code that pushes a number. About half of the operations are remainders,
// including signed remainders by -1.
func (a exprGen) expression(depth int, wide bool) []byte {
	if depth == 0 || a.IntN(5) == 0 {
		return local(0x20, a.pick(wide))
	}
	if a.IntN(8) == 0 { // convert from the other width
		if wide {
			return append(a.expression(depth-1, false), 0xac+byte(a.IntN(2)))
		}
		return append(a.expression(depth-1, true), 0xa7)
	}
	x, y := a.expression(depth-1, wide), a.expression(depth-1, wide)
	odd, op32 := slices.Concat(wasm.I32(1), ops(0x72)), byte(0x6a)
	if wide {
		odd, op32 = slices.Concat(wasm.I64(1), ops(0x84)), 0x7c
	}
	switch op := byte(a.IntN(12)); op {
	case 0, 1, 2, 3: // rem_u
		return slices.Concat(x, y, odd, ops(op32+6))
	case 4, 5: // rem_s
		return slices.Concat(x, y, odd, ops(op32+5))
	case 6: // div_u
		return slices.Concat(x, y, odd, ops(op32+4))
	case 7: // rem_s by -1
		if wide {
			return slices.Concat(x, wasm.I64(-1), ops(op32+5))
		}
		return slices.Concat(x, wasm.I32(-1), ops(op32+5))
	case 8: // xor
		return slices.Concat(x, y, ops(op32+9))
	case 9: // shr_u
		return slices.Concat(x, y, ops(op32+12))
	default: // add, mul
		return slices.Concat(x, y, ops(op32+2*(op%2)))
	}
}
