package laws

import (
	"slices"
	"strings"
)

// expr is an input or a merge of expressions.
type expr struct {
	leaf int    // index of the input, if args is nil
	args []expr // two or more operands of a merge
}

func leaf(i int) expr { return expr{leaf: i} }

func f(args ...expr) expr { return expr{args: args} }

// String writes the inputs as a, b, c and so on, and a merge as f(...).
func (e expr) String() string {
	if e.args == nil {
		return string(rune('a' + e.leaf))
	}
	parts := make([]string, len(e.args))
	for i, a := range e.args {
		parts[i] = a.String()
	}
	return "f(" + strings.Join(parts, ",") + ")"
}

// rename maps input i to to[i], and drops it if that is negative. Like the store, it removes
// duplicate inputs from a merge. A merge with one remaining operand becomes that operand.
func (e expr) rename(to []int) (expr, bool) {
	if e.args == nil {
		return leaf(to[e.leaf]), to[e.leaf] >= 0
	}
	var args []expr
	var seen []int
	for _, a := range e.args {
		r, ok := a.rename(to)
		if !ok || (r.args == nil && slices.Contains(seen, r.leaf)) {
			continue
		}
		if r.args == nil {
			seen = append(seen, r.leaf)
		}
		args = append(args, r)
	}
	switch len(args) {
	case 0:
		return expr{}, false
	case 1:
		return args[0], true
	}
	return f(args...), true
}

// merges counts the calls of the module.
func (e expr) merges() int {
	n := 0
	for _, a := range e.args {
		n += a.merges()
	}
	if e.args != nil {
		n++
	}
	return n
}

// equation is a pair of expressions that must evaluate to the same bytes.
type equation struct{ left, right expr }

// law returns the law that q expresses. Identical sides express determinism.
func (q equation) law() string {
	right := q.right.String()
	switch {
	case q.left.String() == right:
		return Deterministic
	case flat(q.left) && flat(q.right):
		return Commutative
	case slices.ContainsFunc(q.left.args, func(a expr) bool { return a.String() == right }):
		return Idempotent
	}
	return Associative
}

func flat(e expr) bool {
	return !slices.ContainsFunc(e.args, func(a expr) bool { return a.args != nil })
}

func (q equation) String() string { return q.left.String() + " = " + q.right.String() }

// allOrders is the largest number of siblings that are tested in every order, and allSplits the
// largest number that are tested in every grouping.
const (
	allOrders = 4
	allSplits = 5
)

// leaves returns the expressions for k inputs.
func leaves(k int) []expr {
	all := make([]expr, k)
	for i := range all {
		all[i] = leaf(i)
	}
	return all
}

// commutations returns equations which state that the order of k inputs does not matter.
func commutations(k int) (out []equation) {
	all := leaves(k)
	whole := f(all...)
	if k <= allOrders {
		for _, p := range orders(k) {
			out = append(out, equation{f(p...), whole})
		}
	} else {
		out = append(out, reversal(k))
	}
	return out
}

// reversal returns the equation which states that k inputs give the same in reverse order.
func reversal(k int) equation {
	back := leaves(k)
	slices.Reverse(back)
	return equation{f(back...), f(leaves(k)...)}
}

// equations returns the equations for k inputs. A violation is attributed to the law of the first
// equation that fails. Commutativity therefore comes first, because an order-dependent merge would
// fail the other equations too.
func equations(k int) []equation {
	all := leaves(k)
	whole := f(all...)
	out := commutations(k)
	for _, blocks := range splits(k) {
		args := make([]expr, len(blocks))
		for i, b := range blocks {
			args[i] = f(b...)
			if len(b) == 1 {
				args[i] = b[0]
			}
		}
		out = append(out, equation{f(args...), whole})
		back := slices.Clone(args)
		slices.Reverse(back)
		out = append(out, equation{f(back...), whole})
	}
	for _, x := range all {
		out = append(out, equation{f(whole, x), whole}, equation{f(x, whole), whole})
	}
	out = append(out, equation{f(whole, whole), whole})
	for i := 1; i < k-1; i++ { // two nodes merged overlapping sets
		out = append(out, equation{f(f(all[:i+1]...), f(all[i:]...)), whole})
	}
	if k > 3 { // one at a time
		chain := all[0]
		for _, x := range all[1:] {
			chain = f(chain, x)
		}
		out = append(out, equation{chain, whole})
	}
	return out
}

// orders returns all permutations of k inputs except the identity.
func orders(k int) [][]expr {
	out := [][]expr{{}}
	for i := range k {
		var longer [][]expr
		for at := i; at >= 0; at-- {
			for _, p := range out {
				longer = append(longer, slices.Insert(slices.Clone(p), at, leaf(i)))
			}
		}
		out = longer
	}
	return out[1:]
}

// splits returns all ways to divide k inputs into groups, except a single group and k groups of one.
func splits(k int) [][][]expr {
	out := [][][]expr{{}}
	for i := range k {
		var more [][][]expr
		for _, blocks := range out {
			for j := range blocks {
				with := slices.Clone(blocks)
				with[j] = append(slices.Clone(with[j]), leaf(i))
				more = append(more, with)
			}
			more = append(more, append(slices.Clone(blocks), []expr{leaf(i)}))
		}
		out = more
	}
	return slices.DeleteFunc(out, func(blocks [][]expr) bool { return len(blocks) == 1 || len(blocks) == k })
}
