package fuel

import "slices"

// nodeKind classifies the instructions that affect control flow or must be rewritten.
type nodeKind uint8

const (
	nodeBlock nodeKind = iota
	nodeLoop
	nodeIf
	nodeElse
	nodeEnd
	nodeBranch
	nodeBranchIf
	nodeBranchTable
	nodeReturn
	nodeUnreachable
	nodeCall
	nodeCallIndirect
	nodeRefFunc
	nodeBulk // its operand is a number of bytes or table entries
	nodeNaN  // its result needs the canonical NaN
	nodeRem  // a remainder: see rem.go
	nodeCopy // an empty node before an instruction that needs copies of its operands: see operands.go
)

// Bits of node.flags. All but flagLong apply to a node that opens a block.
const (
	flagBranched  = 1 << iota // a branch targets its end
	flagTable                 // a br_table targets it
	flagThenExits             // an if without else whose arm never reaches the end
	flagLong                  // a call or bulk operation followed by a fuel check; set by charges
	flagNoCalls               // a loop without calls
	flagDispatch              // a loop that is charged at the targets of its br_table
)

// node is an instruction that the rewriter tracks. The first and last nodes of a function represent
// its entry and its end.
type node struct {
	kind    nodeKind
	aux     uint8 // type of a NaN or of copied operands, opcode of bulk work or of a remainder
	flags   uint8
	at, end int32 // the instruction is module[at:end]
	run     int32 // price of the plain instructions since the previous node
	// The meaning of a and b depends on kind:
	//   - block, loop, if: the end node and the else node (0 if there is none)
	//   - else, end, br, br_if: a is the node that opens the block
	//   - br_table: the targets are flow.targets[a:b]
	//   - call, ref.func: a is the function index
	//   - nodeCopy: a is the number of operands
	a, b        int32
	height      int32 // upper bound on the operand stack height
	charge      int32 // fuel to deduct after the instruction; set by charges
	extra       int32 // fuel added to the charge at the block's end; set by dispatch
	endPrice    int32 // price from the block's end to the next charge
	elsePrice   int32 // price from the else arm to the next charge
	callsBefore int64 // number of calls before this node
	level       int32 // nesting level of its label in the rewritten code
}

// flow is the control flow analysis of one function.
type flow struct {
	cost
	nodes        []node
	targets      []int32 // targets of all br_tables, as the nodes that open their blocks
	open         []int32 // nodes of the blocks that are open
	run          int64
	branches     int // total number of br_table targets
	instructions int64
	changed      []int32 // for each local, the number of nodes before the last change
	callCount    int64   // calls so far
	calls        bool    // may call a function with a body
	hosts        bool    // calls imports
	loops        bool
	bulks        bool
	temps        [slots]bool // temporaries needed
	dead         bool        // the code cannot be reached
}

func (f *flow) reset(types []Signature) {
	*f = flow{
		cost:  cost{types: types, bases: f.bases[:0]},
		nodes: f.nodes[:0], targets: f.targets[:0], open: f.open[:0], changed: f.changed[:0],
	}
}

// setLocal adds an assignment to a local to the estimate of the frame size. The compiler may need a
// spill slot for the new value, and another for each enclosing block, where control flow merges the
// old and new values.
func (f *flow) setLocal(local int) {
	f.spillSlots++
	before := f.changed[local]
	for i := len(f.open) - 1; i > 0 && f.open[i] >= before; i-- {
		f.spillSlots++
	}
	f.changed[local] = int32(len(f.nodes))
}

func (f *flow) add(n node) *node {
	n.run, f.run = int32(f.run), 0
	n.height = int32(f.height)
	f.nodes = append(f.nodes, n)
	return &f.nodes[len(f.nodes)-1]
}

// code makes the first pass over the code section, which validates and analyzes each function.
// rewriteCode makes the second.
func (m *module) code() {
	size := m.c.end - m.c.pos
	if size > maxCodeBytes {
		m.c.fail(CodeTooComplex, "code of %d bytes, limit %d", size, maxCodeBytes)
	}
	m.c.each("function bodies", maxFunctions, m.body)
}

