package plugins_test

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// editor generates documents and edits them. Every scalar that it writes is unique, so a test can
// follow each one through a merge without knowing the rules.
type editor struct {
	jsonGen
	next int
}

func (e *editor) scalar() string {
	e.next++
	return fmt.Sprint("s", 9999-e.next) // descending, so that sorting changes an array
}

func repeat[T any](n int, f func() T) []any {
	out := make([]any, n)
	for i := range out {
		out[i] = f()
	}
	return out
}

// entry returns an entry of the field "list". Some entries share their id, and some have none.
func (e *editor) entry() any {
	entry := map[string]any{"x": e.scalar(), "lines": repeat(e.upTo(4), e.scalar)}
	if id := e.upTo(9); id < 9 {
		entry["key"] = map[string]any{"id": fmt.Sprint(id)}
	}
	return entry
}

func (e *editor) object(depth int) map[string]any {
	object := map[string]any{"x": e.scalar(), "y": e.scalar(), "lines": repeat(e.upTo(8), e.scalar)}
	if depth > 0 {
		object["inner"], object["list"] = e.object(depth-1), repeat(e.upTo(5), e.entry)
		object["rings"] = repeat(e.upTo(2), func() any { return repeat(e.upTo(6), func() any { return repeat(2, e.scalar) }) })
	}
	return object
}

func isString(v any) bool {
	_, ok := v.(string)
	return ok
}

// edit returns a copy of v with one change.
func (e *editor) edit(name string, v any) any {
	switch v := v.(type) {
	case map[string]any:
		out := maps.Clone(v)
		field := e.oneOf(append(slices.DeleteFunc(slices.Sorted(maps.Keys(v)), func(k string) bool { return k == "key" }), "z"))
		switch e.upTo(9) {
		case 8:
			delete(out, field)
		case 9:
			out[field] = nil
		default:
			out[field] = e.edit(field, v[field])
		}
		return out
	case []any:
		out, i := slices.Clone(v), e.upTo(len(v))
		switch choice := e.upTo(4); {
		case i < len(v) && choice == 4 && isString(v[i]):
			// Only scalars move. An array or object that is moved and edited counts as a new element.
			out = slices.Insert(slices.Delete(out, i, i+1), e.upTo(len(v)-1), v[i])
		case i < len(v) && choice < 2:
			out[i] = e.edit("", v[i])
		case i < len(v) && choice == 2:
			out = slices.Delete(out, i, i+1)
		case name == "list":
			out = slices.Insert(out, i, e.entry())
		default:
			out = slices.Insert(out, i, any(e.scalar()))
		}
		return out
	}
	return e.scalar()
}

// scalars returns the editor's scalars in v, in order.
func scalars(v any) (out []string) {
	switch v := v.(type) {
	case string:
		if strings.HasPrefix(v, "s") {
			return []string{v}
		}
	case []any:
		for _, e := range v {
			out = append(out, scalars(e)...)
		}
	case map[string]any:
		for _, k := range slices.Sorted(maps.Keys(v)) {
			out = append(out, scalars(v[k])...)
		}
	}
	return out
}

// editChecker checks a merge against the changes of both sides.
type editChecker struct {
	*rapid.T
	// lists matches the entries of the field "list" by id, and sets merges whole elements.
	lists, sets bool
}

func (c editChecker) check(path string, o, a, b, got any) {
	_, wasObject := o.(map[string]any)
	x, aIsObject := a.(map[string]any)
	y, bIsObject := b.(map[string]any)
	_, aIsArray := a.([]any)
	_, bIsArray := b.([]any)
	switch {
	case reflect.DeepEqual(a, o):
		c.want(path, got, b)
	case reflect.DeepEqual(b, o):
		c.want(path, got, a)
	case (aIsObject || (wasObject && a == nil)) && (bIsObject || (wasObject && b == nil)):
		was, _ := o.(map[string]any)
		merged, _ := got.(map[string]any)
		for _, object := range []map[string]any{was, x, y, merged} {
			for k := range object {
				c.check(path+"."+k, was[k], x[k], y[k], merged[k])
			}
		}
	case c.lists && strings.HasSuffix(path, ".list") && (aIsArray || a == nil) && (bIsArray || b == nil):
		c.checkList(path, byID(o), byID(a), byID(b), byID(got))
	case aIsArray && bIsArray:
		c.checkElements(path, c.elements(o), c.elements(a), c.elements(b), c.elements(got))
	case !reflect.DeepEqual(got, a): // both changed the same value
		if !c.sets || (!aIsArray && !bIsArray) { // of a removed set, the added elements remain
			c.want(path, got, b)
		}
	}
}

func (c editChecker) want(path string, got, want any) {
	if !reflect.DeepEqual(got, want) {
		c.Fatalf("%s is %v, want %v", path, got, want)
	}
}

func (c editChecker) elements(array any) (out []string) {
	if !c.sets {
		return scalars(array)
	}
	elements, _ := array.([]any)
	for _, e := range elements {
		out = append(out, marshal(c.T, outline(e)))
	}
	return out
}

