package plugins_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func TestArrays(t *testing.T) {
	const overlap = "refused: v: both sides changed the array at index "
	const moved = "refused: v: one side moved an element that the other side moved, removed or changed, at index "
	type merge3 struct{ o, a, b, want string }
	sequences := []merge3{
		{`["a","b","c"]`, `["A","b","c"]`, `["a","b","C"]`, `["A","b","C"]`},
		{`["a","b","c"]`, `["b","c"]`, `["a","b","c","d,\n"]`, `["b","c","d,\n"]`},
		{`["a","b","c"]`, `["A","b","c"]`, `["A","b","c","d"]`, `["A","b","c","d"]`},
		{`["a","b"]`, `["a","x"]`, `["a","y"]`, overlap + "1"},
		{`["a","b"]`, `["A","b"]`, `["a","B"]`, overlap + "0"},
		{`["a","b","c","d","e"]`, `["b","c","d","e","a"]`, `["b","c","a","d","e"]`, moved + "0"},
		{`["a","b","c","d","e"]`, `["b","c","d","e","a"]`, `["b","c","d","e"]`, moved + "0"},
		{`["a","b","c","d","e"]`, `["d","a","b","c","e"]`, `["a","b","c","e"]`, moved + "3"},
		{`["a","b","c","d","e"]`, `["A","b","c","d","e","a"]`, `["A","b","c","d","e"]`, moved + "0"},
		{`["a","b","c","d","e"]`, `["b","c","d","e","a"]`, `["A","b","c","d","e"]`, overlap + "0"},
		{`["a","b","c","d","e"]`, `["b","c","d","e","a"]`, `["a","b","C","d","e"]`, `["b","C","d","e","a"]`},
		{`["a","b","c","d","e"]`, `["b","c","d","e","a"]`, `["b","C","d","e","a"]`, `["b","C","d","e","a"]`},
		{`["a","b","c","d","e"]`, `["b","c","d","e","f"]`, `["b","c","d","e"]`, `["b","c","d","e","f"]`},
		{`[]`, `["a"]`, `["b"]`, overlap + "0"},
		{`["a"]`, `null`, `["a","b"]`, overlap + "0"},
		{`["a"]`, `null`, `[]`, `[]`},
		{`[]`, `null`, `["b"]`, `["b"]`},
		{`["1","0","0","0","0"]`, `["0","0","0","0","1"]`, `["1","0","7","0","0"]`, "refused: v: the changes can be read as moved"},
		{``, `["a","c"]`, `["a","b","c"]`, `["a","b","c"]`},
		{``, `["a"]`, `["b"]`, "refused: v: different arrays cannot be merged without their common ancestor"},
	}
	values := slices.Concat(sequences, []merge3{
		{`[1,2,3,4,5]`, `[2,3,4,5,6]`, `[1,2,9,4.0,5]`, `[2,9,4,5,6]`},
		{`[[[0,0],[9,0],[9,9],[0,9],[0,0]]]`, `[[[0,0],[7,0],[9,9],[0,9],[0,0]]]`, `[[[0,0],[9,0],[9,9],[0,8],[0,0]]]`, `[[[0,0],[7,0],[9,9],[0,8],[0,0]]]`},
		{`[0,[[1],[2]]]`, `[0,[[1],[3]]]`, `[0,[[1],[4]]]`, overlap + "1"},
		{`[0,[[1],[2],[3]]]`, `[0,[[2],[3],[1]]]`, `[0,[[2],[3]]]`, moved + "1"},
		{`[{"a":1},2,3]`, `[2,3,{"a":1}]`, `[2,3]`, moved + `0; use the rule "list by FIELD"`},
		{`[[1,2,3]]`, `[[0,2,3]]`, `[[1,2,4]]`, overlap + `0; use the rule "whole" or "latest" to keep one side`},
		{`[1]`, `[2]`, `[3]`, overlap + `0; use the rule "set" to keep the elements of both sides, or "whole" or "latest"`},
		{`[{"a":1,"b":1}]`, `[{"a":2,"b":1}]`, `[{"a":1,"b":2}]`, overlap + `0; use the rule "list by FIELD"`},
		{`[{"a":1},{},{"b":1}]`, `[{"a":2},{},{"b":1}]`, `[{"a":1},{}]`, `[{"a":2},{}]`},
	})
	r := newRuntime(t)
	for name, cases := range map[string][]merge3{
		"json-merge": values, `{"n":"sum"}`: values, `{"v":"changed"}`: values,
		`{"v":"text"}`: slices.Concat(sequences, []merge3{
			{`[1,2,3]`, `[0,2,3]`, `[1,2,4]`, "refused: v: the rule text needs strings, or arrays of strings"},
			{`"a"`, `["b"]`, `"c"`, "refused: v: the rule text needs strings"},
		}),
		`{"*.n":"sum"}`: sequences,
	} {
		m := loadAny(t, r, name)
		wrap := func(v string) string {
			if v == "" || strings.HasPrefix(v, "refused") {
				return v
			}
			return `{"v":` + v + "}"
		}
		for _, c := range cases {
			if got := mergeInOrder(t, m, wrap(c.o), wrap(c.a), wrap(c.b)); !strings.HasPrefix(got, wrap(c.want)) {
				t.Errorf("%s: merge(%s; %s, %s) = %s, want %s", name, c.o, c.a, c.b, got, c.want)
			}
		}
	}
}

