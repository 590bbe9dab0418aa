package fuel

import "encoding/binary"

// Compiled code cannot be interrupted, and one instruction can fill the whole memory. A memory.fill
// or memory.copy of more than chunkBytes therefore calls an added helper function, which charges
// fuel and yields before each chunk. The original instruction handles the last chunk.
//
// An out-of-bounds operation still traps: memory ends below the top of the address space, so some
// chunk contains the first invalid address. Earlier chunks have been written by then, but the
// memory is discarded after a trap.

// chunkBytes is the most that a memory.fill or memory.copy processes without yielding. It must be a
// multiple of the bytes per unit of fuel, so that chunking does not change the price.
const chunkBytes = 1 << 20

// splitFunctions is the number of added helper functions: one for memory.fill and one for
// memory.copy.
const splitFunctions = 2

// splits reports whether a bulk instruction runs in chunks. memory.init does not, because the
// module's size bounds it.
func splits(code uint8) bool { return code == fcMemoryFill || code == fcMemoryCopy }

func threeToThree() Signature {
	three := []ValueType{I32, I32, I32}
	return SignatureOf(three, three)
}

// leadingChunks emits code that processes all chunks but the last, and leaves the operands of the
// last on the stack. It expects the operands on the stack, and the size also in local t.
func (w *writer) leadingChunks(code uint8, t uint64) {
	w.opIndex(opLocalGet, t)
	w.constI32(chunkBytes)
	w.op(opI32GtU, opIf)
	w.out = appendSigned(w.out, int64(w.m.typeIndex(threeToThree())))
	function := w.fill
	if code == fcMemoryCopy {
		function = w.copy
	}
	w.opIndex(opCall, function)
	w.opIndex(opLocalTee, t)
	if w.leafLoopEnd > 0 {
		w.loadFuel()
	}
	w.op(opEnd)
}

// Parameters of the helpers: destination, source address or fill byte, and size.
const (
	paramTo = iota
	paramFrom
	paramSize
)

// splitFill returns the size-prefixed body of the memory.fill helper.
func (w *writer) splitFill() []byte {
	return w.splitBody(func() {
		w.forward(false, opPrefixFC, fcMemoryFill, 0)
	})
}

// splitCopy returns the memory.copy helper. It copies backward if the destination follows the
// source.
func (w *writer) splitCopy() []byte {
	return w.splitBody(func() {
		w.opIndex(opLocalGet, paramTo)
		w.opIndex(opLocalGet, paramFrom)
		w.op(opI32LeU, opIf, blockEmpty)
		w.forward(true, opPrefixFC, fcMemoryCopy, 0, 0)
		w.op(opElse)
		w.backward(opPrefixFC, fcMemoryCopy, 0, 0)
		w.op(opEnd)
	})
}

func (w *writer) splitBody(work func()) []byte {
	w.out, w.leafLoopEnd = append(w.out[:0], 0), 0 // no locals
	work()
	for p := uint64(paramTo); p <= paramSize; p++ {
		w.opIndex(opLocalGet, p)
	}
	w.op(opEnd)
	return append(binary.AppendUvarint(nil, uint64(len(w.out))), w.out...)
}

// forward emits a loop over the chunks in ascending order.
func (w *writer) forward(reads bool, instruction ...byte) {
	w.chunkLoop(func() {
		w.opIndex(opLocalGet, paramTo)
		w.opIndex(opLocalGet, paramFrom)
		w.constI32(chunkBytes)
		w.op(instruction...)
		w.step(paramTo, opI32Add)
		if reads {
			w.step(paramFrom, opI32Add)
		}
		w.step(paramSize, opI32Sub)
	})
}

// backward emits a loop over the chunks in descending order.
func (w *writer) backward(instruction ...byte) {
	w.chunkLoop(func() {
		w.step(paramSize, opI32Sub)
		for p := uint64(paramTo); p <= paramFrom; p++ {
			w.opIndex(opLocalGet, p)
			w.opIndex(opLocalGet, paramSize)
			w.op(opI32Add)
		}
		w.constI32(chunkBytes)
		w.op(instruction...)
	})
}

// chunkLoop emits a loop that runs until at most one chunk is left.
func (w *writer) chunkLoop(work func()) {
	w.op(opLoop, blockEmpty)
	w.charge(chunkBytes >> bytesShift)
	w.opIndex(opCall, w.yield)
	work()
	w.opIndex(opLocalGet, paramSize)
	w.constI32(chunkBytes)
	w.op(opI32GtU)
	w.opIndex(opBrIf, 0)
	w.op(opEnd)
}

// step emits code that adjusts a parameter by chunkBytes.
func (w *writer) step(param uint64, op byte) {
	w.opIndex(opLocalGet, param)
	w.constI32(chunkBytes)
	w.op(op)
	w.opIndex(opLocalSet, param)
}
