package chaos

import (
	"bytes"
	"encoding/binary"
	"slices"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/internal/wasm"
	"dynamo/resolver"
)

// elementBytes is the size of a set element. A set is the concatenation of its elements, sorted as
// little-endian integers. This keeps the union module to a few dozen instructions.
const elementBytes = 8

func elementsOf(set []byte) []string {
	var out []string
	for c := range slices.Chunk(set, elementBytes) {
		out = append(out, string(c))
	}
	return out
}

func setOf(elements ...string) []byte {
	elements = slices.Clone(elements)
	slices.SortFunc(elements, func(a, b string) int {
		x, y := binary.LittleEndian.Uint64([]byte(a)), binary.LittleEndian.Uint64([]byte(b))
		switch {
		case x < y:
			return -1
		case x > y:
			return 1
		}
		return 0
	})
	var out []byte
	for _, e := range slices.Compact(elements) {
		out = append(out, e...)
	}
	return out
}

// Local variables of the union's dynamo_resolve_v1; the parameters are 0 (ptr) and 1 (len).
const (
	vP, vN, vCur, vEnd, vOut, vO, vA, vV, vVEnd = 2, 3, 4, 5, 6, 7, 8, 9, 10 // i32
	vX, vY, vM                                  = 11, 12, 13                 // i64
)

const (
	bufferA, bufferB, requestAt = 0x10000, 0x80000, 0x100000
	unionPages                  = 128
	responseHeader              = 12
)

// unionModule assembles a resolver that computes the union of sets. It merges one sibling at a time,
// alternating between two buffers.
func unionModule() []byte {
	var (
		get, set   = wasm.Get, wasm.Set
		num, num64 = wasm.I32, wasm.I64
		load       = []byte{0x28, 0, 0} // unaligned i32.load
		cat        = slices.Concat[[]byte]
	)
	const add, sub, shl, ltu, eq64, ltu64, sel, eqz = 0x6a, 0x6b, 0x74, 0x49, 0x51, 0x54, 0x1b, 0x45
	op := func(o ...byte) []byte { return o }
	// skip advances p past a length-prefixed field.
	skip := cat(get(vP), get(vP), load, op(add), num(4), op(add), set(vP))
	// next loads the element at a cursor, or the maximum uint64 at the end of the input.
	next := func(cursor, end, into int) []byte {
		return cat(get(cursor), op(0x29, 0, 0), num64(-1), get(cursor), get(end), op(ltu, sel), set(into))
	}
	// step advances a cursor if its element was consumed.
	step := func(cursor, from int) []byte {
		return cat(get(cursor), get(from), get(vM), op(eq64), num(3), op(shl, add), set(cursor))
	}
	merge := cat(
		op(0x02, 0x40, 0x03, 0x40), // block loop
		next(vA, vEnd, vX), next(vV, vVEnd, vY),
		get(vX), get(vY), get(vX), get(vY), op(ltu64, sel), set(vM),
		get(vM), num64(-1), op(eq64, 0x0d, 1), // both at the end
		get(vO), get(vM), op(0x37, 0, 0), // store
		step(vA, vX), step(vV, vY),
		get(vO), num(elementBytes), op(add), set(vO),
		op(0x0c, 0, 0x0b, 0x0b),
	)
	sibling := cat(
		get(vP), num(12), op(add), set(vP), skip, // flags and time, content type
		get(vP), num(4), op(add), set(vV),
		get(vV), get(vP), load, op(add), set(vVEnd), get(vVEnd), set(vP),
		num(bufferA+bufferB), get(vCur), op(sub), set(vOut),
		get(vOut), num(responseHeader), op(add), set(vO),
		get(vCur), num(responseHeader), op(add), set(vA),
		merge,
		get(vOut), set(vCur), get(vO), set(vEnd),
	)
	code := cat(
		get(0), num(8), op(add), set(vP), skip, skip, // magic and flags, keyspace, key
		get(vP), load, set(vN), get(vP), num(4), op(add), set(vP),
		num(bufferA), set(vCur), num(bufferA+responseHeader), set(vEnd),
		op(0x02, 0x40, 0x03, 0x40), get(vN), op(eqz, 0x0d, 1),
		sibling,
		get(vN), num(1), op(sub), set(vN), op(0x0c, 0, 0x0b, 0x0b),
		get(vCur), num64(0), op(0x37, 0, 0), // a value, no content type
		get(vCur), get(vEnd), get(vCur), op(sub), num(responseHeader), op(sub), op(0x36, 0, 8),
		get(vCur), op(0xad), num64(32), op(0x86), // cur << 32
		get(vEnd), get(vCur), op(sub), op(0xad), op(0x84), // | length
	)
	var samples []byte
	for _, s := range [][]byte{setOf("aaaa0001"), setOf("aaaa0001", "bbbb0002"), setOf("cccc0003", "bbbb0002"), {}} {
		samples = append(binary.LittleEndian.AppendUint32(samples, uint32(len(s))), s...)
	}
	m := wasm.Resolver(requestAt, code)
	m.Funcs[1].Locals = op(2, 9, 0x7f, 3, 0x7e) // nine i32 and three i64
	m.Memory = wasm.Pages(unionPages)
	m.Custom = cat(wasm.String("dynamo.samples"), samples)
	return m.Encode()
}

// TestUnionModule runs the module as a node does.
func TestUnionModule(t *testing.T) {
	limits := resolver.DefaultLimits()
	limits.Timeout = time.Hour // only fuel stops a merge
	r, err := resolver.New(resolver.Options{Limits: limits})
	assert.OK(t, err)
	defer r.Close(t.Context()) //nolint:errcheck // the test is over
	m, err := r.Load(t.Context(), unionModule(), nil)
	assert.OK(t, err)
	a, b, c := setOf("aaaa0001", "bbbb0001"), setOf("bbbb0001", "aaaa0002", "zzzz9999"), setOf("qqqq0001")
	for _, siblings := range [][][]byte{{a, b}, {b, a}, {a, b, c}, {c, b, a}, {a, {}}, {{}, a}} {
		req := resolver.Request{Keyspace: "sets", Key: []byte("k")}
		for _, s := range siblings {
			req.Siblings = append(req.Siblings, resolver.Sibling{Value: s, ContentType: "text/plain"})
		}
		got, _, err := m.Merge(t.Context(), req, 1<<20)
		assert.OK(t, err)
		if want := setOf(elementsOf(slices.Concat(siblings...))...); !bytes.Equal(got.Payload, want) {
			t.Errorf("union of %q is %q, want %q", siblings, got.Payload, want)
		}
	}
}