// An array of lines merges exactly as the text with those lines does.
func TestArrayAgreesWithText(t *testing.T) {
	r := newRuntime(t)
	text, array := loadAny(t, r, `"text"`), loadAny(t, r, `"changed"`)
	rapid.Check(t, func(rt *rapid.T) {
		next := 0
		newLine := func() string { next++; return fmt.Sprintln("line", next) }
		base := make([]string, jsonGen{rt}.upTo(20))
		for i := range base {
			base[i] = newLine()
		}
		edit := func() []string {
			from := jsonGen{rt}.upTo(len(base))
			added := []string{newLine(), newLine()}[:jsonGen{rt}.upTo(2)]
			return append([]string{}, slices.Concat(base[:from], added, base[min(len(base), from+jsonGen{rt}.upTo(2)):])...)
		}
		a, b := edit(), edit()
		want, ok := mergeText(t, text, strings.Join(base, ""), strings.Join(a, ""), strings.Join(b, ""))
		got, err := mergeFrom(array, marshal(rt, base), marshal(rt, a), marshal(rt, b))
		if ok != (err == nil) || (ok && strings.Join(unmarshal[[]string](rt, got), "") != want) {
			rt.Fatalf("got %s, %v; as text %q, %v", got, err, want, ok)
		}
	})
}

// Elements that are overwritten must keep their index, however repetitive the array is.
func TestOverwrittenElementsDoNotMove(t *testing.T) {
	m := load(t, newRuntime(t), "json-merge")
	rapid.Check(t, func(t *rapid.T) {
		base := rapid.SliceOfN(rapid.IntRange(0, 1), 3, 12).Draw(t, "base")
		sides, want := [2][]int{slices.Clone(base), slices.Clone(base)}, slices.Clone(base)
		for i := range base {
			if side := (jsonGen{t}).upTo(5); side < 2 {
				want[i] = jsonGen{t}.upTo(2)
				sides[side][i] = want[i]
			}
		}
		doc := func(v []int) string { return `{"v":` + marshal(t, v) + "}" }
		if got, err := mergeFrom(m, doc(base), doc(sides[0]), doc(sides[1])); !refused(err) && got != doc(want) {
			t.Fatalf("merge(%v; %v) = %s, %v; want %v", base, sides, got, err, want)
		}
	})
}

func TestLargeAndDeepArrays(t *testing.T) {
	m := load(t, newRuntime(t), "json-merge")
	polygon := func(depth, vertices int, moved ...int) string {
		points := make([]string, vertices)
		for i := range points {
			points[i] = fmt.Sprintf("[13.%06d1,52.%06d1]", i, boolToInt(slices.Contains(moved, i)))
		}
		return `{"v":` + strings.Repeat("[", depth) + strings.Join(points, ",") + strings.Repeat("]", depth) + "}"
	}
	for depth, n := range map[int]int{3: 20000, 62: 5} { // the first has 480 KB
		if got, err := mergeFrom(m, polygon(depth, n), polygon(depth, n, 1), polygon(depth, n, n-2)); err != nil || got != polygon(depth, n, 1, n-2) {
			t.Errorf("%d vertices at depth %d: %.80s, %v", n, depth, got, err)
		}
	}
}
