package laws

import (
	"bytes"
	"cmp"
	"context"
	"iter"
	"slices"
	"strconv"
)

// Bounds on the search for a small counterexample.
const (
	maxShrinkTests = 2_000
	// repeats is the number of times that a merge is repeated to detect nondeterminism. Go, for
	// example, starts iterating a small map at one of eight positions.
	repeats = 64
	// initialRepeats is the higher number of repetitions that isolateNondeterminism uses.
	initialRepeats = 256
)

// shrink minimizes a counterexample while it still breaks the same kind of law. In order, it
// prefers fewer siblings, no ancestor, distinct timestamps, one content type, fewer merges, and
// shorter and simpler values. It stops at its timeout. The result has failed at least twice.
func (c *checker) shrink(t testCase) testCase {
	ctx := c.ctx
	defer func() { c.ctx = ctx }()
	var cancel context.CancelFunc
	c.ctx, cancel = context.WithTimeout(ctx, c.opts.Budget/4)
	defer cancel()
	c.done = nil
	if t.change != nil {
		return t // it is small already
	}
	if t.oneSided && max(len(t.inputs[0].bytes), len(t.ancestor.bytes)) <= maxExcerptBytes {
		return t // a mangled value breaks this law for other reasons, which would mislead the author
	}
	test := c.unequal
	found := t
	if t.nondeterministic {
		test = func(q *testCase) bool { return c.resultVaries(q, repeats) }
		found = c.isolateNondeterminism(t)
	}
	canonical := t.differsOnlyInEncoding()
	broken := func(q *testCase) bool {
		return q.valid() && test(q) && (t.nondeterministic || q.differsOnlyInEncoding() == canonical)
	}
	tests := 0
	for again := true; again; {
		again = false
		for q := range found.smaller {
			tests++
			if tests > maxShrinkTests || c.ctx.Err() != nil {
				break
			}
			if q.size().compare(found.size()) >= 0 {
				continue
			}
			if broken(&q) {
				found, again = q, true
				break
			}
		}
	}
	// Confirm the result, or else fall back to the original counterexample.
	if t.nondeterministic {
		return found // two different outputs are sufficient proof
	}
	if !broken(&found) {
		return t
	}
	if t.oneSided {
		return found
	}
	if last, err := c.confirm(found); err == nil && last.nondeterministic {
		return c.shrink(last)
	}
	return found
}

func (c *checker) unequal(t *testCase) bool { return c.test(t) == nil && !t.l.equal(t.r) }

// resultVaries repeats a merge and reports whether its result changed.
func (c *checker) resultVaries(t *testCase, repeats int) bool {
	first, err := c.eval(t.left, t.inputs, t.ancestor)
	if err != nil {
		return false
	}
	for range repeats {
		next, err := c.eval(t.left, t.inputs, t.ancestor)
		if err != nil {
			return false
		}
		if !next.equal(first) {
			t.l, t.r = first, next
			return true
		}
	}
	return false
}

// isolateNondeterminism finds the single nondeterministic merge in a nested expression. It returns
// t if it finds none.
func (c *checker) isolateNondeterminism(t testCase) testCase {
	var search func(e expr) (value, *testCase)
	search = func(e expr) (value, *testCase) {
		if e.args == nil {
			return t.inputs[e.leaf], nil
		}
		one := testCase{ancestor: t.ancestor, nondeterministic: true}
		var args []expr
		for i, a := range e.args {
			v, found := search(a)
			if found != nil {
				return v, found
			}
			one.inputs, args = append(one.inputs, v), append(args, leaf(i))
		}
		one.equation = equation{f(args...), f(args...)}
		if one.valid() && c.resultVaries(&one, initialRepeats) {
			return value{}, &one
		}
		v, err := c.run(t.ancestor, one.inputs)
		if err != nil {
			return v, &t
		}
		return v, nil
	}
	if _, found := search(t.left); found != nil {
		return *found
	}
	return t
}

// differsOnlyInEncoding reports whether the results are equal as JSON but not as bytes.
func (t testCase) differsOnlyInEncoding() bool {
	return !t.l.deleted && !t.r.deleted && !bytes.Equal(t.l.bytes, t.r.bytes) && sameJSON(t.l.bytes, t.r.bytes)
}

