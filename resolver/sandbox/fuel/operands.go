package fuel

// wazero v1.12.0 compiles some instructions to sequences that build the result in a temporary register, or that
// contain a branch. If an operand is reloaded from the stack in the middle of such a sequence, it can overwrite the
// temporary, or be loaded on only one path. That needs an operand that is used again later. The rewriter therefore
// gives these instructions copies of their operands, on all platforms, and for no fuel.

// operands describes the values on top of the stack that are copied. They have the same type.
type operands struct {
	typ   ValueType
	count int // 0, 1 or 2
}

// operandsToCopy returns the operands that a one-byte opcode needs copies of.
func operandsToCopy(op byte) operands {
	switch op {
	case 0x98: // amd64: copysign
		return operands{F32, 2}
	case 0xa6:
		return operands{F64, 2}
	case 0x69:
		// This fault has another cause. On arm64, i32.popcnt counts all 64 bits of a register. A signed load can set
		// the upper ones, and the copy clears them.
		return operands{I32, 1}
	case 0xb5, 0xba: // amd64: convert_i64_u
		return operands{I64, 1}
	}
	return operands{}
}

// vectorOperandsToCopy is like operandsToCopy, but for vector opcodes.
func vectorOperandsToCopy(op uint32) operands {
	switch op {
	case 0x62: // amd64: popcnt
		return operands{V128, 1}
	case opV128Bitselect, 0xd5, 0xe8, 0xe9, 0xf4, 0xf5: // amd64: bitselect, i64x2.mul, min and max of floats
		return operands{V128, 2}
	case 0x65, 0x66, 0x85, 0x86: // arm64: narrow
		return operands{V128, 1}
	case 0x20: // both: replace_lane of floats
		return operands{F32, 1}
	case 0x22:
		return operands{F64, 1}
	}
	return operands{}
}

// copyOperands records that o must be copied before the instruction at the given offset.
func (f *flow) copyOperands(o operands, at int) {
	if o.count == 0 {
		return
	}
	if o.count == 2 {
		f.temps[nanSlot(o.typ)] = true
	}
	f.add(node{kind: nodeCopy, aux: uint8(o.typ), a: int32(o.count), at: int32(at), end: int32(at)})
}

// copyOperands emits operations that preserve all bits of o, but whose results are new values for the compiler.
func (w *writer) copyOperands(o operands) {
	var identity []byte
	switch o.typ {
	case F32:
		identity = []byte{opF32Neg, opF32Neg}
	case F64:
		identity = []byte{opF64Neg, opF64Neg}
	case V128:
		identity = []byte{opPrefixFD, opV128Not, opPrefixFD, opV128Not}
	case I32:
		identity = []byte{opI32Const, 0, opI32Add}
	default:
		identity = []byte{opI64Const, 0, opI64Add}
	}
	w.op(identity...)
	if o.count == 2 {
		top := w.temps[nanSlot(o.typ)]
		w.opIndex(opLocalSet, top)
		w.op(identity...)
		w.opIndex(opLocalGet, top)
	}
}