// body reads one function: size, locals, instructions.
func (m *module) body() {
	index := m.imported + len(m.bodies)
	m.c.function = index
	size := m.c.u32()
	if size > maxBodyBytes {
		m.c.fail(CodeTooComplex, "function of %d bytes, limit %d", size, maxBodyBytes)
		return
	}
	outer := m.c.end
	start := m.c.pos
	m.c.skip(size)
	if m.c.err == nil && index >= len(m.functions) {
		m.c.fail(CodeMalformed, "more bodies than functions")
	}
	if m.c.err != nil {
		return
	}
	b := body{end: m.c.pos}
	m.c.pos, m.c.end = start, b.end
	m.localEntries(&b, m.functions[index])
	m.walk(b)
	m.bodies = append(m.bodies, b)
	m.units = append(m.units, m.smallUnits())
	m.c.end = outer
}

// localEntries reads a function's local declarations and enforces the limits on their number. They
// are run-length encoded, so a few bytes can declare 2^32 - 1 locals. Parameters count as locals.
func (m *module) localEntries(b *body, typ uint32) {
	params, _ := m.types[typ].split()
	total := int64(len(params))
	b.runs = m.c.count("runs of locals", maxLocals)
	b.start = m.c.pos
	for range b.runs {
		total += int64(m.c.u32())
		m.c.valueType()
		if total > maxLocals {
			m.c.fail(CodeTooComplex, "%d locals, limit %d", total, maxLocals)
		}
		if m.c.err != nil {
			return
		}
	}
	b.code = m.c.pos
	b.locals = uint32(total)
	m.locals += total
	if m.locals > maxLocalsTotal {
		m.c.fail(CodeTooComplex, "more than %d locals in all functions", maxLocalsTotal)
	}
}

// walk reads the instructions of a function into m.flow. They must fill the body exactly.
func (m *module) walk(b body) {
	f := &m.flow
	f.reset(m.types)
	f.locals = int64(b.locals) + m.mutables
	f.changed = slices.Grow(f.changed, int(b.locals))[:b.locals]
	clear(f.changed)
	m.c.pos, m.c.end = b.code, b.end
	f.add(node{kind: nodeBlock, at: int32(b.code), end: int32(b.code)})
	f.open = append(f.open, 0)
	f.height = 0
	f.at(weightBranch)
	for m.c.err == nil && len(f.open) > 0 {
		m.instruction(f, b)
	}
	if m.c.err == nil && m.c.pos != b.end {
		m.c.fail(CodeMalformed, "code after the end of a function")
	}
}

// instruction reads one instruction.
func (m *module) instruction(f *flow, b body) {
	at := m.c.pos
	f.instructions++
	if f.instructions%spillInterval == 0 {
		f.countSpills()
	}
	switch op := m.c.byte(); op {
	case opBlock, opLoop, opIf, opElse, opEnd:
		m.structure(f, op, at)
	case opBr, opBrIf, opBrTable, opReturn, opUnreachable:
		m.jump(f, op, at)
	case opCall, opCallIndirect, opRefFunc:
		m.functionUse(f, op, at)
	case opMemoryGrow:
		m.c.zero()
		m.bulk(f, op, at)
	case opLocalSet, opLocalTee:
		l := m.c.index("local", int(b.locals))
		if m.c.err == nil {
			f.setLocal(int(l))
		}
		f.push(stackEffect(op))
		f.run += price(op)
	case opPrefixFC:
		m.instructionFC(f, at)
	case opPrefixFD:
		m.instructionFD(f, at)
	default:
		f.copyOperands(operandsToCopy(op), at)
		m.immediate(immediateOf(op), "", uint32(op), b)
		f.push(stackEffect(op))
		f.run += price(op)
		if op == opTableSet {
			m.dirty = true
		}
		if isRem(op) {
			f.rem(op, at, m.c.pos)
		}
		if t := makesNaN(op); t != 0 && !m.nextIgnoresNaNBits() {
			f.temps[nanSlot(t)] = true
			f.add(node{kind: nodeNaN, aux: uint8(t), at: int32(at), end: int32(m.c.pos)})
		}
	}
	if len(f.nodes) > maxNodes {
		m.c.fail(CodeTooComplex, "more than %d branches, calls and other instrumented instructions", maxNodes)
	}
	m.checkCost(f)
}

// checkCost refuses a function that would keep the compiler busy for too long.
func (m *module) checkCost(f *flow) {
	switch {
	case m.c.err != nil:
	case f.branches > maxBranchTargets:
		m.c.fail(CodeTooComplex, "more than %d targets of br_table", maxBranchTargets)
	case len(f.open) > maxNesting:
		m.c.fail(CodeTooComplex, "blocks nested deeper than %d", maxNesting)
	case f.weight > maxWeight || f.ns() > maxFunctionNs:
		m.c.fail(CodeTooComplex, "too many blocks, or too many values alive across them")
	}
}

