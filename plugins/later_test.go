package plugins_test

import (
	"errors"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"dynamo/internal/assert"
	"dynamo/plugins/js"
	"dynamo/resolver"
)

// conflict is the merge of an older and a newer change of base.
type conflict struct{ base, older, newer, want string }

func (c conflict) check(t *testing.T, name string, m *resolver.Module) {
	t.Helper()
	if got := mergeInOrder(t, m, c.base, c.older, c.newer); got != c.want && (c.want != "refused" || !strings.HasPrefix(got, c.want)) {
		t.Errorf("%s: merge(%s; %s, %s) = %s, want %s", name, c.base, c.older, c.newer, got, c.want)
	}
}

// checkBothOrders checks a conflict whose result does not depend on the times.
func (c conflict) checkBothOrders(t *testing.T, name string, m *resolver.Module) {
	t.Helper()
	c.check(t, name, m)
	conflict{c.base, c.newer, c.older, c.want}.check(t, name, m)
}

func loadScript(t *testing.T, r *resolver.Runtime, script string) *resolver.Module {
	t.Helper()
	engine, err := js.Engine()
	if errors.Is(err, js.ErrMissing) {
		t.Skip("SKIPPED: ", err)
	}
	assert.OK(t, err)
	m, err := r.Load(t.Context(), engine, []byte(script))
	assert.OK(t, err)
	return m
}

// defaultMerges are the resolvers that merge each field by the default rule.
func defaultMerges() map[string]string {
	return map[string]string{
		"json-merge": "json-merge",
		"json-union": "json-union",
		"rules":      `{"n":"sum"}`,
		"merge3":     "export const empty = {}, merge3 = (base, older, newer) => mergeFields([older, newer], base)",
		"reversed":   "export const empty = {}, merge3 = (base, older, newer) => mergeFields([newer, older], base)",
		"converted":  "export const empty = {}, merge3 = (base, older, newer) => mergeFields([{ ...older }, { ...newer }], base)",
		"merge":      "export const empty = {}, merge = (docs, { ancestor }) => mergeFields(docs, ancestor)",
	}
}

func forEachDefaultMerge(t *testing.T, test func(*testing.T, string, *resolver.Module)) {
	r := cachedRuntime(t)
	for name, source := range defaultMerges() {
		t.Run(name, func(t *testing.T) {
			if strings.HasPrefix(source, "export") {
				test(t, name, loadScript(t, r, source))
			} else {
				test(t, name, loadAny(t, r, source))
			}
		})
	}
}

func TestLaterChangeWinsByDefault(t *testing.T) {
	// In each of these, the side that is later wins as a whole.
	choices := [][3]string{
		{`{"first":"Kim","last":"Lee"}`, `{"first":"Zoe","last":"Adams"}`, `{"first":"Ann","last":"Young"}`},
		{noValue, `{"first":"Zoe","last":"Adams"}`, `{"first":"Ann","last":"Young"}`},
		{`{"price":10}`, `{"price":12}`, `{"price":8}`},
		{`{"a":{"price":10}}`, `{"a":{"price":12}}`, `{"a":{"price":0}}`},
		{`{}`, `{"ads":true}`, `{"ads":false}`},
		{`{"ads":null}`, `{"ads":true}`, `{"ads":false}`},
		{`{"x":"a"}`, `{"x":"b"}`, `{}`},
		{`{"x":"a"}`, `{"x":"b"}`, `{"x":null}`},
		{`{"x":"a"}`, `{"x":"b"}`, `{"x":""}`},
		{`{"x":"a"}`, `{}`, `{"x":""}`},
		{`{"x":0}`, `{"x":1}`, `{"x":null}`},
		{`{"x":1}`, `{"x":"b"}`, `{"x":{"y":1}}`},
		{`{"x":1}`, `{}`, `{"x":{"y":1}}`},
		{`{"x":{"y":1}}`, `{"x":{"y":2}}`, `{"x":5}`},
		{`{"x":{"y":1}}`, `{}`, `{"x":5}`},
	}
	// A removal takes away only what its writer saw.
	edits := []conflict{
		{`{"x":{"y":1,"z":1}}`, `{}`, `{"x":{"y":0,"z":1}}`, `{"x":{"y":0}}`},
		{`{"x":{"y":1,"z":1}}`, `{"x":null}`, `{"x":{"y":2,"z":1}}`, `{"x":{"y":2}}`},
		{`{"x":{"y":{"z":1}}}`, `{}`, `{"x":{"y":{"z":2}}}`, `{"x":{"y":{"z":2}}}`},
		{`{"x":1,"y":1}`, noValue, `{"x":0,"y":1}`, `{"x":0}`},
		{`{"x":[1]}`, `{}`, `{"x":[2]}`, `{"x":[2]}`},
	}
	forEachDefaultMerge(t, func(t *testing.T, name string, m *resolver.Module) {
		for _, c := range choices {
			conflict{c[0], c[1], c[2], c[2]}.check(t, name, m)
			conflict{c[0], c[2], c[1], c[1]}.check(t, name, m)
		}
		for _, c := range edits {
			c.checkBothOrders(t, name, m)
		}
	})
}

