package plugins_test

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"math/big"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"dynamo/internal/assert"
	"dynamo/internal/testenv"
	"dynamo/plugins"
	"dynamo/resolver"
	"dynamo/resolver/laws"
)

// loadRules compiles the module that runs merge rules.
func loadRules(t testing.TB, r *resolver.Runtime, rules string) (*resolver.Module, error) {
	t.Helper()
	b, _ := plugins.Module("json-merge")
	return r.Load(t.Context(), b, []byte(rules))
}

// cachedRuntime returns a runtime that caches machine code, for tests that load a module many times.
func cachedRuntime(t testing.TB) *resolver.Runtime {
	t.Helper()
	limits := resolver.DefaultLimits()
	limits.Timeout = time.Hour // only fuel stops a merge
	r, err := resolver.New(resolver.Options{Limits: limits, CacheDir: testenv.ModuleCache()})
	assert.OK(t, err)
	t.Cleanup(func() {
		if err := r.Close(t.Context()); err != nil {
			t.Error(err)
		}
	})
	return r
}

// noValue stands for a missing value: a key that was never written, or a delete.
const noValue = "nothing"

func sibling(value string) resolver.Sibling {
	if value == noValue {
		return resolver.Sibling{Deleted: true}
	}
	return resolver.Sibling{Value: []byte(value), ContentType: "application/json"}
}

// mergeNew merges two first writes of a key.
func mergeNew(m *resolver.Module, a, b string) (string, error) {
	resp, _, err := m.Merge(context.Background(), resolver.Request{Keyspace: "ks", New: true, Siblings: []resolver.Sibling{{Value: []byte(a)}, {Value: []byte(b)}}}, 0)
	return string(resp.Payload), err
}

// mergeFrom merges a and b with their common ancestor o.
func mergeFrom(m *resolver.Module, o, a, b string) (string, error) {
	if o == noValue {
		return mergeNew(m, a, b)
	}
	req := resolver.Request{Keyspace: "ks", Siblings: []resolver.Sibling{
		{Value: []byte(o), ContentType: "application/json", Ancestor: true}, sibling(a), sibling(b),
	}}
	resp, _, err := m.Merge(context.Background(), req, 0)
	if resp.Status == resolver.StatusDeleted {
		return noValue, err
	}
	if err == nil && resp.Status == resolver.StatusSelect {
		return string(req.Siblings[resp.Index].Value), nil
	}
	return string(resp.Payload), err
}