// structure reads the rest of a block, loop, if, else or end instruction.
func (m *module) structure(f *flow, op byte, at int) {
	switch op {
	case opBlock, opLoop, opIf:
		m.opening(f, op, at)
	case opElse:
		top := f.open[len(f.open)-1]
		if n := &f.nodes[top]; n.kind != nodeIf || n.b != 0 {
			m.c.fail(CodeMalformed, "else without if")
			return
		}
		f.nodes[top].b = int32(len(f.nodes))
		f.add(node{kind: nodeElse, a: top, at: int32(at), end: int32(m.c.pos)})
		f.enterElse()
		f.dead = false
	case opEnd:
		top := f.open[len(f.open)-1]
		f.open = f.open[:len(f.open)-1]
		n := &f.nodes[top]
		n.a = int32(len(f.nodes))
		if n.kind == nodeIf && n.b == 0 && f.dead && n.flags&flagBranched == 0 {
			n.flags |= flagThenExits
		}
		if n.kind == nodeLoop && n.callsBefore == f.callCount {
			n.flags |= flagNoCalls
			f.temps[slotFuel] = true
		}
		f.add(node{kind: nodeEnd, a: top, at: int32(at), end: int32(m.c.pos)})
		if top != 0 { // the function's outermost block has no entry in f.bases
			f.close()
		}
		f.dead = false
	}
}

func (m *module) opening(f *flow, op byte, at int) {
	t := m.c.signed(33)
	// A negative number is a value type, or -64 for a block without a result. Any other is an index of a type.
	unknownValueType := t < -64 || (t < 0 && t != -64 && !ValueType(t&0x7f).known())
	if (m.c.err == nil && unknownValueType) || t >= int64(len(m.types)) {
		m.c.fail(CodeMalformed, "unknown type of block %d", t)
		return
	}
	n := node{kind: nodeBlock, at: int32(at), end: int32(m.c.pos)}
	weight := int64(weightBlock)
	switch op {
	case opLoop:
		n.kind = nodeLoop
		f.loops = true
		weight = weightBranch
	case opIf:
		f.push(-1)
		f.run++
		n.kind = nodeIf
		weight = weightBranch
	}
	f.open = append(f.open, int32(len(f.nodes)))
	f.add(n).callsBefore = f.callCount
	f.cost.open(t)
	frame := f.bases[len(f.bases)-1]
	f.spillSlots += frame.params + frame.results
	f.at(weight)
}

// label reads a label and returns the node that opens its block.
func (m *module) label(f *flow) int32 {
	l := m.c.index("label", len(f.open))
	if m.c.err != nil {
		return 0
	}
	target := f.open[len(f.open)-1-int(l)]
	f.nodes[target].flags |= flagBranched
	return target
}

// jump reads the rest of a branch, return or unreachable instruction.
func (m *module) jump(f *flow, op byte, at int) {
	n := node{at: int32(at)}
	switch op {
	case opBr:
		n.kind, n.a = nodeBranch, m.label(f)
		f.run++
	case opBrIf:
		n.kind, n.a = nodeBranchIf, m.label(f)
		f.push(-1)
		f.run++
		f.at(weightBranch)
	case opBrTable:
		n.kind = nodeBranchTable
		f.push(-1)
		f.run += 2
		m.branchTable(f, &n)
		f.at(weightBranch)
	case opReturn:
		n.kind = nodeReturn
		f.run++
	case opUnreachable:
		n.kind = nodeUnreachable
	}
	n.end = int32(m.c.pos)
	f.add(n)
	if op != opBrIf {
		f.leave()
		f.dead = true
	}
}

func (m *module) branchTable(f *flow, n *node) {
	n.a = int32(len(f.targets))
	count := m.c.count("targets of br_table", maxBranchTargets)
	f.branches += count
	m.checkCost(f)
	charged := true // all targets can carry a charge
	for range count + 1 {
		t := m.label(f)
		if m.c.err != nil {
			return
		}
		f.targets = append(f.targets, t)
		target := &f.nodes[t]
		target.flags |= flagTable
		charged = charged && t != 0 && target.kind != nodeLoop
	}
	n.b = int32(len(f.targets))
	if charged {
		f.dispatch(n)
	}
}