const laterRules = `{"w":"whole","last":"latest","pos":"latest by v","max":"max","min":"min","note":"text","s":"set","m.*":"sum",` +
	`"l":"list","l.*.low":"min","l.*.sub":"list","l.*.sub.*.high":"max","o.*.high":"max"}`

func TestLaterChangeUnderRules(t *testing.T) {
	r := cachedRuntime(t)
	m := loadAny(t, r, laterRules)
	for _, c := range []conflict{
		{`{"w":{"a":1}}`, `{"w":{"a":9}}`, `{"w":{"a":2}}`, `{"w":{"a":2}}`},
		{`{"w":{"a":1}}`, `{"w":{"a":9}}`, `{}`, `{}`},
		{`{"w":{"a":1}}`, `{}`, `{"w":{"a":9}}`, `{"w":{"a":9}}`},
		{`{"l":[{"id":1,"x":5}]}`, `{"l":[{"id":1,"x":9}]}`, `{"l":[{"id":1,"x":2}]}`, `{"l":[{"id":1,"x":2}]}`},
		{`{"l":[{"id":1,"x":5}]}`, `{"l":[{"id":1,"x":9}]}`, `{"l":[{"id":1}]}`, `{"l":[{"id":1}]}`},
		{``, `{"w":9,"x":9}`, `{"w":2,"x":2}`, `{"w":9,"x":9}`}, // without an ancestor, nobody knows who has changed what
	} {
		c.check(t, "rules", m)
	}
	for _, c := range []conflict{
		{`{"max":1,"min":9}`, `{"max":5,"min":2}`, `{"max":2,"min":5}`, `{"max":5,"min":2}`},
		{`{"max":1}`, `{"max":5}`, `{}`, `{"max":5}`},
		{`{"pos":{"v":1}}`, `{"pos":{"v":3}}`, `{"pos":{"v":2}}`, `{"pos":{"v":3}}`},
		{`{"note":"a"}`, `{"note":"b"}`, `{}`, `{"note":"b"}`},
		{`{"l":[{"id":1,"x":5}]}`, `{"l":[{"id":1,"x":2}]}`, `{"l":[]}`, `{"l":[{"id":1,"x":2}]}`},
		{`{"w":{"a":1}}`, `{"w":{"a":2}}`, noValue, `{"w":{"a":2}}`},
		{`{"x":1}`, `{"x":[{"a":1}]}`, `{"x":2}`, "refused"},
	} {
		c.checkBothOrders(t, "rules", m)
	}
	whole := loadAny(t, r, `"whole"`)
	conflict{`5`, `9`, `2`, `2`}.check(t, "whole", whole)
	conflict{`5`, `9`, noValue, `9`}.checkBothOrders(t, "whole", whole)
}

// merge gets its values in any order, so mergeFields cannot tell which of two copies is the later one.
func TestConvertedValuesOfMergeKeepTheGreater(t *testing.T) {
	m := loadScript(t, cachedRuntime(t), "export const merge = (docs, { ancestor }) => mergeFields(docs.map(d => ({ ...d })), ancestor)")
	conflict{`{"x":5}`, `{"x":9}`, `{"x":2}`, `{"x":9}`}.checkBothOrders(t, "merge", m)
}