func TestRules(t *testing.T) {
	r := cachedRuntime(t)
	for _, c := range []struct{ rules, o, a, b, want string }{
		{`{"items.*":"sum"}`, ``, `{"items":{"tea":1}}`, `{"items":{"tea":3,"milk":1}}`, `{"items":{"milk":1,"tea":3}}`},
		{`{"items.*":"sum"}`, `{"items":{"tea":2}}`, `{"items":{"tea":3}}`, `{"items":{"tea":5}}`, `{"items":{"tea":6}}`},
		{`{"items":"sum"}`, `{"items":{"tea":2}}`, `{"items":{"tea":0.1}}`, `{"items":{"tea":2.2}}`, `{"items":{"tea":0.3}}`},
		{`{"ITEMS.*":"sum"}`, `{"items":{"tea":2,"milk":1}}`, `{"items":{"milk":1}}`, `{"items":{"tea":2,"bread":1}}`, `{"items":{"bread":1}}`},
		{`{"items.*":"sum"}`, `{"items":{"tea":2}}`, `{"items":{}}`, `{"items":{"tea":5}}`, `{"items":{"tea":3}}`},
		{`{"items.*":"sum"}`, `{"items":{"tea":5}}`, `{"items":{}}`, `{"items":{"tea":3}}`, `{"items":{}}`},
		{`{"items.*":"sum"}`, `{"items":{"tea":5}}`, `{"items":{"tea":0}}`, `{"items":{"tea":1}}`, `{"items":{"tea":-4}}`},
		{`{"n":"sum"}`, `{"n":1e300}`, `{"n":1}`, `{"n":1e300}`, `{"n":1}`},
		{`{"n":"sum"}`, noValue, `{"n":1}`, `{"n":2,"m":1}`, `{"m":1,"n":3}`},
		{`{"n":"sum"}`, `{}`, `{"n":999.5}`, `{"n":0.5}`, `{"n":1000}`},
		{`{"tags":"set"}`, ``, `{"tags":["b","a"]}`, `{"tags":["c","a"]}`, `{"tags":["a","b","c"]}`},
		{`{"tags":"set"}`, ``, `{"tags":["b","a"]}`, `{"n":1}`, `{"n":1,"tags":["b","a"]}`},
		{`{"tags":"set"}`, `{"tags":["a","b"]}`, `{"tags":["a"]}`, `{"tags":["b","a","c"]}`, `{"tags":["a","c"]}`},
		{`{"at":"max","first":"min"}`, ``, `{"at":"2026-01-02","first":3}`, `{"at":"2026-01-10","first":null}`, `{"at":"2026-01-10","first":3}`},
		{`{"*":"changed"}`, `{"name":"ann","age":3}`, `{"name":"ann","age":4}`, `{"name":"al","age":3}`, `{"age":4,"name":"al"}`},
		{`{"*":"changed"}`, `{"name":"m"}`, `{"name":"a"}`, `{"name":"b"}`, `{"name":"b"}`},
		{`{"*":"changed"}`, `{"name":"m","x":1}`, `{"x":1}`, `{"name":"m","x":1,"y":2}`, `{"x":1,"y":2}`},
		{`{"*":"changed"}`, `{"a":{"b":1,"c":1}}`, `{"a":{"b":2,"c":1}}`, `{"a":{"b":1}}`, `{"a":{"b":2}}`},
		{`{"a":"min","*.x":"max","a.x.y":"sum"}`, ``, `{"a":{"n":1,"x":1}}`, `{"a":{"n":2,"x":2}}`, `{"a":{"n":1,"x":2}}`},
		{`{"a\\.b":"min"}`, ``, `{"a.b":1}`, `{"a.b":2}`, `{"a.b":1}`},
		{`{"\\*":"min"}`, ``, `{"*":1,"a":1}`, `{"*":2,"a":2}`, `{"*":1,"a":2}`},
		{`"set"`, ``, `["b"]`, `["a"]`, `["a","b"]`},
		{`"max"`, `7`, `7`, `3`, `3`},
	} {
		m, err := loadRules(t, r, c.rules)
		if err != nil {
			t.Fatalf("%s: %v", c.rules, err)
		}
		for _, in := range [][2]string{{c.a, c.b}, {c.b, c.a}} {
			got, err := merge(m, in[0], in[1])
			if c.o != "" {
				got, err = mergeFrom(m, c.o, in[0], in[1])
			}
			if err != nil || got != c.want {
				t.Errorf("%s of %s and %s from %q: %s, %v, want %s", c.rules, in[0], in[1], c.o, got, err, c.want)
			}
		}
	}
	for _, c := range []struct{ rules, a, b, want string }{
		{`{"a.name":"sum"}`, `{"a":{"name":"x"}}`, `{"a":{"name":"y"}}`, "a.name: the rule sum needs numbers"},
		{`{"tags":"set"}`, `{"tags":"x"}`, `{"tags":["y"]}`, "tags: the rule set needs arrays"},
		{`{"tags":"max"}`, `{"tags":["x"]}`, `{"tags":["y"]}`, "tags: the rule needs two numbers"},
		{`"sum"`, `"x"`, `"y"`, "the value: the rule sum needs numbers"},
		{`{"a":"sum"}`, `[1]`, `{}`, "sibling 0, byte 0: not an object"},
	} {
		m, err := loadRules(t, r, c.rules)
		if err != nil {
			t.Fatalf("%s: %v", c.rules, err)
		}
		if _, err := merge(m, c.a, c.b); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %s", c.rules, err, c.want)
		}
	}
	deep := func(leaf string) string { return strings.Repeat(`{"a":`, 63) + leaf + strings.Repeat("}", 63) }
	m, err := loadRules(t, r, `{"*":"set","`+strings.Repeat("a.", 62)+`a":"set"}`)
	assert.OK(t, err)
	if got, err := mergeFrom(m, deep(`["a"]`), deep(`["b","a"]`), deep(`["c"]`)); err != nil || got != deep(`["b","c"]`) {
		t.Errorf("a deep value: %s, %v", got, err)
	}
	for rules, want := range map[string]string{
		`{"a":"most"}`: "a rule must be changed,", `{"a":"max","A":"min"}`: "a path has two rules", `{"a..b":"max"}`: "a path has an empty name",
		`{"a":`: "a value is missing", `[]`: "a rule must be",
	} {
		if _, err := loadRules(t, r, rules); resolver.CodeOf(err) != resolver.CodeConfig || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %s", rules, err, want)
		}
	}
}

