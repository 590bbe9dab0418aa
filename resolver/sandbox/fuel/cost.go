package fuel

// The time to compile a function grows with the square of the number of basic blocks, and with the
// number of values that are live across them. Measurements of worst cases on wazero v1.12.0:
//
//	8000 x `if end` 0.9 s, 8000 x `i32.const br_if` 0.6 s, 2500 x memory.fill 0.6 s
//	1000 locals live across 2000 loops with a call 6 s, 100 locals 0.3 s
//	5000 locals live across 5000 calls 5 s
//
// A function therefore takes at most about weight*weight + 700*alive nanoseconds, with the fields
// of cost. Real code takes far less, because most of its values are short-lived.
const (
	weightBlock  = 2
	weightBranch = 4
	weightBulk   = 10
	aliveNs      = 700
)

// cost estimates the compile time and frame size of one function.
type cost struct {
	types  []Signature
	locals int64 // includes mutable globals, which are reloaded after each call
	weight int64
	alive  int64 // sum of the live values at each block (times its weight) and each call
	height int64 // upper bound on the operand stack height
	bases  []frame
	// spillSlots counts the values that may be spilled to the frame; see countSpills. spilledHeight
	// is the number of values at the bottom of the operand stack that are already counted.
	spillSlots, spilledHeight int64
}

// countSpills counts the values pushed since its last call that are still on the operand stack.
//
// The compiler allocates a permanent frame slot for each live value that it evicts from a register:
// around calls, at the end of a block, and under register pressure. Under pressure it evicts the
// value that is needed last, so never one that is consumed within spillInterval instructions.
func (c *cost) countSpills() {
	c.spillSlots += max(c.height-c.spilledHeight, 0)
	c.spilledHeight = c.height
}

// frame is a block that is open.
type frame struct {
	base            int64 // height below its parameters
	params, results int64
}

// at adds the compile cost of the basic blocks that begin at the current instruction. weight is
// weightBlock, weightBranch or weightBulk.
func (c *cost) at(weight int64) {
	c.weight += weight
	c.alive += weight * (c.locals + c.height)
}

// countCall accounts for a call, which spills all live values.
func (c *cost) countCall() { c.alive += c.locals + c.height }

// ns estimates the worst-case compile time of the instructions read so far.
func (c *cost) ns() int64 { return c.weight*c.weight + aliveNs*c.alive }

// arity counts the parameters and results of a function type.
func (c *cost) arity(t int64) (params, results int64) {
	if t < 0 || t >= int64(len(c.types)) {
		return 0, 0 // refused elsewhere
	}
	p, r := c.types[t].split()
	return int64(len(p)), int64(len(r))
}

// open enters a block. blockType is as in the binary format: a type index if it is not negative, and
// otherwise a single result type or none.
func (c *cost) open(blockType int64) {
	f := frame{}
	if blockType >= 0 {
		f.params, f.results = c.arity(blockType)
	} else if blockType != -64 { // 0x40: none
		f.results = 1
	}
	f.base = max(c.height-f.params, 0)
	c.bases = append(c.bases, f)
}

// enterElse begins the else arm of an if.
func (c *cost) enterElse() {
	if n := len(c.bases); n > 0 {
		c.height = c.bases[n-1].base + c.bases[n-1].params
	}
}

// close leaves the innermost block.
func (c *cost) close() {
	if n := len(c.bases); n > 0 {
		c.height = c.bases[n-1].base + c.bases[n-1].results
		c.bases = c.bases[:n-1]
	}
}

// leave resets the stack height after an unconditional jump.
func (c *cost) leave() {
	c.height = 0
	if n := len(c.bases); n > 0 {
		c.height = c.bases[n-1].base
	}
}

func (c *cost) push(n int64) {
	c.height = max(c.height+n, 0)
	c.spilledHeight = min(c.spilledHeight, max(c.height-1, 0)) // the top may be a result
}

// stackEffect returns the change in stack height for a one-byte opcode other than control flow and
// calls.
func stackEffect(op byte) int64 {
	switch {
	case op == 0x20, op == opGlobalGet, op == 0x3f, op >= opI32Const && op <= opF64Const, op == opRefNull, op == opRefFunc:
		return 1
	case op == 0x1b, op == 0x1c, op == 0x26, op >= 0x36 && op <= 0x3e:
		return -2
	case op == 0x1a, op == 0x21, op == 0x24:
		return -1
	case op >= 0x46 && op <= 0x66 && op != 0x50: // comparisons
		return -1
	case op >= 0x6a && op <= 0x78, op >= 0x7c && op <= 0x8a, op >= 0x92 && op <= 0x98, op >= 0xa0 && op <= 0xa6:
		return -1 // arithmetic with two operands
	default:
		return 0
	}
}

// stackEffectFC is like stackEffect, but for opcodes with the 0xFC prefix.
func stackEffectFC(op uint32) int64 {
	switch {
	case op == 8, op == 10, op == 11, op == 12, op == 14, op == 17:
		return -3
	case op == 15:
		return -1
	case op == 16:
		return 1
	default:
		return 0
	}
}

// stackEffectFD is like stackEffect, but for vector opcodes. Most arithmetic is treated as unary,
// because overestimating the height is safe.
func stackEffectFD(op uint32) int64 {
	switch {
	case op == opV128Const:
		return 1
	case op == 11:
		return -2
	case op >= 35 && op <= 76, op >= 78 && op <= 81:
		return -1
	default:
		return 0
	}
}