func TestZeroValuesByDefault(t *testing.T) {
	cases := []conflict{
		{`{}`, `{"x":"paid"}`, `{"x":""}`, `{"x":"paid"}`},
		{`{"x":null}`, `{"x":5}`, `{"x":""}`, `{"x":5}`},
		{`{"x":""}`, `{"x":"paid"}`, `{}`, `{"x":"paid"}`},
		{`{"x":""}`, `{"x":"paid"}`, `{"x":null}`, `{"x":"paid"}`},
		{`{"x":0,"y":false}`, `{"x":-2,"y":true}`, `{}`, `{"x":-2,"y":true}`},
		{`{"x":{"y":0}}`, `{"x":{"y":2}}`, `{"x":{}}`, `{"x":{"y":2}}`},
		{`{"x":0,"y":1}`, `{"y":1}`, `{"x":0,"y":2}`, `{"y":2}`},

		// A first false is a change.
		{`{"y":1}`, `{"y":2}`, `{"ads":false,"n":0,"y":1}`, `{"ads":false,"n":0,"y":2}`},
		{`{}`, `{"ads":null}`, `{"ads":false}`, `{"ads":false}`},
		{`{"ads":null}`, `{}`, `{"ads":false}`, `{"ads":false}`},
		{`{"x":{}}`, `{}`, `{"x":{"ads":false}}`, `{"x":{"ads":false}}`},

		// But it brings back nothing that the other side has removed.
		{`{"e":{"t":"a"}}`, `{}`, `{"e":{"done":false,"n":0,"note":"","t":"a"}}`, `{}`},
		{`{"e":{"t":"a"}}`, `{"e":null}`, `{"e":{"done":false,"t":"a"}}`, `{"e":null}`},
		{`{"e":{"n":null,"t":"a","u":1}}`, `{}`, `{"e":{"n":0,"pos":{"x":0},"t":"a"}}`, `{}`},
		{`{"e":[{"t":"a"}]}`, `{}`, `{"e":[{"done":false,"t":"a"}]}`, `{}`},
		{`{"t":"a"}`, noValue, `{"done":false,"note":"","t":"a"}`, noValue},
		{`{"e":{"t":"a"}}`, `{}`, `{"e":{"ads":false,"t":"b"}}`, `{"e":{"ads":false,"t":"b"}}`},
		{`{"t":"a"}`, noValue, `{"ads":false,"t":"b"}`, `{"ads":false,"t":"b"}`},
		{`{"e":{"done":true}}`, `{}`, `{"e":{"done":false}}`, `{"e":{"done":false}}`},
		{`{"e":{"tea":0}}`, `{}`, `{"e":{"mug":1,"tea":0}}`, `{"e":{"mug":1}}`},
	}
	forEachDefaultMerge(t, func(t *testing.T, name string, m *resolver.Module) {
		for _, c := range cases {
			c.checkBothOrders(t, name, m)
		}
	})
}

