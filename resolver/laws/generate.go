package laws

import (
	"bytes"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

// generator invents siblings that imitate the variation in real data. It returns fewer than two if
// the module accepts none. It may also return a counterexample directly.
type generator func(c *checker, n int) ([]value, *testCase)

// generators returns the generators that the later rounds cycle through.
func generators() []generator {
	return []generator{
		(*checker).numbers, varied(otherCase), (*checker).longLists, varied(plain), (*checker).randomInputs,
		varied(otherSpaces), varied(otherSpelling), (*checker).randomInputs, varied(otherCase),
		(*checker).longLists, varied(plain), (*checker).randomInputs, (*checker).texts, (*checker).randomInputs,
	}
}

// randomInputs picks values from the pool and mutates some of them.
func (c *checker) randomInputs(n int) ([]value, *testCase) {
	var out []value
	for i := range min(size(n), 3) {
		v := c.pool[c.rng.IntN(len(c.pool))]
		if i == 0 || c.rng.IntN(3) == 0 {
			v = c.mutated(v)
		}
		if !slices.ContainsFunc(out, v.sameBytes) {
			out = append(out, v)
		}
	}
	return out, nil
}

// varied returns a generator that pairs a sample with an edited copy.
func varied(edit func(c *checker, t *tree) bool) generator {
	return func(c *checker, n int) ([]value, *testCase) {
		v := c.pool[n%c.samples]
		const tries = 8
		for try := range tries {
			w := v.withBytes(c.edited(v.bytes, try, edit))
			if w.sameBytes(v) {
				continue
			}
			if _, err := c.run(nil, []value{w, v}); err != nil {
				continue
			}
			out := []value{v, w}
			if third := c.pool[c.rng.IntN(len(c.pool))]; n%2 == 0 && !slices.ContainsFunc(out, third.sameBytes) {
				out = append(out, third)
			}
			return out, nil
		}
		return c.randomInputs(n)
	}
}

// edited applies edit to about half of the strings and numbers in b. try is the number of earlier
// attempts: from the fifth attempt on, only one edit is made, and if try is odd, field names are
// edited too.
func (c *checker) edited(b []byte, try int, edit func(*checker, *tree) bool) []byte {
	t, err := parseTree(b)
	if err != nil {
		text := &tree{kind: 'b', text: string(b)}
		edit(c, text)
		return []byte(text.text)
	}
	nodes := t.nodes()
	c.rng.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	edits := 0
	for _, n := range nodes {
		switch {
		case try >= 4 && edits > 0:
		case try%2 == 1 && n.kind == '{' && len(n.fields) > 0:
			i := c.rng.IntN(len(n.fields))
			name := &tree{kind: '"', text: n.fields[i]}
			if edit(c, name) && !slices.Contains(n.fields, name.text) {
				n.fields[i] = name.text
				edits++
			}
		case n.kind != '"' && n.kind != '0':
		case (edits == 0 || c.rng.IntN(2) == 0) && edit(c, n):
			edits++
		}
	}
	return t.append(nil)
}

// otherCase changes the case of a string's first letter or of the whole string. In a non-JSON value
// it changes a random letter.
func otherCase(c *checker, t *tree) bool {
	if t.kind == '0' {
		return false
	}
	swap := func(r rune) rune {
		if unicode.IsLower(r) {
			return unicode.ToUpper(r)
		}
		return unicode.ToLower(r)
	}
	r := []rune(t.text)
	from := 0
	if t.kind == 'b' && len(r) > 0 {
		from = c.rng.IntN(len(r))
	}
	i := slices.IndexFunc(r[from:], unicode.IsLetter)
	if i < 0 {
		return false
	}
	r[from+i] = swap(r[from+i])
	if t.kind != 'b' && c.rng.IntN(4) == 0 {
		r = []rune(strings.ToUpper(t.text))
	}
	same := string(r) == t.text
	t.text = string(r)
	return !same
}

// plain empties a string, or sets a number to 0 or 7 to provoke ties.
func plain(c *checker, t *tree) bool {
	number := []string{"0", "7"}[c.rng.IntN(2)]
	switch {
	case t.kind == '0' && t.text != number:
		t.text = number
	case t.kind == '"' && t.text != "":
		t.text = ""
	default:
		return false
	}
	return true
}

// otherSpaces adds a space at the start, at the end or next to existing whitespace.
func otherSpaces(c *checker, t *tree) bool {
	if t.kind == '0' {
		return false
	}
	switch i := strings.IndexAny(t.text, " \n"); {
	case i >= 0 && c.rng.IntN(2) == 0:
		t.text = t.text[:i] + " " + t.text[i:]
	case c.rng.IntN(3) == 0:
		t.text = " " + t.text
	default:
		t.text += " "
	}
	return true
}

// otherSpelling writes a number with a fraction or an exponent, and a time in another zone.
func otherSpelling(c *checker, t *tree) bool {
	if moment, err := time.Parse(time.RFC3339Nano, t.text); err == nil {
		other := moment.In(time.FixedZone("", 2*60*60)).Format(time.RFC3339Nano)
		if other == t.text {
			other = moment.UTC().Format(time.RFC3339Nano)
		}
		t.text = other
		return true
	}
	if t.kind != '0' || strings.ContainsAny(t.text, ".eE") {
		return false
	}
	t.text += ".0"
	if c.rng.IntN(2) == 0 {
		t.text = strings.TrimSuffix(t.text, ".0") + "e0"
	}
	return true
}

// maxLongListFuel limits the fuel that a script may use on a merge of generated long lists. Above
// it, the check generates shorter lists. A round repeats the merge about ten times, so a slow script
// would otherwise use up the time of the check.
const maxLongListFuel = 150_000_000

// longLists generates two values with overlapping lists or maps, longer than typical samples.
func (c *checker) longLists(n int) ([]value, *testCase) {
	size := []int{150, 700}[n%2]
	const tries = 6
	for try := range tries {
		if c.maxListLength > 0 {
			size = min(size, c.maxListLength)
		}
		v := c.pool[(n+try)%c.samples]
		at := c.rng.IntN(1 << 16)
		a, b := v.withBytes(longer(v.bytes, at, 0, size, try%2 == 1)), v.withBytes(longer(v.bytes, at, size*2/3, size, try%2 == 1))
		if a.sameBytes(b) {
			continue
		}
		_, err := c.run(nil, []value{a, b})
		if c.opts.lastFuel != nil && *c.opts.lastFuel > maxLongListFuel {
			c.maxListLength = size/4 + 1
		} else if err == nil {
			return []value{a, b}, nil
		}
	}
	return c.randomInputs(n)
}

// maxLongListBytes ends a generated list early if its elements are large.
const maxLongListBytes = 512 << 10

// longer fills one list or map in b with size copies of its elements, numbered starting at from.
func longer(b []byte, at, from, size int, ties bool) []byte {
	t, err := parseTree(b)
	if err != nil {
		return longerText(b, from, size)
	}
	var lists []*tree
	for _, n := range t.nodes() {
		isCollection := n.kind == '[' || (n.kind == '{' && n != t)
		if isCollection && len(n.children) > 0 {
			lists = append(lists, n)
		}
	}
	if len(lists) == 0 {
		return b
	}
	list := lists[at%len(lists)]
	children, fields := list.children, list.fields
	list.children, list.fields = nil, nil
	for i, total := from, 0; i < from+size && total < maxLongListBytes; i++ {
		child := children[i%len(children)].clone()
		for _, n := range child.nodes() {
			switch {
			case n.kind == '"':
				n.text += strconv.Itoa(i)
			case n.kind == '0' && (ties && n != child):
				n.text = strconv.Itoa(i % 7)
			case n.kind == '0':
				n.text = strconv.Itoa(i + 1)
			}
		}
		list.children = append(list.children, child)
		total += len(child.append(nil))
		if list.kind == '{' {
			list.fields = append(list.fields, fields[i%len(fields)]+strconv.Itoa(i))
			total += len(fields[i%len(fields)])
		}
	}
	return t.append(nil)
}

// longerText is like the function longer, but for non-JSON text whose elements are separated by
// newlines or commas.
func longerText(b []byte, from, size int) []byte {
	separator := []byte("\n")
	if !bytes.Contains(b, separator) {
		separator = []byte(",")
	}
	last := bytes.HasSuffix(b, separator)
	parts := bytes.Split(bytes.TrimSuffix(b, separator), separator)
	var out [][]byte
	for i, total := from, 0; i < from+size && total < maxLongListBytes; i++ {
		out = append(out, strconv.AppendInt(slices.Clone(parts[i%len(parts)]), int64(i), 10))
		total += len(parts[i%len(parts)])
	}
	if last {
		out = append(out, nil)
	}
	return bytes.Join(out, separator)
}

// maxPaths limits the paths of a value at which substituteScalars tries replacements.
const maxPaths = 8

// numbers is a generator that tests whether merges preserve integers that do not fit in a float64 or
// in 32 bits. It leaves out floating-point fields.
func (c *checker) numbers(n int) ([]value, *testCase) {
	return c.substituteScalars(n, '0', func(string) []string { return []string{"9007199254740993", "4294967301"} })
}

// texts is a generator that tests whether merges preserve invalid UTF-8, a lone surrogate and a long
// string.
func (c *checker) texts(n int) ([]value, *testCase) {
	return c.substituteScalars(n, '"', func(s string) []string {
		return []string{s + "\xe9", s + "\xed\xa0\xbd", strings.Repeat(s+" ", 1+600/(1+len(s))) + s}
	})
}

// substituteScalars replaces a sample's numbers or strings, and tests that a merge preserves the
// replacements.
func (c *checker) substituteScalars(n int, kind byte, others func(string) []string) ([]value, *testCase) {
	v := c.pool[n%c.samples]
	t, err := parseTree(v.bytes)
	if err != nil {
		if kind == '"' && len(v.bytes) > 0 {
			return nil, c.checkInvalidUTF8(v.withBytes(slices.Concat(v.bytes[:1], []byte("\xe9"), v.bytes[1:])))
		}
		return nil, nil
	}
	fields := t.withFields()
	floats := c.floatPaths(fields)
	seen := make(map[pathID]bool)
	for i, node := range fields {
		at := node.path.id()
		isFloat := node.kind == '0' && floats[at]
		if node.kind != kind || isFloat || seen[at] || len(seen) >= maxPaths || c.ctx.Err() != nil {
			continue
		}
		seen[at] = true
		for _, text := range others(node.text) {
			w := t.clone()
			leaf := w.nodes()[i]
			leaf.text = text
			with := v.withBytes(w.append(nil))
			if broken := c.checkPreserved(with, newDatum(leaf)); broken != nil {
				return nil, broken
			}
			if broken := c.mergeAndCheckDamage([]value{with, v}); broken != nil {
				return nil, broken
			}
		}
	}
	return nil, nil
}

// floatPaths reports for the paths of some fields whether a sample has a number with a fraction or an exponent there.
// Such a field holds no IDs, so a resolver may read it as floating point.
func (c *checker) floatPaths(fields []field) map[pathID]bool {
	paths := make(map[pathID]bool)
	for _, f := range fields {
		paths[f.path.id()] = false
	}
	for _, v := range c.pool[:c.samples] {
		if c.ctx.Err() != nil {
			break
		}
		for _, f := range fieldsOf(v.bytes) {
			if _, isAsked := paths[f.path.id()]; isAsked && f.isFloat() {
				paths[f.path.id()] = true
			}
		}
	}
	return paths
}

// checkInvalidUTF8 tests that merging a value with itself does not replace invalid UTF-8.
func (c *checker) checkInvalidUTF8(v value) *testCase {
	out, err := c.run(nil, []value{v, v})
	if err != nil || out.deleted || len(out.bytes) == 0 || !utf8.Valid(out.bytes) {
		return nil
	}
	return &testCase{inputs: []value{v}, l: out, r: v, change: &change{before: newDatum(scalar(v.bytes)), after: newDatum(scalar(out.bytes))}}
}