// FuzzRules checks that no rules or values make the module trap.
func FuzzRules(f *testing.F) {
	f.Add([]byte(`{"items.*":"sum","*":"set"}`), []byte(`{"items":{"a":1}}`), []byte(`{"items":{"a":2},"b":["x"]}`), []byte(`{"items":{}}`))
	f.Add([]byte(`{"a":"sum"}`), []byte(`{"a":{"b":1}}`), []byte(noValue), []byte(`{"a":{"b":2}}`))
	f.Add([]byte(orderRules), []byte(`{"l":[{"id":1},{"id":2,"n":1}],"note":"a\nb\na\n"}`),
		[]byte(`{"l":[{"id":2,"n":2},{"id":1}],"note":"b\na\n","pos":{"at":"2026-01-01"}}`), []byte(`{"l":[{"id":3}],"note":"a\nb\n","pos":{"at":"2026-01-01T00:00Z"}}`))
	f.Add([]byte(`{"l":"list by k.id","t":"latest by v, lowest n"}`), []byte(`{"a":[[[1],[2],[3]]],"l":[{},{"k":{"id":1}},{"k":{"id":1}}]}`),
		[]byte(`{"a":[[[0],[2],[3]]],"l":[{},{"k":{"id":1}}],"t":{"n":1,"v":1}}`), []byte(`{"a":[[[1],[2]]],"l":[{"k":{"id":1}},{"k":{"id":1}}],"t":{"n":2,"v":1}}`))
	f.Add([]byte(`"max"`), []byte(`1`), []byte(`2`), []byte(`null`))
	r := cachedRuntime(f)
	f.Fuzz(func(t *testing.T, rules, o, a, b []byte) {
		if len(rules) == 0 {
			return
		}
		m, err := loadRules(t, r, string(rules))
		if err != nil {
			if resolver.CodeOf(err) != resolver.CodeConfig {
				t.Fatal(err)
			}
			return
		}
		defer m.Close(t.Context()) //nolint:errcheck // the runtime reports it too
		got, err := mergeFrom(m, string(o), string(a), string(b))
		if err != nil && !refused(err) {
			t.Fatal(err)
		}
		if reversed, err2 := mergeFrom(m, string(o), string(b), string(a)); (err == nil && reversed != got) || (err == nil) != (err2 == nil) {
			t.Fatalf("got %q, but in reverse order %q, %v", got, reversed, err2)
		}
	})
}