// checkElements requires every addition and removal, and no duplicates. Unless arrays are sets, it
// requires the order of each side if the other side moved nothing.
func (c editChecker) checkElements(path string, o, a, b, got []string) {
	for _, e := range slices.Concat(o, a, b, got) {
		inA, inB := slices.Contains(a, e), slices.Contains(b, e)
		c.want(path+" has "+e, slices.Contains(got, e), (inA && inB) || ((inA || inB) && !slices.Contains(o, e)))
	}
	if c.sets {
		return
	}
	c.want(path+" without duplicates", len(slices.Compact(slices.Sorted(slices.Values(got)))), len(got))
	within := func(list, other []string) string {
		return fmt.Sprint(slices.DeleteFunc(slices.Clone(list), func(e string) bool { return !slices.Contains(other, e) }))
	}
	for _, sides := range [][2][]string{{a, b}, {b, a}} {
		if side, other := sides[0], sides[1]; within(other, o) == within(o, other) {
			c.want(path, within(got, side), within(side, got))
		}
	}
}

// byID groups the entries of a list. A group of one entry is that entry.
func byID(list any) map[string]any {
	entries, _ := list.([]any)
	groups := map[string][]any{}
	for _, e := range entries {
		entry, _ := e.(map[string]any)
		id := fmt.Sprint(entry["key"])
		groups[id] = append(groups[id], e)
	}
	out := map[string]any{}
	for id, group := range groups {
		out[id] = group
		if len(group) == 1 {
			out[id] = group[0]
		}
	}
	return out
}

func (c editChecker) checkList(path string, o, a, b, got map[string]any) {
	for _, entries := range []map[string]any{o, a, b, got} {
		for id := range entries {
			if o[id] == nil || (a[id] != nil && b[id] != nil) {
				c.check(path+"."+id, o[id], a[id], b[id], got[id])
				continue
			}
			// A removed entry stays, as a whole, if the other side wrote something into it.
			rest := a[id]
			if rest == nil {
				rest = b[id]
			}
			if slices.ContainsFunc(scalars(rest), func(s string) bool { return !slices.Contains(scalars(o[id]), s) }) ||
				(got[id] != nil && !reflect.DeepEqual(rest, o[id])) {
				c.want(path+"."+id, got[id], rest)
			} else {
				c.want(path+"."+id, got[id], nil)
			}
		}
	}
}

// Each side's change is in the result, or both changed the same value, or the merge is refused. A
// part that neither side changed stays as it was.
func TestNoEditIsDropped(t *testing.T) {
	r := newRuntime(t)
	for name, checker := range map[string]editChecker{
		"json-merge":      {},
		"json-union":      {sets: true},
		`{"*":"changed"}`: {},
		`{"list":"list by key.id","list.*.lines":"text","inner.list":"list by key.id","lines":"text"}`: {lists: true},
	} {
		m := loadAny(t, r, name)
		merges, refusals := 0, 0
		rapid.Check(t, func(t *rapid.T) {
			e := &editor{jsonGen: jsonGen{t}}
			document, lines := e.object(1), repeat(6, e.scalar)
			for round := range 30 {
				o, sides := any(document), [2]any{document, document}
				if round < 20 {
					for i := range 2 + e.upTo(6) {
						sides[i%2] = e.edit("", sides[i%2])
					}
				} else { // in one short array, both sides often pick the same element
					o = map[string]any{"lines": lines}
					for i := range sides {
						sides[i] = map[string]any{"lines": e.edit("", lines)}
					}
				}
				got, err := mergeFrom(m, marshal(t, o), marshal(t, sides[0]), marshal(t, sides[1]))
				merges++
				if refused(err) {
					refusals++
					continue
				} else if err != nil {
					t.Fatal(err)
				}
				t.Logf("%s: merge(%s; %s, %s) = %s", name, marshal(t, o), marshal(t, sides[0]), marshal(t, sides[1]), got)
				checker.T = t
				checker.check("$", o, sides[0], sides[1], unmarshal[any](t, got))
			}
		})
		if refusals > merges/2 {
			t.Errorf("%s refused %d of %d merges, want at most half", name, refusals, merges)
		}
	}
}

