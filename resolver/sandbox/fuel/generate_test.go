package fuel_test

import (
	"bytes"
	"encoding/binary"
	"math"
	"math/rand/v2"
	"slices"
	"strings"

	"dynamo/internal/wasm"
)

// The memory of a generated module has slots for one value each: its input, and then the variables of each function.
const (
	slotBytes     = 16
	inputSlots    = 64
	maxFunctions  = 4
	functionSlots = 128
	usedBytes     = slotBytes * (inputSlots + maxFunctions*functionSlots)
)

const valueTypes = "iIfFv"

// moduleGen generates modules that keep more values live than a processor has registers. They terminate and do not
// trap.
type moduleGen struct {
	*rand.Rand
	// canonicalNaNs makes the module replace the NaNs whose bits WebAssembly leaves open, as Rewrite must.
	canonicalNaNs bool

	types        string                   // to draw the types of variables from
	instructions map[string][]instruction // by result
	expressions  []func(typ string, depth int) []byte
	statements   []func() []byte
	maxDepth     int // of expressions
	funcs        []wasm.Func

	// The function that is being generated. Its locals are the variables, the counters of loops, and a temporary
	// of each type.
	index     int
	variables string
	budget    int    // statements still to be written
	labels    []bool // whether a statement may branch to each enclosing block, outermost first
	loops     int    // that enclose the statement
}

// newModuleGen returns a generator of one module. A seed gives the same program, whatever canonicalNaNs is.
func newModuleGen(seed uint64, canonicalNaNs bool) *moduleGen {
	return &moduleGen{Rand: rand.New(rand.NewPCG(seed, 1)), canonicalNaNs: canonicalNaNs, instructions: map[string][]instruction{}}
}

// randomModule returns a module that exports f. Each has its own mix of types, instructions and statements, because a
// fault of a register allocator often needs many instructions of one kind, which an even mix does not have.
func (g *moduleGen) randomModule() wasm.Module {
	g.types = string(mix(g, []byte(valueTypes)...))
	g.maxDepth = 1 + g.IntN(3)
	oneIn := 1 << g.IntN(5)
	for _, in := range instructionSet() {
		if g.IntN(oneIn) == 0 {
			g.instructions[in.result] = append(g.instructions[in.result], in)
		}
	}
	g.expressions = append(mix(g, g.operation, g.operation, g.selection), mix(g, g.operation, g.selection, g.conditional, g.tee)...)
	g.statements = append(mix(g, g.ifElse, g.loop, g.branch, g.table, g.call, g.store, g.setGlobal, g.bulk), g.loop)
	for range len(g.statements) {
		g.statements = append(g.statements, g.assignment)
	}

	// A function calls only later functions. Function 0 is f.
	g.funcs = make([]wasm.Func, 1+g.IntN(maxFunctions))
	for i := 1; i < len(g.funcs); i++ {
		g.funcs[i].Params, g.funcs[i].Results = g.someTypes(g.IntN(24)), g.someTypes(g.IntN(1<<g.IntN(5)+1))
	}
	for i := range g.funcs {
		g.budget = 4 + g.IntN(40)
		g.function(i, valueTypes+g.someTypes(2+g.IntN(12<<g.IntN(4))), func() (code []byte) {
			for g.budget > 0 {
				code = append(code, wasm.Block(g.body(true))...)
			}
			return code
		})
	}
	return g.module()
}