// randomRules returns rules for the fields that jsonGen generates.
func randomRules(t *rapid.T, more ...string) map[string]string {
	paths := rapid.SliceOfNDistinct(rapid.SampledFrom([]string{"*", "a", "b", "a.*", "*.a", "*.b", "b.*.a", "*.*.b", "é", "ab.b"}), 1, 5, rapid.ID).Draw(t, "paths")
	rules := map[string]string{}
	for _, p := range paths {
		rules[p] = rapid.SampledFrom(append(more, "sum", "max", "min", "set", "changed")).Draw(t, "rule")
	}
	return rules
}

// Any rules must be lawful, both on their generated samples and on random documents.
func TestRulesAreLawful(t *testing.T) {
	r := cachedRuntime(t)
	rapid.Check(t, func(rt *rapid.T) {
		rules := marshal(rt, randomRules(rt, "latest", "latest by a", "latest by b.a, lowest a", "whole", "text"))
		m, err := loadRules(t, r, rules)
		assert.OK(rt, err)
		defer m.Close(t.Context()) //nolint:errcheck // the runtime reports it too
		samples, err := laws.SamplesOf(nil, m)
		if err != nil || len(samples) < 5 {
			rt.Fatal(samples, err)
		}
		if got := laws.CheckModule(t.Context(), m, "ks", nil, 1<<20, samples, laws.Options{Budget: time.Hour, Rounds: 6, Verbatim: true}); got.Outcome != laws.Lawful {
			rt.Fatalf("%s on %s: %s %s", rules, samples, got.Outcome, got.Summary())
		}
		for range 3 {
			samples = append(samples, []byte(jsonGen{rt}.state("json-merge")))
		}
		got := laws.CheckModule(t.Context(), m, "ks", nil, 1<<20, samples, laws.Options{Budget: time.Hour, Rounds: 16, Seed: rapid.Uint64Min(1).Draw(rt, "seed")})
		if got.Violation != nil || got.Question != nil {
			rt.Fatalf("%s: %v %v", rules, got.Violation, got.Question)
		}
	})
}

// TestRulesModel compares the module with a simple Go model of the rules.
func TestRulesModel(t *testing.T) {
	r := cachedRuntime(t)
	compared, refusals := 0, 0
	rapid.Check(t, func(rt *rapid.T) {
		rules := ruleModel(randomRules(rt))
		m, err := loadRules(t, r, marshal(rt, rules))
		assert.OK(rt, err)
		defer m.Close(t.Context()) //nolint:errcheck // the runtime reports it too
		for range 20 {
			var texts []string
			var docs []any
			for range 3 {
				text := jsonGen{rt}.object(func() string { return jsonGen{rt}.value(1) })
				texts, docs = append(texts, text), append(docs, canonical(unmarshal[any](rt, text)))
			}
			want, wantErr := rules.merge(nil, docs)
			got, err := merge(m, texts...)
			compare := func() {
				if errors.Is(wantErr, errArrays) {
					return
				}
				if ((err == nil) != (wantErr == nil) && !refusedShape(err)) || (err == nil && normalizeJSON(rt, got) != normalizeJSON(rt, marshal(rt, want))) {
					rt.Fatalf("%v of %q: %s, %v, want %v, %v", rules, texts, got, err, want, wantErr)
				}
			}
			compare()
			want, wantErr = rules.mergeThreeWay(nil, docs[0], docs[1], docs[2])
			got, err = mergeFrom(m, " "+texts[0], texts[1], texts[2])
			compare()
			compared++
			if err != nil {
				refusals++
			}
			want, wantErr = rules.mergeThreeWay(nil, docs[0], docs[1], absent{})
			got, err = mergeFrom(m, texts[0], texts[1], noValue)
			deleted := want == any(absent{})
			if err != nil || wantErr != nil || deleted != (got == noValue) || (!deleted && normalizeJSON(rt, got) != normalizeJSON(rt, marshal(rt, want))) {
				rt.Fatalf("%v of %q and a delete: %s, %v, want %v, %v", rules, texts[:2], got, err, want, wantErr)
			}
		}
	})
	if refusals > compared*3/4 {
		t.Errorf("%d of %d merges were refused, want at most three quarters", refusals, compared)
	}
}