func TestUnchangedPartsAndNull(t *testing.T) {
	r := newRuntime(t)
	for name, cases := range map[string][]struct{ o, a, b, want string }{
		"json-union": {
			{`{"at":[52.5,13.4],"tags":[]}`, `{"at":[52.5,13.4],"tags":["b"]}`, `{"at":[52.5,13.4],"tags":["a"]}`, `{"at":[52.5,13.4],"tags":["a","b"]}`},
			{``, `{"at":[52.5,13.4],"tags":["b"]}`, `{"at":[52.5,13.4],"tags":["a"]}`, `{"at":[52.5,13.4],"tags":["a","b"]}`},
			{`{"at":[0,0]}`, `{"at":[2,1]}`, `{"at":[0,0],"n":1}`, `{"at":[2,1],"n":1}`},
			{`{"at":[0,0]}`, `{"at":[2,1]}`, `{"at":[2,1],"n":1}`, `{"at":[2,1],"n":1}`},
			{`{"m":{"a":1}}`, `{"m":null}`, `{"m":{"a":1,"b":1}}`, `{"m":{"b":1}}`},
		},
		shopRules: {
			{`{"items":{"tea":1}}`, `{"items":null}`, `{"items":{"milk":1,"tea":1}}`, `{"items":{"milk":1}}`},
			{`{"items":{"tea":5}}`, `{"items":null}`, `{"items":{"tea":7}}`, `{"items":{"tea":2}}`},
			{`{"items":{"tea":5}}`, `{"items":null}`, `{"items":{"tea":3}}`, `{"items":null}`},
			{`{"items":{"tea":"5"}}`, `{"items":{"tea":6}}`, `{"items":{"tea":7}}`, "refused: items.tea: the rule sum needs numbers, but the ancestor"},
		},
		`"list"`: {
			{`[{"id":0,"v":1},{"id":1},{"id":2},{"id":0,"v":2}]`, `[{"id":0,"v":1},{"id":1,"v":1},{"id":2},{"id":0,"v":2}]`, `[{"id":0,"v":1},{"id":1},{"id":0,"v":2}]`, `[{"id":0,"v":1},{"id":1,"v":1},{"id":0,"v":2}]`},
			{`[{"id":0,"v":1},{"id":1},{"id":0,"v":2}]`, `[{"id":1},{"id":0,"v":2}]`, `[{"id":0,"v":1},{"id":1,"v":1},{"id":0,"v":2}]`, `[{"id":1,"v":1},{"id":0,"v":2}]`},
			{`[{},{"id":1},7]`, `[{},{"id":1,"v":1},7]`, `[{"id":2},{},{"id":1},7]`, `[{"id":2},{},{"id":1,"v":1},7]`},
			{`[{"id":0},{"id":0}]`, `[{"id":0,"v":1},{"id":0}]`, `[{"id":0},{"id":0,"v":1}]`, `refused: the value: two entries have the id "0"`},
			{`[{"id":0},{"id":0}]`, `[{"id":0,"v":1}]`, `[{"id":0,"v":2}]`, `refused: the value: two entries of the ancestor have the id "0"`},
			{``, `[{"id":0,"v":2},{"id":1},{"id":0,"v":1}]`, `[{"id":0,"v":2},{"id":1,"v":1},{"id":0,"v":1}]`, `[{"id":0,"v":2},{"id":1,"v":1},{"id":0,"v":1}]`},
			{``, `[{"id":0,"v":2},{"id":1},{"id":0,"v":1}]`, `[{"id":2}]`, `[{"id":0,"v":2},{"id":0,"v":1},{"id":1},{"id":2}]`},
			{``, `[{"id":0},{"id":0}]`, `[{"id":0}]`, `refused: the value: two entries have the id "0"`},
		},
		`{"$":"list by p.name","*":"sum"}`: {
			{`[{"p":{"n":1,"name":4}}]`, `[{"p":{"n":2,"name":4}},{"p":{"name":5}}]`, `[{"p":{"n":3,"name":4}},{"p":{"name":5}}]`, `[{"p":{"n":4,"name":4}},{"p":{"name":5}}]`},
			{`[]`, `[{"p":1}]`, `[{"p":2}]`, `refused: the value: the rule needs objects with a string or a number in the field "p.name"`},
		},
		`"latest by v, lowest m.[\"a,b\"]"`: {
			{`{}`, `{"m":{"a,b":9},"v":2}`, `{"m":{"a,b":1},"v":1}`, `{"m":{"a,b":9},"v":2}`},
			{`{}`, `{"m":{"a,b":5},"v":2}`, `{"m":{"a,b":6},"v":2}`, `{"m":{"a,b":5},"v":2}`},
			{`{}`, `{"v":2}`, `{"m":{"a,b":6},"v":2}`, `refused: the value: the rule needs objects with a string or a number in the field "m.a,b"`},
		},
	} {
		m := loadAny(t, r, name)
		for _, c := range cases {
			if got := mergeInOrder(t, m, c.o, c.a, c.b); !strings.HasPrefix(got, c.want) {
				t.Errorf("%s: merge(%s; %s, %s) = %s, want %s", name, c.o, c.a, c.b, got, c.want)
			}
		}
	}
}

func TestSiblingsAreCountedWithoutTheAncestor(t *testing.T) {
	_, err := mergeFrom(load(t, newRuntime(t), "json-merge"), `{}`, `{"a":1}`, `[1]`)
	if want := "sibling 1, byte 0: not an object"; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want %q", err, want)
	}
}

// outline returns v without its empty fields, and with nil for other empty values.
func outline(v any) any {
	switch v := v.(type) {
	case []any:
		if len(v) > 0 {
			out := slices.Clone(v)
			for i, e := range v {
				out[i] = outline(e)
			}
			return out
		}
	case map[string]any:
		out := map[string]any{}
		for k, member := range v {
			if member = outline(member); member != nil {
				out[k] = member
			}
		}
		if len(out) > 0 {
			return out
		}
	case absent:
	default:
		return v
	}
	return nil
}