// straight reports whether the node always falls through and has no price of its own.
func (n *node) straight() bool { return n.kind == nodeBlock || n.kind == nodeRem || n.kind == nodeCopy }

// dispatch detects a loop that begins with the given br_table, like the main loop of an interpreter.
// The table's targets charge fuel anyway, so dispatch adds the price of the loop head to their
// charges, which saves one charge per iteration.
func (f *flow) dispatch(table *node) {
	units := f.run
	i := len(f.nodes) - 1
	for i > 0 && f.nodes[i].straight() {
		units += int64(f.nodes[i].run)
		i--
	}
	if i == 0 || f.nodes[i].kind != nodeLoop || units > smallUnits {
		return
	}
	f.nodes[i].flags |= flagDispatch
	loop := i
	before := int64(f.nodes[i].run)
	for i--; i > 0 && f.nodes[i].straight(); i-- {
		before += int64(f.nodes[i].run)
	}
	if i == 0 && units+before <= smallUnits {
		f.nodes[loop].run = 0
		for j := 1; j < loop; j++ {
			f.nodes[j].run = 0
		}
		units += before
	}
	for _, t := range f.targets[table.a:table.b] {
		f.nodes[t].extra = max(f.nodes[t].extra, int32(units))
	}
}

// functionUse reads the rest of a call, call_indirect or ref.func instruction.
func (m *module) functionUse(f *flow, op byte, at int) {
	n := node{at: int32(at)}
	if op != opRefFunc {
		f.callCount++
	}
	switch op {
	case opRefFunc:
		n.kind, n.a = nodeRefFunc, int32(m.c.index("function", len(m.functions)))
		f.push(1)
		f.run++
	case opCall:
		n.kind, n.a = nodeCall, int32(m.c.index("function", len(m.functions)))
		if m.c.err != nil {
			return
		}
		f.calls = f.calls || int(n.a) >= m.imported
		f.hosts = f.hosts || int(n.a) < m.imported
		f.countCall()
		f.results(int64(m.functions[n.a]))
	case opCallIndirect:
		n.kind = nodeCallIndirect
		t := m.c.index("type", len(m.types))
		m.c.index("table", len(m.tables))
		f.calls = true
		f.countCall()
		f.push(-1)
		f.results(int64(t))
	}
	n.end = int32(m.c.pos)
	f.add(n)
}

// results replaces a call's arguments with its results on the operand stack.
func (f *flow) results(t int64) {
	params, results := f.arity(t)
	f.push(-params)
	f.spilledHeight = min(f.spilledHeight, f.height)
	f.countSpills()
	f.push(results)
	f.spillSlots += params + results // they may not fit in registers
}

// bulk records an instruction whose top operand is a size. code is its opcode after the 0xFC
// prefix, or opMemoryGrow.
func (m *module) bulk(f *flow, code byte, at int) {
	f.bulks = true
	m.needsChunking = m.needsChunking || splits(code)
	f.temps[nanSlot(I32)] = true
	f.at(weightBulk)
	f.add(node{kind: nodeBulk, aux: code, at: int32(at), end: int32(m.c.pos)})
}

// instructionFC reads the rest of an instruction with the 0xFC prefix.
func (m *module) instructionFC(f *flow, at int) {
	op := m.c.byte()
	f.run++
	switch op {
	case 0, 1, 2, 3, 4, 5, 6, 7: // saturating conversions
		return
	case fcMemoryInit, fcDataDrop:
		m.c.index("data segment", max(m.dataCount, 0))
		if op == fcMemoryInit {
			m.c.zero()
		}
	case fcMemoryCopy:
		m.c.zero()
		m.c.zero()
	case fcMemoryFill:
		m.c.zero()
	case fcTableInit, fcElemDrop:
		m.c.index("element segment", m.elements)
		if op == fcTableInit {
			m.c.index("table", len(m.tables))
		}
	case fcTableCopy:
		m.c.index("table", len(m.tables))
		m.c.index("table", len(m.tables))
	case fcTableGrow, fcTableSize, fcTableFill:
		m.c.index("table", len(m.tables))
	case 19, 20, 21, 22: // i64.add128, sub128, mul_wide_s, mul_wide_u
		m.c.unsupported(wideArithmetic, "opcode 0xfc %#x", op)
		return
	default:
		m.c.fail(CodeUnsupported, "opcode 0xfc %#x is not part of WebAssembly 2.0", op)
		return
	}
	switch op {
	case fcMemoryInit, fcMemoryCopy, fcMemoryFill, fcTableInit, fcTableCopy, fcTableGrow, fcTableFill:
		m.bulk(f, op, at)
	}
	m.dirty = m.dirty || (op >= fcTableInit && op != fcTableSize) || op == fcDataDrop
	f.push(stackEffectFC(uint32(op)))
}