// reloadingModule returns a module that runs an instruction many times between two calls. The first call evicts the
// operands. The second passes them on, so that the compiler wants to reload them into the registers of those parameters.
func (g *moduleGen) reloadingModule(in instruction) wasm.Module {
	const parameterRegisters = 8
	types := strings.NewReplacer("a", "i", "d", "i", "r", "i", "D", "I", "R", "I", "t", "f", "T", "F").Replace(in.params)
	g.funcs = []wasm.Func{{}, {}}
	for _, typ := range valueTypes {
		g.funcs = append(g.funcs, wasm.Func{Params: strings.Repeat(string(typ), parameterRegisters)})
	}
	g.function(0, types+valueTypes+strings.Repeat(in.result, len(types)*parameterRegisters), func() (code []byte) {
		var operands []byte
		for i, param := range in.params {
			code = seq(code, g.operand(string(param), func(string) []byte { return wasm.Get(i) }), wasm.Set(i))
			operands = append(operands, wasm.Get(i)...)
		}
		for n := range len(types) * parameterRegisters {
			block := seq(wasm.Call(1), g.apply(in, operands))
			if in.result != "" {
				block = append(block, wasm.Set(len(types)+len(valueTypes)+n)...)
			}
			i, position := n/parameterRegisters, n%parameterRegisters
			other := g.constant(types[i : i+1])
			code = seq(code, block, repeat(position, other), wasm.Get(i), repeat(parameterRegisters-1-position, other),
				wasm.Call(2+strings.IndexByte(valueTypes, types[i])), wasm.Loop()) // the loop ends the basic block
		}
		return code
	})
	return g.module()
}

// signExtendingModule returns a module that runs an instruction on the results of those that make an i32 of another type.
// A compiler may keep them in registers of 64 bits, whose upper half must not matter.
func (g *moduleGen) signExtendingModule(in instruction) wasm.Module {
	sources := slices.DeleteFunc(instructionSet(), func(s instruction) bool { return s.result != "i" || len(s.params) > 1 })
	if !strings.Contains(in.params, "i") {
		sources = nil
	}
	g.funcs = []wasm.Func{{}}
	g.function(0, valueTypes+strings.Repeat(in.result, len(sources)), func() (code []byte) {
		variable := func(typ string) []byte { return wasm.Get(strings.Index(valueTypes, typ)) }
		for n, source := range sources {
			var operands []byte
			for _, param := range in.params {
				if param == 'i' {
					operands = append(operands, g.apply(source, g.operand(source.params, variable))...)
				} else {
					operands = append(operands, g.operand(string(param), variable)...)
				}
			}
			code = append(code, g.apply(in, operands)...)
			if in.result != "" {
				code = append(code, wasm.Set(len(valueTypes)+n)...)
			}
		}
		return code
	})
	return g.module()
}

// crowdedModule returns a module that runs an instruction while all registers hold values that a later block needs.
func (g *moduleGen) crowdedModule(in instruction) wasm.Module {
	const results, registers = 12, 32
	g.funcs = []wasm.Func{{}}
	g.function(0, valueTypes+strings.Repeat(in.result, results)+strings.Repeat("IF", registers), func() (code []byte) {
		variable := func(typ string) []byte { return wasm.Get(strings.Index(valueTypes, typ)) }
		for n := range results {
			var operands []byte
			for _, param := range in.params {
				operands = append(operands, g.operand(string(param), variable)...)
			}
			code = append(code, g.apply(in, operands)...)
			if in.result != "" {
				code = append(code, wasm.Set(len(valueTypes)+n)...)
			}
		}
		return append(code, wasm.Loop()...) // it ends the basic block
	})
	return g.module()
}

func (g *moduleGen) module() wasm.Module {
	var indexes [][]byte
	for i := range g.funcs {
		indexes = append(indexes, wasm.Uint(uint64(i)))
	}
	m := wasm.Module{
		Funcs: g.funcs, Memory: ops(1, 1, 3), Exports: []wasm.Export{wasm.ExportFunc("f", 0), wasm.ExportMemory()},
		Tables: [][]byte{ops(0x70, 0, byte(len(indexes)))}, Elements: [][]byte{seq(ops(0), wasm.I32(0), ops(wasm.OpEnd), wasm.Vec(indexes...))},
	}
	for _, typ := range valueTypes {
		m.Globals = append(m.Globals, wasm.Global(typ, 1, g.constant(string(typ))))
	}
	return m
}

// mix returns a list that has each item a random number of times, and at least one item.
func mix[T any](g *moduleGen, items ...T) []T {
	out := []T{pick(g.Rand, items)}
	for _, item := range items {
		for range pick(g.Rand, []int{0, 0, 1, 3}) {
			out = append(out, item)
		}
	}
	return out
}

func pick[T any](r *rand.Rand, items []T) T { return items[r.IntN(len(items))] }

func (g *moduleGen) someTypes(n int) string {
	types := make([]byte, n)
	for i := range types {
		types[i] = pick(g.Rand, []byte(g.types))
	}
	return string(types)
}