// valid reports whether t is a meaningful test, that is, the store could make these calls and would
// need equal results. Both sides must be merges, and the inputs must be distinct.
func (t testCase) valid() bool {
	if t.oneSided {
		return t.ancestor != nil && !t.inputs[0].deleted && !t.inputs[0].sameBytes(*t.ancestor)
	}
	if t.left.args == nil || t.right.args == nil || (!t.nondeterministic && t.law() == Deterministic) {
		return false
	}
	for i, v := range t.inputs {
		if slices.ContainsFunc(t.inputs[:i], v.sameBytes) {
			return false
		}
	}
	return true
}

// tied reports whether all inputs have the same timestamp.
func (t testCase) tied() bool {
	return !slices.ContainsFunc(t.inputs, func(v value) bool { return v.timeMs != t.inputs[0].timeMs })
}

// withDistinctTimes gives each input its own timestamp.
func (t testCase) withDistinctTimes() testCase {
	t.inputs = slices.Clone(t.inputs)
	for i, v := range t.inputs {
		t.inputs[i].timeMs = uint64(i + 1)
		if !v.deleted {
			t.inputs[i].timeMs = newValue(v.bytes).timeMs
		}
	}
	return t
}

// mixed reports whether the inputs have different content types.
func (t testCase) mixed() bool {
	return slices.ContainsFunc(t.inputs, func(v value) bool { return !v.deleted && v.ctype != t.contentType() })
}

// contentType returns the content type of the first input that is not a delete.
func (t testCase) contentType() string {
	for _, v := range t.inputs {
		if !v.deleted {
			return v.ctype
		}
	}
	return ""
}

// withOneContentType gives the inputs one content type.
func (t testCase) withOneContentType() testCase {
	ctype := t.contentType()
	t.inputs = slices.Clone(t.inputs)
	for i, v := range t.inputs {
		if !v.deleted {
			t.inputs[i].ctype = ctype
		}
	}
	return t
}

// shrunkTo is withBytes, but keeps a timestamp that was not derived from v's bytes.
func (v value) shrunkTo(b []byte) value {
	w := v.withBytes(b)
	if v.timeMs != newValue(v.bytes).timeMs {
		w.timeMs = v.timeMs
	}
	return w
}

// caseSize is the size of a counterexample, compared lexicographically.
type caseSize []int

func (s caseSize) compare(o caseSize) int { return slices.CompareFunc(s, o, cmp.Compare[int]) }

func (t testCase) size() caseSize {
	s := caseSize{len(t.inputs), 0, 0, 0, t.left.merges() + t.right.merges(), 0, 0}
	all := t.inputs
	if t.ancestor != nil {
		s[1] = 1
		all = append(slices.Clone(all), *t.ancestor)
	}
	if t.tied() {
		s[2] = 1
	}
	if t.mixed() {
		s[3] = 1
	}
	for _, v := range all {
		s[5] += len(v.bytes)
		for _, ch := range v.bytes {
			s[6] += int(ch)
		}
	}
	return s
}

// smaller is an iter.Seq of candidates to replace t, with the largest reductions first.
func (t testCase) smaller(yield func(testCase) bool) {
	for i := range t.inputs {
		for as := -1; as < len(t.inputs); as++ { // drop it, or substitute another input
			if q, ok := t.without(i, as); ok && !yield(q) {
				return
			}
		}
	}
	if t.ancestor != nil {
		q := t
		q.ancestor = nil
		if !yield(q) {
			return
		}
	}
	if (t.tied() && !yield(t.withDistinctTimes())) || (t.mixed() && !yield(t.withOneContentType())) {
		return
	}
	if !t.nondeterministic && !t.oneSided {
		for _, eq := range t.laws() {
			q := t
			q.equation = eq
			if !yield(q) {
				return
			}
		}
	}
	for i, v := range t.inputs {
		for b := range smallerBytes(v) {
			q := t
			q.inputs = slices.Clone(t.inputs)
			q.inputs[i] = v.shrunkTo(b)
			if !yield(q) {
				return
			}
		}
	}
	if t.ancestor == nil {
		return
	}
	for b := range smallerBytes(*t.ancestor) {
		q := t
		q.ancestor = new(newValue(b))
		if !yield(q) {
			return
		}
	}
}

