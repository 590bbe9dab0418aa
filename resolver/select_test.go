package resolver

import (
	"encoding/binary"
	"math"
	"slices"
	"testing"

	"dynamo/internal/assert"
	"dynamo/internal/wasm"
	"dynamo/resolver/sandbox/frame"
)

// Without package wazerofix, this module returns 78 on amd64.
func TestSelectOfFloats(t *testing.T) {
	const responseAddr, inputAddr, counter = 16, 512, 2
	const opElse, opSelect, opF64Gt, opF64Load, opF64Store, opI32Sub = 0x05, 0x1b, 0x64, 0x2b, 0x39, 0x6b
	v := func(indexes ...int) (code []byte) {
		for _, i := range indexes {
			code = append(code, wasm.Get(counter+1+i)...)
		}
		return code
	}
	values := []float64{31, 76, 70, 17, 48, 78, 61, 81}
	response := frame.AppendResponse(nil, Response{Payload: make([]byte, 8*len(values))})
	var input, load, store []byte
	for i, x := range values {
		input = binary.LittleEndian.AppendUint64(input, math.Float64bits(x))
		j := i/2 + i%2*4 // the order of the loads decides the registers
		load = slices.Concat(load, wasm.I32(int64(inputAddr+8*j)), ops(opF64Load, 0, 0), wasm.Set(counter+1+j))
		store = slices.Concat(store, wasm.I32(int64(responseAddr+len(response)-8*(len(values)-i))), v(i), ops(opF64Store, 0, 0))
	}
	// Twice: if v1 > v5 then v1 = (v7 > v0 ? v3 : v5), else v1 = (v1 > v7 ? v0 : v3).
	loop := wasm.Loop(
		v(1, 5), ops(opF64Gt, wasm.OpIf, wasm.NoResult),
		v(3, 5, 7, 0), ops(opF64Gt, opSelect), wasm.Set(counter+2), ops(opElse),
		v(0, 3, 1, 7), ops(opF64Gt, opSelect), wasm.Set(counter+2), ops(wasm.OpEnd),
		wasm.Get(counter), wasm.I32(1), ops(opI32Sub), wasm.Tee(counter), ops(wasm.OpBrIf, 0))
	code := slices.Concat(load, wasm.I32(2), wasm.Set(counter), loop, store, wasm.I64(responseAddr<<32|int64(len(response))))
	module := resolverModule(response, code).WithData(inputAddr, input)
	module.Funcs[1].Locals = wasm.Vec(ops(1, wasm.ValueType('i')), ops(byte(len(values)), wasm.ValueType('F')))

	resp, _, err := mustCompile(t, newRuntime(t, testLimits()), module.Encode()).Merge(t.Context(), twoSiblings(), 0)
	assert.OK(t, err)
	if got := math.Float64frombits(binary.LittleEndian.Uint64(resp.Payload[8:])); got != 17 {
		t.Errorf("got %v, want 17", got)
	}
}