// generateInput returns the input slots. Slot i suits the type valueTypes[i%5].
func generateInput(r *rand.Rand) (input []byte) {
	for i := range inputSlots {
		input = append(input, generateValue(r, valueTypes[i%len(valueTypes)])...)
	}
	return input
}

// generateValue returns a slot with numbers of a type. Most floats are ordinary, because NaN and infinity would
// spread to all variables and hide a wrong one.
func generateValue(r *rand.Rand, typ byte) (slot []byte) {
	if typ == 'v' {
		typ = valueTypes[r.IntN(4)]
	}
	for len(slot) < slotBytes {
		float := float64(r.IntN(4000)-1000) / 8
		bits := map[byte]uint64{'f': uint64(math.Float32bits(float32(float))), 'F': math.Float64bits(float), 'i': r.Uint64(), 'I': r.Uint64()}[typ]
		switch special := r.IntN(12) == 0; {
		case special && typ == 'f':
			bits = uint64(pick(r, edgeCases32()))
		case special && typ == 'F':
			bits = pick(r, edgeCases64())
		case (typ == 'i' || typ == 'I') && r.IntN(2) == 0: // compilers have short forms for these
			bits = pick(r, []uint64{1, math.MaxUint64})<<r.IntN(1<<r.IntN(7)) - r.Uint64N(2)
		}
		slot = binary.LittleEndian.AppendUint64(slot, bits)
		if typ == 'i' || typ == 'f' {
			slot = slot[:len(slot)-4]
		}
	}
	return slot
}

// function generates a function that loads its variables from the input, runs the statements, and stores all variables.
func (g *moduleGen) function(index int, variables string, statements func() []byte) {
	f := &g.funcs[index]
	g.index, g.variables = index, f.Params+variables
	var locals [][]byte
	for _, typ := range g.variables[len(f.Params):] + strings.Repeat("i", maxLoops) + valueTypes {
		locals = append(locals, ops(1, wasm.ValueType(typ)))
	}
	f.Locals = wasm.Vec(locals...)
	loads := map[byte][]byte{'i': {0x28}, 'I': {0x29}, 'f': {0x2a}, 'F': {0x2b}, 'v': {wasm.OpPrefixFD, 0x00}}
	stores := map[byte][]byte{'i': {0x36}, 'I': {0x37}, 'f': {0x38}, 'F': {0x39}, 'v': {wasm.OpPrefixFD, 0x0b}}
	for i := len(f.Params); i < len(g.variables); i++ {
		slot := g.IntN(inputSlots/len(valueTypes))*len(valueTypes) + strings.IndexByte(valueTypes, g.variables[i])
		f.Code = seq(f.Code, wasm.I32(int64(slot*slotBytes)), loads[g.variables[i]], ops(0, 0), wasm.Set(i))
	}
	f.Code = append(f.Code, statements()...)
	for i := range len(g.variables) {
		slot := inputSlots + index*functionSlots + i
		f.Code = seq(f.Code, wasm.I32(int64(slot*slotBytes)), wasm.Get(i), stores[g.variables[i]], ops(0, 0))
	}
	f.Code = seq(f.Code, g.operands(f.Results, 1))
}

// body returns the statements of a block. They may branch to its label if isTarget is set.
func (g *moduleGen) body(isTarget bool) (code []byte) {
	g.labels = append(g.labels, isTarget)
	for n := 1 + g.IntN(5); n > 0 && g.budget > 0; n-- {
		g.budget--
		code = append(code, pick(g.Rand, g.statements)()...)
	}
	g.labels = g.labels[:len(g.labels)-1]
	return code
}

func (g *moduleGen) assignment() []byte {
	i := g.IntN(len(g.variables))
	return seq(pick(g.Rand, g.expressions)(g.variables[i:i+1], g.maxDepth-1), wasm.Set(i))
}

func (g *moduleGen) ifElse() []byte {
	return seq(g.condition(1), ops(wasm.OpIf, wasm.NoResult), g.body(true), ops(0x05), g.body(true), ops(wasm.OpEnd))
}