// without removes input i from the equation. If as is not negative, that input replaces it.
func (t testCase) without(i, as int) (testCase, bool) {
	if i == as || len(t.inputs) < 3 {
		return t, false
	}
	to := make([]int, len(t.inputs))
	next := 0
	for j := range to {
		to[j] = next
		if j != i {
			next++
		}
	}
	to[i] = -1
	if as >= 0 {
		to[i] = to[as]
	}
	q := t
	q.inputs = slices.Delete(slices.Clone(t.inputs), i, i+1)
	left, ok := t.left.rename(to)
	right, ok2 := t.right.rename(to)
	q.equation = equation{left, right}
	return q, ok && ok2
}

// smallerBytes yields shorter or simpler variants of v. JSON stays valid.
func smallerBytes(v value) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		if v.deleted {
			return
		}
		if t, err := parseTree(v.bytes); err == nil {
			smallerTrees(t, yield)
			return
		}
		for n := len(v.bytes); n > 0; n /= 2 {
			for at := 0; at+n <= len(v.bytes); at += n {
				if !yield(slices.Delete(bytes.Clone(v.bytes), at, at+n)) {
					return
				}
			}
		}
		for i, ch := range v.bytes[:min(len(v.bytes), 256)] {
			for _, plain := range []byte("01ab") {
				if plain >= ch || !isWord(ch) {
					continue
				}
				b := bytes.Clone(v.bytes)
				b[i] = plain
				if !yield(b) {
					return
				}
			}
		}
	}
}

func isWord(ch byte) bool {
	return (ch >= '0' && ch <= '9') || (ch >= 'a' && ch <= 'z') || (ch >= 'A' && ch <= 'Z')
}

// maxShrinkNodes bounds the nodes of a value that are simplified one by one.
const maxShrinkNodes = 512

func smallerTrees(t *tree, yield func([]byte) bool) {
	if !yield(t.append(nil)) { // first try the same value without white space
		return
	}
	nodes := t.nodes()
	for i := range nodes[:min(len(nodes), maxShrinkNodes)] {
		for change := range simpler(nodes[i]) {
			c := t.clone()
			change(c.nodes()[i])
			if !yield(c.append(nil)) {
				return
			}
		}
	}
}

// simpler yields functions that each simplify a copy of n.
func simpler(n *tree) iter.Seq[func(*tree)] {
	return func(yield func(func(*tree)) bool) {
		children := len(n.children)
		half := min(len(n.fields), children/2)
		// Try the largest reductions first: keep only one half of the children.
		if children > 3 && (!yield(func(n *tree) { n.children, n.fields = n.children[:children/2], n.fields[:half] }) ||
			!yield(func(n *tree) { n.children, n.fields = n.children[children/2:], n.fields[half:] })) {
			return
		}
		for j := range min(children, maxShrinkNodes) {
			if !yield(func(n *tree) { n.drop(j) }) || !yield(func(n *tree) { *n = *n.children[j] }) {
				return
			}
		}
		for j, name := range n.fields {
			for _, s := range smallerTexts(name) {
				if !yield(func(n *tree) { n.fields[j] = s }) {
					return
				}
			}
		}
		var texts []string
		switch n.kind {
		case '"':
			texts = smallerTexts(n.text)
		case '0':
			texts = smallerNumbers(n.text)
		}
		for _, s := range texts {
			if !yield(func(n *tree) { n.text = s }) {
				return
			}
		}
	}
}

func smallerTexts(s string) []string {
	if len(s) > 1 {
		r := []rune(s)
		return []string{"a", "b", string(r[:len(r)/2]), string(r[1:]), string(r[:len(r)-1])}
	}
	return []string{"a", "b", "c"}
}

func smallerNumbers(s string) []string {
	out := []string{"0", "1", "2", "3"}
	if n, err := strconv.ParseInt(s, 10, 64); err == nil {
		return append(out, strconv.FormatInt(n/2, 10), strconv.FormatInt(n-1, 10))
	}
	if x, err := strconv.ParseFloat(s, 64); err == nil {
		out = append(out, strconv.FormatFloat(x, 'f', 0, 64))
	}
	return out
}
