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

// invention makes siblings that nobody wrote, as people's data vary; fewer than two if the module accepts none. Or it
// finds a violation by itself.
type invention func(c *checker, n int) ([]value, *finding)

// inventions are what the rounds after the real ones take, in turn.
func inventions() []invention {
	return []invention{
		(*checker).numbers, varied(otherCase), (*checker).long, varied(plain), (*checker).anything,
		varied(otherSpaces), varied(otherSpelling), (*checker).anything, varied(otherCase),
		(*checker).long, varied(plain), (*checker).anything, (*checker).texts, (*checker).anything,
	}
}

// anything takes values of the pool, of which some are mutated.
func (c *checker) anything(n int) ([]value, *finding) {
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

// varied takes a value beside one in which some texts or numbers are written differently.
func varied(edit func(c *checker, t *tree) bool) invention {
	return func(c *checker, n int) ([]value, *finding) {
		v := c.pool[n%c.samples]
		const tries = 8
		for try := range tries {
			w := v.rewritten(c.edited(v.bytes, try, edit))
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
		return c.anything(n)
	}
}

// edited changes about half of the texts and numbers in a value, and in later tries one of them, names of fields included.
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

// otherCase writes a text's first letter, or all of it, in the other case; in a value that is no JSON any one letter.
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
	if r[from+i] = swap(r[from+i]); t.kind != 'b' && c.rng.IntN(4) == 0 {
		r = []rune(strings.ToUpper(t.text))
	}
	same := string(r) == t.text
	t.text = string(r)
	return !same
}

// plain makes a number 0, or 7 so that some are equal, and a text empty.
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

// otherSpaces adds a space at the end, at the start, or where there is one.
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
	if t.text += ".0"; c.rng.IntN(2) == 0 {
		t.text = strings.TrimSuffix(t.text, ".0") + "e0"
	}
	return true
}

// maxLongListFuel is the cost of one merge above which a script gets shorter lists. A round repeats
// the merge about ten times, and a slow script would otherwise use up the time of the check.
const maxLongListFuel = 150_000_000

// long makes two lists, of a list or a map in a value, that are longer than people try by hand, and have a part in common.
func (c *checker) long(n int) ([]value, *finding) {
	size := []int{150, 700}[n%2]
	const tries = 6
	for try := range tries {
		if c.maxListLength > 0 {
			size = min(size, c.maxListLength)
		}
		v := c.pool[(n+try)%c.samples]
		at := c.rng.IntN(1 << 16)
		a, b := v.rewritten(longer(v.bytes, at, 0, size, try%2 == 1)), v.rewritten(longer(v.bytes, at, size*2/3, size, try%2 == 1))
		if a.sameBytes(b) {
			continue
		}
		_, err := c.run(nil, []value{a, b})
		if c.o.lastFuel != nil && *c.o.lastFuel > maxLongListFuel {
			c.maxListLength = size/4 + 1
		} else if err == nil {
			return []value{a, b}, nil
		}
	}
	return c.anything(n)
}

// longer fills one list or map of a value with elements like those that it has, numbered from one number on.
func longer(b []byte, at, from, size int, ties bool) []byte {
	t, err := parseTree(b)
	if err != nil {
		return longerText(b, from, size)
	}
	var lists []*tree
	for _, n := range t.nodes() {
		if n.kind == '[' && len(n.kids) > 0 || n.kind == '{' && len(n.kids) > 0 && n != t {
			lists = append(lists, n)
		}
	}
	if len(lists) == 0 {
		return b
	}
	list := lists[at%len(lists)]
	kids, fields := list.kids, list.fields
	list.kids, list.fields = nil, nil
	for i := from; i < from+size; i++ {
		kid := kids[i%len(kids)].clone()
		for _, n := range kid.nodes() {
			switch {
			case n.kind == '"':
				n.text += strconv.Itoa(i)
			case n.kind == '0' && (ties && n != kid):
				n.text = strconv.Itoa(i % 7)
			case n.kind == '0':
				n.text = strconv.Itoa(i + 1)
			}
		}
		if list.kids = append(list.kids, kid); list.kind == '{' {
			list.fields = append(list.fields, fields[i%len(fields)]+strconv.Itoa(i))
		}
	}
	return t.append(nil)
}

// longerText repeats what stands between line ends, or else commas, with numbers.
func longerText(b []byte, from, size int) []byte {
	separator := []byte("\n")
	if !bytes.Contains(b, separator) {
		separator = []byte(",")
	}
	last := bytes.HasSuffix(b, separator)
	parts := bytes.Split(bytes.TrimSuffix(b, separator), separator)
	var out [][]byte
	for i := from; i < from+size; i++ {
		out = append(out, strconv.AppendInt(slices.Clone(parts[i%len(parts)]), int64(i), 10))
	}
	if last {
		out = append(out, nil)
	}
	return bytes.Join(out, separator)
}

// maxPlaces bounds the places of a value at which numbers and texts are tried.
const maxPlaces = 8

// numbers tries integers that a floating-point or a 32-bit variable cannot hold.
func (c *checker) numbers(n int) ([]value, *finding) {
	return c.exact(n, '0', func(string) []string { return []string{"9007199254740993", "4294967301"} })
}

// texts tries what is not Unicode, half a surrogate pair, and a long text.
func (c *checker) texts(n int) ([]value, *finding) {
	return c.exact(n, '"', func(s string) []string {
		return []string{s + "\xe9", s + "\xed\xa0\xbd", strings.Repeat(s+" ", 1+600/(1+len(s))) + s}
	})
}

// exact puts others in the place of a value's numbers or texts, and tests that a merge leaves them as they are.
func (c *checker) exact(n int, kind byte, others func(string) []string) ([]value, *finding) {
	v := c.pool[n%c.samples]
	t, err := parseTree(v.bytes)
	if err != nil {
		if kind == '"' && len(v.bytes) > 0 {
			return nil, c.latin(v.rewritten(slices.Concat(v.bytes[:1], []byte("\xe9"), v.bytes[1:])))
		}
		return nil, nil
	}
	seen := make(map[string]bool)
	for i, node := range t.nodes() {
		at := t.place(i)
		if node.kind != kind || seen[at] || len(seen) >= maxPlaces {
			continue
		}
		seen[at] = true
		for _, text := range others(node.text) {
			w := t.clone()
			leaf := w.nodes()[i]
			leaf.text = text
			with := v.rewritten(w.append(nil))
			if broken := c.judgeKept(with, leaf); broken != nil {
				return nil, broken
			}
			if broken := c.undamaged([]value{with, v}); broken != nil {
				return nil, broken
			}
		}
	}
	return nil, nil
}

// latin tests that a text which is not UTF-8 is not made into one that is, by a merge with itself.
func (c *checker) latin(v value) *finding {
	out, err := c.run(nil, []value{v, v})
	if err != nil || out.deleted || len(out.bytes) == 0 || !utf8.Valid(out.bytes) {
		return nil
	}
	return &finding{inputs: []value{v}, l: out, r: v, change: &change{"", scalar(v.bytes), scalar(out.bytes)}}
}