// loop runs its body two or three times.
func (g *moduleGen) loop() []byte {
	if g.loops == maxLoops {
		return nil
	}
	counter := len(g.variables) + g.loops
	g.loops++
	defer func() { g.loops-- }()
	return seq(wasm.I32(2+g.Int64N(2)), wasm.Set(counter),
		wasm.Loop(g.body(false), wasm.Get(counter), wasm.I32(1), ops(0x6b), wasm.Tee(counter), ops(wasm.OpBrIf, 0)))
}

// branch may leave an enclosing block.
func (g *moduleGen) branch() []byte {
	depth := g.IntN(len(g.labels))
	if !g.labels[len(g.labels)-1-depth] {
		return nil
	}
	return seq(g.condition(1), ops(wasm.OpBrIf), wasm.Uint(uint64(depth)))
}

// table is a switch whose cases fall through.
func (g *moduleGen) table() []byte {
	code := wasm.Block(g.expression("i", 1), wasm.I32(3), ops(0x71, wasm.OpBrTable, 3, 0, 2, 1, 0))
	g.labels = append(g.labels, true)
	code = wasm.Block(code, g.body(true))
	g.labels = g.labels[:len(g.labels)-1]
	return wasm.Block(code, g.body(true))
}

func (g *moduleGen) call() []byte {
	if g.index == len(g.funcs)-1 || g.loops > 1 {
		return nil
	}
	callee := g.index + 1 + g.IntN(len(g.funcs)-g.index-1)
	f, call := g.funcs[callee], wasm.Call(callee)
	if g.IntN(3) == 0 {
		call = seq(wasm.I32(int64(callee)), ops(wasm.OpCallIndirect, byte(callee), 0))
	}
	code := seq(g.operands(f.Params, 1), call)
	for i := len(f.Results); i > 0; i-- {
		code = append(code, wasm.Set(g.variable(f.Results[i-1:i]))...)
	}
	return code
}

func (g *moduleGen) store() []byte {
	if len(g.instructions[""]) == 0 {
		return nil
	}
	return g.operation("", g.maxDepth-1)
}

func (g *moduleGen) setGlobal() []byte {
	typ := g.someTypes(1)
	return seq(g.expression(typ, 1), wasm.GlobalSet(strings.Index(valueTypes, typ)))
}

// bulk returns memory.copy, memory.fill or memory.grow, for which compiled code calls the Go runtime.
func (g *moduleGen) bulk() []byte {
	switch g.IntN(3) {
	case 0:
		return seq(g.operands("aaa", 1), ops(wasm.OpPrefixFC, 10, 0, 0))
	case 1:
		return seq(g.operands("aia", 1), ops(wasm.OpPrefixFC, 11, 0))
	}
	return seq(wasm.I32(g.Int64N(2)), ops(wasm.OpMemoryGrow, 0), wasm.Set(g.variable("i")))
}

// variable returns the index of a variable of a type.
func (g *moduleGen) variable(typ string) int {
	for {
		if i := g.IntN(len(g.variables)); g.variables[i] == typ[0] {
			return i
		}
	}
}

// operand returns code that pushes an operand as described at instruction.params. value pushes any value of a type.
func (g *moduleGen) operand(param string, value func(typ string) []byte) []byte {
	switch param {
	case "a":
		return seq(value("i"), wasm.I32(0xff), ops(0x71))
	case "r": // not 0
		return seq(value("i"), wasm.I32(1), ops(0x72))
	case "R":
		return seq(value("I"), wasm.I64(1), ops(0x84))
	case "d": // neither 0 nor -1
		return seq(g.operand("r", value), wasm.I32(^2), ops(0x71))
	case "D":
		return seq(g.operand("R", value), wasm.I64(^2), ops(0x83))
	case "t": // from 0 to 2^30
		return seq(value("f"), ops(0xbc), wasm.I32(2), ops(0x76, 0xb2))
	case "T":
		return seq(value("F"), ops(0xbd), wasm.I64(34), ops(0x88, 0xb9))
	}
	return value(param)
}

