package fuel

import "encoding/binary"

// Slots identify the temporary locals that the rewriter may add to a function.
const (
	slotI32 = iota
	slotF32
	slotF64
	slotV128
	slotI64
	slotDividend32
	slotDivisor32
	slotDividend64
	slotDivisor64
	slotFuel  // copy of GlobalFuel in loops without calls
	slotDepth // GlobalDepth on entry
	slots
)

func nanSlot(t ValueType) int {
	switch t {
	case F32:
		return slotF32
	case F64:
		return slotF64
	case V128:
		return slotV128
	}
	return slotI32
}

// writer writes the code of one function.
type writer struct {
	m           *module
	out         []byte
	fuel        uint64 // fuel and depth are global indexes
	depth       uint64
	yield       uint64 // function index of ImportYield
	fill        uint64 // fill and copy are the indexes of the helpers in split.go
	copy        uint64
	temps       [slots]uint64 // indices of the temporaries
	level       int32         // blocks that are open
	wrapped     bool          // the body is wrapped in an extra block
	leafLoopEnd int32         // end node of the outermost enclosing loop without calls, or 0
}

func (w *writer) op(op ...byte) { w.out = append(w.out, op...) }

func (w *writer) opIndex(op byte, index uint64) {
	w.out = binary.AppendUvarint(append(w.out, op), index)
}

func (w *writer) constI32(n int64) { w.out = appendSigned(append(w.out, opI32Const), n) }

func (w *writer) constI64(n int64) { w.out = appendSigned(append(w.out, opI64Const), n) }

// appendSigned appends a signed LEB128 number.
func appendSigned(b []byte, n int64) []byte {
	for n < -64 || n > 63 {
		b = append(b, byte(n)|0x80)
		n >>= 7
	}
	return append(b, byte(n)&0x7f)
}

// fuelLeft emits code that pushes GlobalFuel. Loops without calls read it from a local, because
// reloading the global after each store would dominate a small loop.
func (w *writer) fuelLeft() {
	if w.leafLoopEnd > 0 {
		w.opIndex(opLocalGet, w.temps[slotFuel])
	} else {
		w.opIndex(opGlobalGet, w.fuel)
	}
}

// charge emits code that deducts units of fuel. If units is 0, it pops the amount as an i64.
func (w *writer) charge(units int64) {
	if units == 0 {
		w.opIndex(opLocalSet, w.temps[slotI64])
		w.fuelLeft()
		w.opIndex(opLocalGet, w.temps[slotI64])
	} else {
		w.fuelLeft()
		w.constI64(units)
	}
	w.op(opI64Sub)
	if w.leafLoopEnd > 0 {
		w.opIndex(opLocalTee, w.temps[slotFuel])
	}
	w.opIndex(opGlobalSet, w.fuel)
	w.m.info.Charges++
}

// check writes code that calls the host when there is no fuel left.
func (w *writer) check() {
	w.fuelLeft()
	w.constI64(0)
	w.op(opI64LtS, opIf, blockEmpty)
	w.opIndex(opCall, w.yield)
	if w.leafLoopEnd > 0 {
		w.loadFuel()
	}
	w.op(opEnd)
	w.m.info.Checks++
}

func (w *writer) loadFuel() {
	w.opIndex(opGlobalGet, w.fuel)
	w.opIndex(opLocalSet, w.temps[slotFuel])
}

// frame returns an upper bound on the frame size of the function in m.flow, in bytes.
func (m *module) frame(b body) int64 {
	spillSlots := int64(b.locals) + m.mutables + m.flow.spillSlots
	if m.c.vectors {
		return 16 * spillSlots
	}
	return 8 * spillSlots
}

// enter emits the prologue that decrements and checks the call depth.
func (w *writer) enter(levels int64) {
	w.opIndex(opGlobalGet, w.depth)
	w.opIndex(opLocalTee, w.temps[slotDepth])
	w.constI32(levels)
	w.op(opI32Sub)
	w.opIndex(opGlobalSet, w.depth)
	w.opIndex(opLocalGet, w.temps[slotDepth])
	w.constI32(levels)
	w.op(opI32LtS, opIf, blockEmpty, opUnreachable, opEnd)
	w.m.info.Counted++
}