// readFD reads an opcode after the 0xFD prefix. It accepts only the shortest LEB128 encoding. Longer
// ones are ambiguous, because some compilers read just the first byte as the opcode and treat the
// next as a nop.
func (c *cursor) readFD() uint32 {
	op := uint32(c.byte())
	c.vectors = true
	if c.err != nil || op < 0x80 {
		return op
	}
	switch second := c.byte(); {
	case c.err != nil || second == 1:
	case second == 2: // 0x100 and more
		c.unsupported(relaxedSIMD, "opcode 0xfd %#x", 0x100+op&0x7f)
	default:
		c.fail(CodeUnsupported, "opcode 0xfd %#x in an unusual encoding", op)
	}
	return op
}

// instructionFD reads the rest of an instruction with the 0xFD prefix.
func (m *module) instructionFD(f *flow, at int) {
	op := m.c.readFD()
	f.copyOperands(vectorOperandsToCopy(op), at)
	m.immediate(immediateOfFD(op), "0xfd", op, body{})
	f.push(stackEffectFD(op))
	f.run++
	if op == opI64x2Bitmask {
		// On arm64, wazero builds this result in steps. If it is needed much later, it can be evicted before it is complete.
		f.copyOperands(operands{I32, 1}, m.c.pos)
	}
	if op == 0xe3 || op == 0xe7 || op == 0xef || op == 0xf3 { // sqrt, div
		f.run += priceDivide
	}
	if l := vectorMakesNaN(op); l != 0 && !m.nextReadsLanes(l) {
		f.temps[nanSlot(V128)] = true
		f.add(node{kind: nodeNaN, aux: uint8(l), at: int32(at), end: int32(m.c.pos)})
	}
}

// nextIgnoresNaNBits reports whether the next instruction consumes the top of the stack and treats
// all NaNs alike.
func (m *module) nextIgnoresNaNBits() bool {
	rest := m.c.b[m.c.pos:m.c.end]
	isSaturatingTruncation := len(rest) > 1 && rest[0] == opPrefixFC && rest[1] <= 7
	return isSaturatingTruncation || (len(rest) > 0 && ignoresNaNBits(rest[0]))
}

// nextReadsLanes is like nextIgnoresNaNBits, but for vectors. The next instruction must use the
// same lane shape, or it could interpret the bits of a NaN as a number.
func (m *module) nextReadsLanes(l lanes) bool {
	rest := m.c.b[m.c.pos:m.c.end]
	if len(rest) < 2 || rest[0] != opPrefixFD {
		return false
	}
	switch op := uint32(rest[1]); {
	case op == 0x5e: // demote
		return l == lanesF64
	case op == 0x5f: // promote
		return l == lanesF32
	case op >= 0x41 && op <= 0x46:
		return l == lanesF32
	case op >= 0x47 && op <= 0x4c:
		return l == lanesF64
	default:
		return vectorMakesNaN(op) == l
	}
}

// immediate reads the immediate operands of an opcode.
func (m *module) immediate(imm immediate, page string, op uint32, b body) {
	switch imm {
	case immLocal:
		m.c.index("local", int(b.locals))
	case immGlobal:
		m.c.index("global", len(m.globals))
	case immTable:
		m.c.index("table", len(m.tables))
	case immZero:
		m.c.zero()
	case immMemory:
		m.c.u32()
		m.c.u32()
	case immMemLane:
		m.c.u32()
		m.c.u32()
		m.c.skip(1)
	case immByte:
		m.c.skip(1)
	case imm32:
		m.c.signed(32)
	case imm64:
		m.c.signed(64)
	case immBytes4:
		m.c.skip(4)
	case immBytes8:
		m.c.skip(8)
	case immBytes16:
		m.c.skip(16)
	case immTypes:
		m.c.each("types of select", maxParams, func() { m.c.valueType() })
	case immHeapType:
		m.c.refType()
	case immUnknown:
		if page == "" {
			m.c.failOpcode(byte(op))
		}
		m.c.fail(CodeUnsupported, "opcode %s %#x is not part of WebAssembly 2.0", page, op)
	}
}