// refusedShape reports whether err is a refusal that depends on how the paths of the rules are
// written. The model leaves these out; TestDocumentRules covers them.
func refusedShape(err error) bool {
	reasons := []string{"this array needs the rule", "there are rules for its fields", "both sides added this object", "both sides made the same change"}
	return refused(err) && slices.ContainsFunc(reasons, func(r string) bool { return strings.Contains(err.Error(), r) })
}

// normalizeJSON re-encodes text so that equal numbers have equal representations.
func normalizeJSON(t *rapid.T, text string) string {
	var plain func(v any) any
	plain = func(v any) any {
		switch v := v.(type) {
		case json.Number:
			return number(v).RatString()
		case []any:
			for i := range v {
				v[i] = plain(v[i])
			}
		case map[string]any:
			for k := range v {
				v[k] = plain(v[k])
			}
		}
		return v
	}
	return marshal(t, plain(unmarshal[any](t, text)))
}

// ruleModel is a reference implementation of merge rules. It maps paths to rules.
type ruleModel map[string]string

var (
	errWrongType = errors.New("the value has the wrong type for its rule")
	errArrays    = errors.New("the model leaves out arrays under the default rule; TestArrays covers them")
)

// ruleFor returns the rule of the longest path that matches field or a parent. On a tie, the path
// with the leftmost literal name wins.
func (m ruleModel) ruleFor(field []string) string {
	best, rule := []string{}, "changed"
	for path, r := range m {
		names := strings.Split(path, ".")
		fits := len(names) <= len(field)
		for i := 0; fits && i < len(names); i++ {
			fits = names[i] == "*" || strings.EqualFold(names[i], field[i])
		}
		named := func(a, b string) int { return cmp.Compare(boolToInt(a == "*"), boolToInt(b == "*")) }
		if fits && (len(names) > len(best) || (len(names) == len(best) && slices.CompareFunc(names, best, named) < 0)) {
			best, rule = names, r
		}
	}
	return rule
}

func boolToInt(b bool) int {
	if b {
		return 1
	}
	return 0
}

// merge merges values without an ancestor.
func (m ruleModel) merge(field []string, values []any) (any, error) {
	rule := m.ruleFor(field)
	values = slices.DeleteFunc(slices.Clone(values), func(v any) bool { return v == nil })
	if len(values) == 0 {
		return nil, nil
	}
	order := func(a, b any) int { return compareValues(nil, a, b) }
	isObject := func(v any) bool { _, ok := v.(map[string]any); return ok }
	isList := func(v any) bool { _, ok := v.([]any); return ok }
	isNumber := func(v any) bool { _, ok := v.(json.Number); return ok }
	if i := slices.IndexFunc(values, isObject); i >= 0 {
		for k, v := range values {
			values[k] = emptyLike(v, values[i])
		}
	}
	if !slices.ContainsFunc(values, func(v any) bool { return !reflect.DeepEqual(v, values[0]) }) {
		return values[0], nil
	}
	for _, v := range values {
		fits := isObject(v) || (rule == "sum" && isNumber(v)) || (rule == "set" && isList(v)) || ((rule == "max" || rule == "min") && !isList(v))
		if rule != "changed" && (!fits || reflect.TypeOf(v) != reflect.TypeOf(values[0])) {
			return nil, errWrongType
		}
	}
	best := slices.MaxFunc(values, order)
	if rule == "min" && !isObject(best) {
		best = slices.MinFunc(values, order)
	}
	switch {
	case isObject(best):
		out := map[string]any{}
		for _, v := range values {
			object, _ := v.(map[string]any)
			for k := range object {
				var all []any
				for _, w := range values {
					if o, ok := w.(map[string]any); ok {
						if member, has := o[k]; has {
							all = append(all, member)
						}
					}
				}
				merged, err := m.merge(append(slices.Clone(field), k), all)
				if err != nil {
					return nil, err
				}
				out[k] = merged
			}
		}
		return out, nil
	case isList(best) && rule == "changed":
		for _, v := range values {
			if isList(v) && !reflect.DeepEqual(v, best) {
				return nil, errArrays
			}
		}
	case isList(best) && rule == "set":
		all := map[string]bool{}
		for _, v := range values {
			maps.Copy(all, elementsOf(v))
		}
		return listOf(all), nil
	}
	return best, nil
}