// leave emits the epilogue that restores the call depth.
func (w *writer) leave() {
	w.opIndex(opLocalGet, w.temps[slotDepth])
	w.opIndex(opGlobalSet, w.depth)
}

// canonical emits code that replaces a NaN on top of the stack with the positive quiet NaN: x == x ?
// x : NaN. For a vector, it does so in each lane.
func (w *writer) canonical(aux uint8) {
	w.m.info.NaNs++
	slot := slotV128
	var nan, test, pick []byte
	switch aux {
	case uint8(F32):
		slot = slotF32
		nan = binary.LittleEndian.AppendUint32([]byte{opF32Const}, canonicalF32)
		test, pick = []byte{opF32Eq}, []byte{opSelect}
	case uint8(F64):
		slot = slotF64
		nan = binary.LittleEndian.AppendUint64([]byte{opF64Const}, canonicalF64)
		test, pick = []byte{opF64Eq}, []byte{opSelect}
	default:
		nan = []byte{opPrefixFD, opV128Const}
		test, pick = []byte{opPrefixFD, opF32x4Eq}, []byte{opPrefixFD, opV128Bitselect}
		pattern := uint64(canonicalF32)<<32 | canonicalF32
		if aux == uint8(lanesF64) {
			test, pattern = []byte{opPrefixFD, opF64x2Eq}, canonicalF64
		}
		nan = binary.LittleEndian.AppendUint64(nan, pattern)
		nan = binary.LittleEndian.AppendUint64(nan, pattern)
	}
	t := w.temps[slot]
	w.opIndex(opLocalTee, t)
	w.op(nan...)
	w.opIndex(opLocalGet, t)
	w.opIndex(opLocalGet, t)
	w.op(test...)
	w.op(pick...)
}

// size emits the charge for a bulk instruction, whose size is on top of the stack.
func (w *writer) size(code uint8) {
	t := w.temps[slotI32]
	w.opIndex(opLocalTee, t)
	if splits(code) {
		w.leadingChunks(code, t)
	}
	w.opIndex(opLocalGet, t)
	w.op(opI64ExtendI32U)
	switch code {
	case opMemoryGrow:
		// Growing by more than the maximum fails immediately, so it is free.
		w.constI64(pageShift)
		w.op(opI64Shl)
		w.constI64(0)
		w.opIndex(opLocalGet, t)
		w.constI32(int64(w.m.info.Memory.Most))
		w.op(opI32LeU, opSelect)
	case fcMemoryInit, fcMemoryCopy, fcMemoryFill:
		w.constI64(bytesShift)
		w.op(opI64ShrU)
	default:
		// A size above the table limit traps or fails, so it is free.
		w.constI64(entryShift)
		w.op(opI64Shl)
		w.constI64(0)
		w.opIndex(opLocalGet, t)
		w.constI32(maxTableEntries / maxTables)
		w.op(opI32LeU, opSelect)
	}
	w.charge(0)
	w.check()
}

// function emits the body of the function in m.flow, without its size prefix.
//
// Unless the function is small, its body is wrapped in a block so that all exits reach one fuel
// check. The check is at the exit because a check on entry would have to save the parameters around
// the host call. Recursion that never returns is stopped by the depth limit.
func (w *writer) function(b body, typ uint32, entry int64, small bool) {
	f := &w.m.flow
	_, results := w.m.types[typ].split()
	w.locals(f, b)
	w.level, w.leafLoopEnd, w.wrapped = 0, 0, !small
	if f.calls {
		frame := w.m.frame(b)
		w.m.info.FrameBytes = max(w.m.info.FrameBytes, frame)
		w.enter(1 + frame/int64(stackBytes/w.m.options.Depth))
	}
	if w.wrapped {
		w.level = 1
		w.op(opBlock)
		w.op(w.m.blockType(results)...)
		if entry > 0 && !small {
			w.charge(entry)
		}
	}
	f.nodes[0].level = w.level
	from := b.code
	for i := 1; i < len(f.nodes); i++ {
		n := &f.nodes[i]
		w.op(w.m.c.b[from:n.at]...)
		from = int(n.end)
		if i < len(f.nodes)-1 {
			w.node(n)
		}
		if int32(i) == w.leafLoopEnd {
			w.leafLoopEnd = 0
		}
	}
	if w.wrapped {
		w.op(opEnd)
	}
	if f.calls {
		w.leave()
	}
	if w.wrapped {
		w.check()
	}
	w.op(opEnd)
}

