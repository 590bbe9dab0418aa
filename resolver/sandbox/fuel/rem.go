package fuel

// wazero v1.12.0 miscompiles rem on arm64. The quotient is in the result register when the divisor
// check starts a new basic block, where a reloaded value may overwrite it. Division is not
// affected. The rewriter therefore replaces a rem b with a - a/b*b, on all platforms so that there
// is only one path to test. The price is still that of rem, so all releases count the same fuel.

// Opcodes of integer division; the 64-bit ones follow in the same order.
const (
	opI32DivS = 0x6d
	opI32DivU = 0x6e
	opI32RemS = 0x6f
	opI32RemU = 0x70
	opI64DivS = 0x7f
	opI64DivU = 0x80
	opI64RemS = 0x81
	opI64RemU = 0x82
	opI32Eq   = 0x46
	opI64Eq   = 0x51
	opI32Mul  = 0x6c
	opI64Mul  = 0x7e
)

func isRem(op byte) bool {
	return op == opI32RemS || op == opI32RemU || op == opI64RemS || op == opI64RemU
}

// rem records a remainder instruction.
func (f *flow) rem(op byte, at, end int) {
	dividend, divisor := slotDividend32, slotDivisor32
	if op >= opI64RemS {
		dividend, divisor = slotDividend64, slotDivisor64
	}
	f.temps[dividend], f.temps[divisor] = true, true
	f.add(node{kind: nodeRem, aux: op, at: int32(at), end: int32(end)})
}

// rem emits the replacement for a remainder. A zero divisor traps in the division, as it would in
// rem. A signed divisor of -1 is replaced with 1: the remainder is 0 for both, but dividing the
// minimum integer by -1 would trap.
func (w *writer) rem(op byte) {
	a, b := w.temps[slotDividend32], w.temps[slotDivisor32]
	constant, equal, divide, multiply, subtract := w.constI32, byte(opI32Eq), byte(opI32DivU), byte(opI32Mul), byte(opI32Sub)
	if op >= opI64RemS {
		a, b = w.temps[slotDividend64], w.temps[slotDivisor64]
		constant, equal, divide, multiply, subtract = w.constI64, opI64Eq, opI64DivU, opI64Mul, opI64Sub
	}
	w.opIndex(opLocalSet, b)
	w.opIndex(opLocalTee, a)
	w.opIndex(opLocalGet, a)
	if op == opI32RemS || op == opI64RemS {
		divide-- // the opcode of div_s precedes that of div_u
		constant(1)
		w.opIndex(opLocalGet, b)
		w.opIndex(opLocalGet, b)
		constant(-1)
		w.op(equal, opSelect)
		w.opIndex(opLocalTee, b)
	} else {
		w.opIndex(opLocalGet, b)
	}
	w.op(divide)
	w.opIndex(opLocalGet, b)
	w.op(multiply, subtract)
}
