package laws

import (
	"fmt"
	"iter"
	"slices"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// Clients spell equal JSON in different ways, and so does the result of an earlier merge. A resolver that compares
// bytes takes that for a change, which then wins over a real one. So the check repeats some merges with one argument
// respelled, and expects the same data.

// maxSpellingTests limits the merges that are repeated, and maxSpellingTestsPerSample those of one sample.
const (
	maxSpellingTests          = 24
	maxSpellingTestsPerSample = 8
)

// spelling is a way to write JSON. The zero value has sorted fields, no spaces, and only the necessary escapes.
type spelling struct {
	name                     string
	spaces, reversed, escape bool
}

// apply returns v, which must be JSON, in this spelling.
func (s spelling) apply(v value) value {
	root, _ := parseLarge(v.bytes)
	v.bytes = s.append(nil, root)
	return v
}

func (s spelling) append(b []byte, t *tree) []byte {
	if t.kind == '"' && s.escape {
		return appendEscaped(b, t.text)
	}
	if t.isScalar() {
		return t.append(b)
	}
	comma, colon := ",", ":"
	if s.spaces {
		comma, colon = ", ", ": "
	}
	b = append(b, t.kind)
	for n, i := range s.order(t) {
		if n > 0 {
			b = append(b, comma...)
		}
		if t.kind == '{' {
			b = append(appendString(b, t.fields[i]), colon...)
		}
		b = s.append(b, t.children[i])
	}
	return append(b, t.kind+2) // in ASCII, '['+2 is ']' and '{'+2 is '}'
}

// order returns the indexes of the members of t. Fields with the same name keep their order, which decides their meaning.
func (s spelling) order(t *tree) []int {
	indexes := make([]int, len(t.children))
	for i := range indexes {
		indexes[i] = i
	}
	if t.kind == '{' {
		slices.SortStableFunc(indexes, func(i, j int) int {
			if s.reversed {
				i, j = j, i
			}
			return strings.Compare(t.fields[i], t.fields[j])
		})
	}
	return indexes
}

// appendEscaped writes a string with an escape for its first character. Python does that for é, and Go for <, but
// a sample need not have such characters.
func appendEscaped(b []byte, text string) []byte {
	first, size := utf8.DecodeRuneInString(text)
	if first == utf8.RuneError {
		return appendString(b, text)
	}
	b = append(b, '"')
	for _, unit := range utf16.AppendRune(nil, first) {
		b = fmt.Appendf(b, `\u%04x`, unit)
	}
	return append(b, appendString(nil, text[size:])[1:]...)
}

// mergeArguments are a base and two sides, or two siblings without an ancestor.
type mergeArguments []value

func (a mergeArguments) names() []string {
	if len(a) == 2 {
		return []string{"a", "b"}
	}
	return []string{"base", "older", "newer"}
}

func (c *checker) mergeOf(a mergeArguments) (value, error) {
	if len(a) == 2 {
		return c.run(nil, a)
	}
	return c.mergeInOrder(a[0], a[1], a[2])
}

// equalSiblings yields each sample twice. With different siblings, a resolver may rightly break a tie by their bytes.
func equalSiblings(bases []value) iter.Seq[mergeArguments] {
	return func(yield func(mergeArguments) bool) {
		for _, v := range bases[:min(len(bases), maxSelfMerges)] {
			if !yield(mergeArguments{v, v}) {
				return
			}
		}
	}
}

// conflictsOf yields merges in which the sides edit distant fields of a sample, so that there is no tie to break.
func (c *checker) conflictsOf(bases []value) iter.Seq[mergeArguments] {
	edited := func(base value, e edit) value {
		if e.action == removesField {
			return base.withField(e.field, nil)
		}
		others := c.alternatives(e.field)
		if len(others) == 0 {
			return base.withField(e.field, &tree{kind: '0', text: "1"})
		}
		return base.withField(e.field, others[len(others)-1]) // that of a sample, if there is one
	}
	return func(yield func(mergeArguments) bool) {
		// A merge3 breaks ties by time. This merge needs no invented value, and no second field.
		if c.opts.isMerge3() && len(bases) > 2 && !yield(slices.Clone(bases[:3])) {
			return
		}
		for _, base := range bases {
			edits := slices.DeleteFunc(editsOf(base), func(e edit) bool { return e.action == addsField })
			scalars := changedScalars(edits)
			for i := 0; i < len(edits); i += 1 + (len(edits)-1)/maxSpellingTestsPerSample {
				partners := partnersOf(edits[i], scalars)
				if len(partners) > 0 && !yield(mergeArguments{base, edited(base, edits[i]), edited(base, edit{field: partners[0]})}) {
					return
				}
			}
		}
	}
}

// findDependenceOnSpelling describes a merge that gives other data if an argument is respelled, or returns "".
func (c *checker) findDependenceOnSpelling(bases []value) string {
	merges := equalSiblings(bases)
	if c.opts.isMerge3() || c.report.ThreeWay() {
		merges = c.conflictsOf(bases)
	}
	all := spelling{name: "spaces, order of fields and escapes", spaces: true, reversed: true, escape: true}
	single := []spelling{{name: "spaces", spaces: true}, {name: "order of fields", reversed: true}, {name: "escapes", escape: true}}
	tests := 0
	for arguments := range merges {
		tests++
		if tests > maxSpellingTests || c.ctx.Err() != nil {
			break
		}
		for i, v := range arguments {
			arguments[i] = spelling{}.apply(v)
		}
		want, err := c.mergeOf(arguments)
		if err != nil || contentsOf(want.bytes) == nil {
			continue
		}
		for i := range arguments {
			finding := c.testSpelling(arguments, i, all, want)
			if finding == "" {
				continue
			}
			for _, s := range single {
				if simpler := c.testSpelling(arguments, i, s, want); simpler != "" {
					return simpler
				}
			}
			return finding
		}
	}
	return ""
}

// testSpelling repeats a merge with argument i respelled, and returns a finding unless the result has the data of want.
func (c *checker) testSpelling(uniform mergeArguments, i int, s spelling, want value) string {
	arguments := slices.Clone(uniform)
	arguments[i] = s.apply(arguments[i])
	got, err := c.mergeOf(arguments)
	result := excerptUpTo(got.bytes, "no value", maxExampleBytes)
	if err != nil {
		// A resolver that refuses the spelling altogether, for example because of a checksum, mistakes nothing for a change.
		if _, errAlone := c.mergeEqualValues(arguments[i]); errAlone != nil || isExhausted(err) || c.ctx.Err() != nil {
			return ""
		}
		result = "error: " + errorText(err)
	} else if equalJSON(got.bytes, want.bytes, normalNumber) {
		return ""
	}
	var example strings.Builder
	for j, name := range arguments.names() {
		fmt.Fprintf(&example, "  %-6s  %s\n", name, excerptUpTo(arguments[j].bytes, "no value", maxExampleBytes))
	}
	return fmt.Sprintf(dependsOnSpelling+"\n%s  result  %s\nIf %s is spelled like the rest, the result is\n          %s\n%s",
		s.name, &example, result, arguments.names()[i], excerptUpTo(want.bytes, "no value", maxExampleBytes),
		"Clients and earlier merges spell equal data in different ways, so changes can be lost. "+
			"Compare decoded values or canonical bytes (in Go, exact.Canonical; in Rust, dynamo::canonical_json).")
}