func elementsOf(v any) map[string]bool {
	out := map[string]bool{}
	list, _ := v.([]any)
	for _, e := range list {
		b, _ := json.Marshal(e)
		out[string(b)] = true
	}
	return out
}

func listOf(elements map[string]bool) any {
	out := []any{}
	for _, text := range slices.Sorted(maps.Keys(elements)) {
		out = append(out, json.RawMessage(text))
	}
	return out
}

// absent represents a missing field.
type absent struct{}

// isEmpty reports whether v is missing, null, [] or {}.
func isEmpty(v any) bool {
	return v == nil || v == any(absent{}) || reflect.DeepEqual(v, []any{}) || reflect.DeepEqual(v, map[string]any{})
}

// emptyLike returns v, but with the type of model if v is [] or {}, and model an array or object.
func emptyLike(v, model any) any {
	if v == nil || !isEmpty(v) {
		return v
	}
	switch model.(type) {
	case []any:
		return []any{}
	case map[string]any:
		return map[string]any{}
	}
	return v
}

func isZero(v any) bool { return v == false || v == json.Number("0") }

// isRespelled reports whether two values without timestamps differ only in their empty parts, and in fields with 0 or false
// that v has dropped or, with mayPad, added.
func (m ruleModel) isRespelled(field []string, o, v any, mayPad bool) bool {
	isUnset := func(v any) bool { return isEmpty(v) || v == "" }
	isMissing := func(v any) bool { return v == nil || v == any(absent{}) }
	if (isZero(o) && v == any(absent{})) || (mayPad && isMissing(o) && isZero(v)) {
		return m.ruleFor(field) != "max" && m.ruleFor(field) != "min"
	}
	was, wasObject := o.(map[string]any)
	now, isObject := v.(map[string]any)
	if (wasObject || isUnset(o)) && (isObject || isUnset(v)) {
		for k := range mapsUnion(was, now) {
			if (isMissing(v) && isZero(was[k])) || !m.isRespelled(append(slices.Clone(field), k), memberOf(was, k), memberOf(now, k), mayPad) {
				return false
			}
		}
		return true
	}
	x, wasArray := o.([]any)
	y, isArray := v.([]any)
	if wasArray && isArray {
		return slices.EqualFunc(x, y, func(o, v any) bool { return m.isRespelled(field, o, v, mayPad) })
	}
	return reflect.DeepEqual(o, v)
}

func memberOf(object map[string]any, name string) any {
	if v, ok := object[name]; ok {
		return v
	}
	return absent{}
}

func number(v any) *big.Rat {
	n := new(big.Rat)
	if text, ok := v.(json.Number); ok {
		n.SetString(string(text))
	}
	return n
}