func (g *moduleGen) expression(typ string, depth int) []byte {
	switch n := g.IntN(16); {
	case n == 0:
		return wasm.GlobalGet(strings.Index(valueTypes, typ))
	case n < 3:
		return g.constant(typ)
	case n < 7 || depth <= 0:
		return wasm.Get(g.variable(typ))
	}
	return pick(g.Rand, g.expressions)(typ, depth-1)
}

func (g *moduleGen) operands(params string, depth int) (code []byte) {
	for _, param := range params {
		code = append(code, g.operand(string(param), func(typ string) []byte { return g.expression(typ, depth) })...)
	}
	return code
}

func (g *moduleGen) constant(typ string) []byte {
	value := generateValue(g.Rand, typ[0])
	switch typ {
	case "i":
		return wasm.I32(int64(int32(binary.LittleEndian.Uint32(value))))
	case "I":
		return wasm.I64(int64(binary.LittleEndian.Uint64(value)))
	case "f":
		return seq(ops(wasm.OpF32Const), value[:4])
	case "F":
		return seq(ops(wasm.OpF64Const), value[:8])
	}
	return seq(ops(wasm.OpPrefixFD, wasm.OpV128Const), value)
}

// condition returns a comparison, which compilers fuse with the instruction that uses it, or any i32.
func (g *moduleGen) condition(depth int) []byte {
	typ := g.someTypes(1)
	if typ == "v" || g.IntN(8) == 0 {
		return g.expression("i", depth+1)
	}
	opcodes := map[string][2]int{"i": {0x46, 10}, "I": {0x51, 10}, "f": {0x5b, 6}, "F": {0x61, 6}}[typ] // first and count
	return seq(g.operands(typ+typ, depth), ops(byte(opcodes[0]+g.IntN(opcodes[1]))))
}

func (g *moduleGen) selection(typ string, depth int) []byte {
	return seq(g.operands(typ+typ, depth), g.condition(depth), ops(0x1b))
}

func (g *moduleGen) conditional(typ string, depth int) []byte {
	return seq(g.condition(depth), ops(wasm.OpIf, wasm.ValueType(rune(typ[0]))), g.expression(typ, depth), ops(0x05), g.expression(typ, depth), ops(wasm.OpEnd))
}

func (g *moduleGen) tee(typ string, depth int) []byte {
	return seq(g.expression(typ, depth), wasm.Tee(g.variable(typ)))
}

// operation returns an instruction of instructionSet with its operands.
func (g *moduleGen) operation(typ string, depth int) []byte {
	if len(g.instructions[typ]) == 0 {
		return g.selection(typ, depth)
	}
	in := pick(g.Rand, g.instructions[typ])
	return g.apply(in, g.operands(in.params, depth))
}

// apply appends an instruction, with random immediates, to the code that pushes its operands.
func (g *moduleGen) apply(in instruction, operands []byte) []byte {
	code := seq(operands, in.opcode)
	if in.params[0] == 'a' { // alignment and offset
		code = seq(code, ops(0), wasm.Uint(g.Uint64N(inputSlots*slotBytes/2)))
	}
	if in.lanes > 0 {
		code = append(code, byte(g.IntN(in.lanes)))
	}
	if bytes.Equal(in.opcode, ops(wasm.OpPrefixFD, 0x0d)) { // i8x16.shuffle
		for range 16 {
			code = append(code, byte(g.IntN(32)))
		}
	}
	if in.nan == "" || !g.canonicalNaNs {
		return code
	}
	// x != x ? NaN : x
	x := len(g.variables) + maxLoops + strings.Index(valueTypes, in.result)
	choice := map[string][2][]byte{
		"f32":   {f32bits(canonical32), ops(0x5c, 0x1b)},
		"f64":   {wasm.F64Bits(canonical64), ops(0x62, 0x1b)},
		"f32x4": {v128(canonical32<<32|canonical32, canonical32<<32|canonical32), ops(wasm.OpPrefixFD, 0x42, wasm.OpPrefixFD, 0x52)},
		"f64x2": {v128(canonical64, canonical64), ops(wasm.OpPrefixFD, 0x48, wasm.OpPrefixFD, 0x52)},
	}[in.nan]
	return seq(code, wasm.Set(x), choice[0], wasm.Get(x), wasm.Get(x), wasm.Get(x), choice[1])
}