// node emits a node's instruction and its charge.
func (w *writer) node(n *node) {
	w.rewrite(n, w.m.c.b[n.at:n.end])
	if n.charge > 0 {
		w.charge(int64(n.charge))
	}
	if n.flags&flagLong != 0 {
		w.check()
	}
}

func (w *writer) rewrite(n *node, text []byte) {
	f := &w.m.flow
	switch n.kind {
	case nodeBlock, nodeIf:
		w.op(text...)
		w.opened(n)
	case nodeLoop:
		w.loop(n, text)
	case nodeEnd:
		w.op(opEnd)
		w.level--
		if f.nodes[n.a].flags&flagNoCalls != 0 {
			w.op(opEnd)
			w.level--
		}
	case nodeBranch, nodeBranchIf:
		w.opIndex(text[0], w.label(n.a))
	case nodeBranchTable:
		w.opIndex(opBrTable, uint64(n.b-n.a-1))
		for _, t := range f.targets[n.a:n.b] {
			w.out = binary.AppendUvarint(w.out, w.label(t))
		}
	case nodeReturn:
		if w.wrapped {
			w.opIndex(opBr, w.label(0))
		} else {
			w.op(text...)
		}
	case nodeCall, nodeRefFunc:
		w.opIndex(text[0], uint64(w.m.shifted(uint32(n.a))))
	case nodeBulk:
		w.size(n.aux)
		w.op(text...)
	case nodeNaN:
		w.op(text...)
		w.canonical(n.aux)
	case nodeRem:
		w.rem(n.aux)
	case nodeCopy:
		w.copyOperands(operands{ValueType(n.aux), int(n.a)})
	default:
		w.op(text...)
	}
}

func (w *writer) opened(n *node) {
	w.level++
	n.level = w.level
}

// label returns the relative branch depth of the block that opener starts.
func (w *writer) label(opener int32) uint64 { return uint64(w.level - w.m.flow.nodes[opener].level) }

// loop emits a loop head with its fuel check. The check may call the host, and the compiler spills
// all registers around a call, even one that rarely runs. To avoid that cost, a loop without calls
// of its own becomes two nested loops. The outer loop calls the host, and the inner loop branches to
// it only when the fuel is negative.
func (w *writer) loop(n *node, text []byte) {
	if n.flags&flagNoCalls == 0 {
		w.op(text...)
		w.opened(n)
		w.check()
		return
	}
	if w.leafLoopEnd == 0 {
		w.leafLoopEnd = n.a
		w.loadFuel()
	}
	w.op(text...)
	w.level++
	w.check()
	w.op(text...)
	w.opened(n)
	w.fuelLeft()
	w.constI64(0)
	w.op(opI64LtS)
	w.opIndex(opBrIf, 1)
}

// locals emits the function's local declarations, followed by the temporaries that the inserted code
// needs. It records the indexes of the temporaries in w.temps.
func (w *writer) locals(f *flow, b body) {
	types := [slots]ValueType{
		slotI32: I32, slotF32: F32, slotF64: F64, slotV128: V128, slotI64: I64,
		slotDividend32: I32, slotDivisor32: I32, slotDividend64: I64, slotDivisor64: I64,
		slotFuel: I64, slotDepth: I32,
	}
	needed := f.temps
	needed[slotI64], needed[slotDepth] = needed[slotI32], f.calls
	more := 0
	for _, n := range needed {
		if n {
			more++
		}
	}
	w.out = binary.AppendUvarint(w.out, uint64(b.runs+more))
	w.op(w.m.c.b[b.start:b.code]...)
	next := uint64(b.locals)
	for i, n := range needed {
		if n {
			w.op(1, byte(types[i]))
			w.temps[i] = next
			next++
		}
	}
}

// Canonical NaNs: positive, quiet, no payload.
const (
	canonicalF32 = 0x7fc00000
	canonicalF64 = 0x7ff8000000000000
)