// mergeThreeWay merges a and b with their common ancestor o.
func (m ruleModel) mergeThreeWay(field []string, o, a, b any) (any, error) {
	same := func(a, b any) bool {
		x, _ := json.Marshal(a)
		y, _ := json.Marshal(b)
		return a == absent{} == (b == absent{}) && string(x) == string(y)
	}
	if reflect.TypeOf(a) != reflect.TypeOf(b) && !isEmpty(o) && !same(a, o) && !same(b, o) && a != any(absent{}) && b != any(absent{}) {
		a, b = emptyLike(a, o), emptyLike(b, o)
	}
	x, isObject := a.(map[string]any)
	y, alsoObject := b.(map[string]any)
	if isObject && alsoObject {
		was, _ := o.(map[string]any)
		out := map[string]any{}
		for k := range maps.Keys(mapsUnion(x, y)) {
			v, err := m.mergeThreeWay(append(slices.Clone(field), k), memberOf(was, k), memberOf(x, k), memberOf(y, k))
			if err != nil {
				return nil, err
			}
			if v != any(absent{}) {
				out[k] = v
			}
		}
		return out, nil
	}
	alone := func(v any) (any, error) {
		if v == any(absent{}) {
			return v, nil
		}
		return m.merge(field, []any{v})
	}
	if same(a, o) {
		return alone(b)
	}
	if same(b, o) {
		return alone(a)
	}
	_, isArray := a.([]any)
	_, alsoArray := b.([]any)
	if rule := m.ruleFor(field); !isArray || !alsoArray || (rule != "set" && rule != "changed") {
		switch onlyA, onlyB := m.isRespelled(field, o, a, false), m.isRespelled(field, o, b, false); {
		case onlyA && onlyB && (a == any(absent{}) || b == any(absent{})):
			return absent{}, nil
		case onlyA && onlyB && compareValues(nil, a, b) < 0, onlyA && !onlyB:
			return b, nil
		case onlyB:
			return a, nil
		}
	}
	removed := a == any(absent{}) || b == any(absent{})
	kind := func(v any, is func(any) bool) bool { return v == nil || v == any(absent{}) || is(v) }
	isNumber := func(v any) bool { _, ok := v.(json.Number); return ok }
	isList := func(v any) bool { _, ok := v.([]any); return ok }
	_, wasObject := o.(map[string]any)
	switch rule := m.ruleFor(field); {
	case a == nil && b == nil:
		return nil, nil
	case rule == "sum" && isNumber(a) && isNumber(b) && !kind(o, isNumber):
		return nil, errWrongType
	case rule == "sum" && kind(a, isNumber) && kind(b, isNumber):
		both := new(big.Rat).Add(number(a), number(b))
		sum := new(big.Rat).Sub(both, number(o))
		if removed && sum.Sign()*both.Sign() <= 0 {
			return absent{}, nil
		}
		return json.Number(sum.FloatString(12)), nil
	case rule == "set" && kind(a, isList) && kind(b, isList):
		was, out := elementsOf(o), map[string]bool{}
		left, right := elementsOf(a), elementsOf(b)
		for e := range mapsUnion(left, right) {
			if !was[e] || (left[e] && right[e]) {
				out[e] = true
			}
		}
		if removed && len(out) == 0 {
			return absent{}, nil
		}
		return listOf(out), nil
	case removed:
		if a == any(absent{}) {
			a = b
		}
		if !wasObject || (!isObject && !alsoObject) {
			return alone(a)
		}
		rest, err := m.mergeThreeWay(field, o, a, map[string]any{})
		fields, _ := rest.(map[string]any)
		was, isPadding := o.(map[string]any), true
		for k, v := range fields {
			in := append(slices.Clone(field), k)
			if _, isOld := was[k]; !isOld && m.isRespelled(in, absent{}, v, false) {
				delete(fields, k)
			}
			isPadding = isPadding && was[k] == nil && m.isRespelled(in, absent{}, v, true)
		}
		if isPadding {
			return absent{}, err
		}
		return rest, nil
	case wasObject && ((a == nil && alsoObject) || (b == nil && isObject)):
		if a == nil {
			a = b
		}
		rest, err := m.mergeThreeWay(field, o, a, absent{})
		if rest == any(absent{}) {
			return nil, err
		}
		return rest, err
	case rule == "changed" && kind(a, isList) && kind(b, isList):
		return nil, errArrays
	}
	return m.merge(field, []any{a, b})
}

func mapsUnion[V any](a, b map[string]V) map[string]V {
	out := map[string]V{}
	maps.Copy(out, a)
	maps.Copy(out, b)
	return out
}