func TestZeroValuesUnderRules(t *testing.T) {
	r := cachedRuntime(t)
	m := loadAny(t, r, laterRules)
	for _, c := range []conflict{
		{`{}`, `{"last":"paid","min":"2026"}`, `{"last":"","min":""}`, `{"last":"paid","min":"2026"}`},
		{`{"last":0}`, `{"last":2}`, `{}`, `{"last":2}`},
		{`{"w":{"a":1,"b":0}}`, `{"w":{"a":2,"b":0}}`, `{"w":{"a":1,"c":""}}`, `{"w":{"a":2,"b":0}}`},
		{`{"w":{"a":1}}`, `{}`, `{"w":{"a":1,"b":false}}`, `{}`},
		{`{}`, `{"min":0}`, `{"min":3}`, `{"min":0}`},
		{`{"m":{"tea":0}}`, noValue, `{"m":{"mug":1,"tea":0}}`, `{"m":{"mug":1}}`},

		{`{"l":[{"id":1}]}`, `{"l":[]}`, `{"l":[{"done":false,"id":1,"n":0,"t":""}]}`, `{"l":[]}`},
		{`{"l":[{"done":false,"id":1}]}`, `{"l":[]}`, `{"l":[{"id":1}]}`, `{"l":[]}`},
		{`{"l":[{"id":1}]}`, `{"l":[{"id":1,"t":"a"}]}`, `{"l":[{"ads":false,"id":1}]}`, `{"l":[{"ads":false,"id":1,"t":"a"}]}`},
		{`{"l":[{"t":"a"}]}`, `{"l":[]}`, `{"l":[{"done":false,"t":"a"}]}`, `{"l":[]}`},
		{`{"l":[{"id":1}]}`, `{}`, `{"l":[{"id":1},{"id":0},{"id":""}]}`, `{"l":[{"id":0},{"id":""}]}`},

		// Under min and max, 0 is a value.
		{`{"l":[{"id":1}]}`, `{"l":[]}`, `{"l":[{"id":1,"low":0}]}`, `{"l":[{"id":1,"low":0}]}`},
		{`{"l":[{"id":1,"sub":[{"id":2}]}]}`, `{}`, `{"l":[{"id":1,"sub":[{"high":0,"id":2}]}]}`, `{"l":[{"id":1,"sub":[{"high":0,"id":2}]}]}`},
		{`{"o":{"a":{"t":1}}}`, `{"o":{}}`, `{"o":{"a":{"high":false,"t":1}}}`, `{"o":{"a":{"high":false}}}`},
		{`{"t":1}`, noValue, `{"min":0,"t":1}`, `{"min":0}`},

		// Elements are recognized by their value.
		{`{"s":[{"a":1},2]}`, `{"s":[2,{"c":1}]}`, `{"s":[2,{"a":1,"b":false,"t":""}]}`, `{"s":[2,{"c":1}]}`},
		{`{"s":[{"a":1,"b":0},2]}`, `{"s":[2]}`, `{"s":[2,3,{"a":1}]}`, `{"s":[2,3]}`},
		{`{"s":[{"a":1}]}`, `{"s":[{"a":1,"b":null}]}`, `{"s":[{"a":1,"ads":false}]}`, `{"s":[{"a":1,"ads":false}]}`},
		{`{"s":[1]}`, `{}`, `{"s":["",0,1,false]}`, `{"s":["",0,false]}`},
		{`{"x":[{"a":1},1,2]}`, `{"x":[1,2]}`, `{"x":[{"a":1,"b":false},1,2,3]}`, `{"x":[1,2,3]}`},
		{`{"x":[{"a":1,"b":0},1,2]}`, `{"x":[{"a":2},1,2]}`, `{"x":[{"a":1},1,2,3]}`, `{"x":[{"a":2},1,2,3]}`},
		{`{"x":[{"a":1}]}`, `{"x":[{"a":2}]}`, `{"x":[{"a":1,"ads":false}]}`, "refused"},
	} {
		c.checkBothOrders(t, "rules", m)
	}
	conflict{`{"w":{"a":1}}`, `{"w":{"a":2}}`, `{"w":{"a":1,"ads":false}}`, `{"w":{"a":1,"ads":false}}`}.check(t, "rules", m)
	conflict{`[{"a":1},2]`, `[2]`, `[{"a":1,"b":0},2,3]`, `[2,3]`}.checkBothOrders(t, "set-union", loadAny(t, r, "set-union"))
}

// mergeFields and the default rule are written in different languages, and must agree where there are no arrays.
func TestMergeFieldsMatchesDefaultRule(t *testing.T) {
	r := cachedRuntime(t)
	rules, script := loadAny(t, r, "json-merge"), loadScript(t, r, defaultMerges()["merge3"])
	var object func(t *rapid.T, depth int) map[string]any
	object = func(t *rapid.T, depth int) map[string]any {
		out := map[string]any{}
		for _, name := range []string{"a", "b"} {
			switch kind := rapid.IntRange(0, 3).Draw(t, "kind"); {
			case kind == 1 && depth < 2:
				out[name] = object(t, depth+1)
			case kind > 0:
				out[name] = rapid.SampledFrom([]any{nil, "", 0, false, 1, 2, "x"}).Draw(t, "value")
			}
		}
		return out
	}
	rapid.Check(t, func(t *rapid.T) {
		for range 10 {
			base, older, newer := marshal(t, object(t, 0)), marshal(t, object(t, 0)), marshal(t, object(t, 0))
			if want, got := mergeInOrder(t, rules, base, older, newer), mergeInOrder(t, script, base, older, newer); got != want {
				t.Fatalf("merge(%s; %s, %s): mergeFields gives %s, and the rules %s", base, older, newer, got, want)
			}
		}
	})
}
