package fuel

// charges decides where a function deducts fuel, and returns the amount to deduct on entry.
//
// It visits the nodes in reverse and tracks the price of the longest path to the next charge or the
// function's end. One pass is enough: the targets of forward branches have already been visited, and
// backward branches reach a loop head, which has its own charge.
//
// units holds the price of each small function (see smallUnits), indexed by body. If split is false,
// the longer path of a branch never gets its own charge.
func (f *flow) charges(units []int64, imported int, split bool) int64 {
	at := int64(0) // price from here to the next charges
	for i := len(f.nodes) - 1; i >= 0; i-- {
		n := &f.nodes[i]
		n.charge = 0
		at = f.priceBefore(n, at, split)
		switch n.kind {
		case nodeCall:
			at += callPrice(int(n.a), units, imported)
		case nodeCallIndirect:
			at += priceIndirect + smallUnits
		case nodeBulk:
			at += priceBulk
			if n.aux == opMemoryGrow {
				at += priceGrow
			}
		}
		at += int64(n.run)
	}
	return at
}

// longUnits is the approximate maximum price between fuel checks in code with calls or bulk
// instructions.
const longUnits = 1 << 16

func callPrice(function int, units []int64, imported int) int64 {
	if function < imported {
		return priceHost
	}
	return priceCall + units[function-imported]
}

// priceBefore returns the fuel that must have been prepaid when execution reaches n, given the fuel
// that the code after n needs up to the next charge. It also sets n.charge.
func (f *flow) priceBefore(n *node, after int64, split bool) int64 {
	switch n.kind {
	case nodeLoop:
		if n.flags&flagDispatch == 0 {
			n.charge = int32(after)
		}
		return 0
	case nodeEnd:
		return f.priceBeforeEnd(n, after)
	case nodeElse:
		f.nodes[n.a].elsePrice = int32(after)
		return f.targetPrice(n.a)
	case nodeIf:
		return f.priceBeforeIf(n, after, split)
	case nodeBranch:
		return f.targetPrice(n.a)
	case nodeBranchIf:
		taken := f.targetPrice(n.a)
		if split && after > taken+splitUnits {
			n.charge = int32(after - taken)
			return taken
		}
		return max(taken, after)
	case nodeBranchTable, nodeReturn, nodeUnreachable:
		// Nothing needs to be prepaid: execution either leaves the function or continues at a target
		// that has its own charge.
		return 0
	case nodeCall, nodeCallIndirect, nodeBulk:
		if after > longUnits {
			n.charge, n.flags = int32(after), n.flags|flagLong
			return 0
		}
	}
	return after
}

// targetPrice returns the fuel that must be prepaid for a branch to the block that starts at node
// opener. It is 0 for a loop, which charges each iteration itself.
func (f *flow) targetPrice(opener int32) int64 {
	if n := &f.nodes[opener]; n.kind != nodeLoop {
		return int64(n.endPrice)
	}
	return 0
}

func (f *flow) priceBeforeEnd(n *node, after int64) int64 {
	opener := &f.nodes[n.a]
	if n.a == 0 {
		opener.endPrice = 0
		return 0
	}
	if opener.kind != nodeLoop && opener.flags&flagTable != 0 {
		n.charge = int32(after) + opener.extra
		after = 0
	}
	opener.endPrice = int32(after)
	return after
}

// priceBeforeIf is like priceBefore, but for an if.
func (f *flow) priceBeforeIf(n *node, then int64, split bool) int64 {
	otherwise := int64(n.endPrice)
	where := n.a // the node at which the else path can be charged
	if n.b != 0 {
		otherwise, where = int64(n.elsePrice), n.b
	}
	switch {
	case split && then > otherwise+splitUnits:
		n.charge = int32(then - otherwise)
		return otherwise
	case split && otherwise > then+splitUnits && (n.b != 0 || n.flags&flagThenExits != 0):
		f.nodes[where].charge += int32(otherwise - then)
		return then
	}
	return max(then, otherwise)
}

// smallUnits returns the price of the function in m.flow if it is small, or else 0. A small function
// is short and has no calls, loops, br_table or bulk instructions. Its callers pay its fuel.
func (m *module) smallUnits() int64 {
	f := &m.flow
	if m.c.err != nil || f.calls || f.hosts || f.loops || f.bulks || len(f.targets) > 0 {
		return 0
	}
	if units := f.charges(nil, 0, false); units <= smallUnits {
		return max(units, 1)
	}
	return 0
}
