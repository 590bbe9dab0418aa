package laws

import (
	"context"
	"encoding/json"
	"errors"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/resolver"
)

// fieldRule merges one field of a JSON object of numbers. An absent field is 0.
type fieldRule func(ancestor, a, b int) int

func sumRule(o, a, b int) int { return max(0, a+b-o) }

func maxRule(_, a, b int) int { return max(a, b) }

func changedRule(o, a, b int) int {
	if a == o || b == o {
		return a + b - o
	}
	return max(a, b)
}

func decodeCounts(s resolver.Sibling) (map[string]int, error) {
	counts := map[string]int{}
	if s.Deleted {
		return counts, nil
	}
	if err := json.Unmarshal(s.Value, &counts); err != nil || counts == nil {
		return nil, errors.New("not an object of numbers")
	}
	return counts, nil
}

func encodeCounts(counts map[string]int) (resolver.Response, error) {
	for name, n := range counts {
		if n == 0 {
			delete(counts, name)
		}
	}
	b, err := json.Marshal(counts)
	return resolver.Response{Payload: b}, err
}

// merge applies the rule if there is an ancestor, and takes the maximum otherwise.
func (rule fieldRule) merge(_ context.Context, in []resolver.Sibling) (resolver.Response, error) {
	var docs []map[string]int
	out := map[string]int{}
	for _, s := range in {
		doc, err := decodeCounts(s)
		if err != nil {
			return resolver.Response{}, err
		}
		docs = append(docs, doc)
		for name, n := range doc {
			out[name] = max(out[name], n)
		}
	}
	if in[0].Ancestor {
		for name := range out {
			out[name] = rule(docs[0][name], docs[1][name], docs[2][name])
		}
	}
	return encodeCounts(out)
}

// updateCounts runs "delete", or a comma-separated list of a+1, a-1 (not below 0), a=1, a^1 (at
// least 1) and a?1 (take 1, or refuse).
func updateCounts(_ context.Context, req resolver.UpdateRequest) (resolver.Response, error) {
	doc, err := decodeCounts(req.Value)
	if err != nil || string(req.Operation) == "delete" {
		return resolver.Response{Status: resolver.StatusDeleted}, err
	}
	for op := range strings.SplitSeq(string(req.Operation), ",") {
		name, old := op[:1], doc[op[:1]]
		n, err := strconv.Atoi(op[2:])
		if err != nil || (op[1] == '?' && old < n) {
			return resolver.Response{}, errors.New("refused")
		}
		doc[name] = map[byte]int{'+': old + n, '-': max(0, old-n), '=': n, '^': max(old, n), '?': old - n}[op[1]]
	}
	return encodeCounts(doc)
}

func (rule fieldRule) options(features resolver.Features, ops string) Options {
	o := Options{Budget: time.Hour, Verbatim: true, Features: features, Update: updateCounts}
	o.MergeNew = func(ctx context.Context, in []resolver.Sibling) (resolver.Response, error) {
		return rule.merge(ctx, slices.Insert(in, 0, resolver.Sibling{Value: []byte("{}"), Ancestor: true}))
	}
	for op := range strings.FieldsSeq(ops) {
		o.Operations = append(o.Operations, Operation{Body: []byte(op)})
	}
	return o
}

func countSamples() [][]byte {
	return [][]byte{[]byte(`{"a":1}`), []byte(`{ "b": 1, "a": 3 }`), []byte(`{"b":4}`)}
}

func TestInTurn(t *testing.T) {
	for _, c := range []struct {
		name     string
		rule     fieldRule
		features resolver.Features
		ops      string
		want     string // part of the counterexample; empty if lawful
	}{
		{"cart by sums", sumRule, 0, "a+1 a+2 a-1 b+1 a=0", ""},
		{"conditional operation", sumRule, 0, "a?1 a+1", ""},
		{"delete that the merge never sees", sumRule, 0, "a+1 delete", ""},
		{"delete that the merge sees", sumRule, resolver.FeatureMergesDeletes, "a+1 delete", ""},
		{"greatest value", maxRule, resolver.FeatureIgnoresAncestor, "a^2 a^5 b^3", ""},
		{"one field at a time", changedRule, 0, "a=1 a=7 b=9 a=0", ""},
		{"two fields, field by field", changedRule, resolver.FeatureFieldByField, "a=1,b=9 a=7,b=2", ""},
		{"two fields", changedRule, 0, "a=1,b=9 a=7,b=2", `merge to {"a":7,"b":9}`},
		{"cart by the greater number", maxRule, 0, "a+1", `no value, the concurrent operations p = "a+1" and q = "a+1" merge to {"a":1}`},
		{"assignment to a sum", sumRule, 0, "a+1 a=5", `merge to {"a":10}`},
		{"assignment to a sum, field by field", sumRule, resolver.FeatureFieldByField, "a=5", `merge to {"a":10}`},
		{"removal from a union", maxRule, 0, "c=1 d=1 c=0", `from {"c":1}, the concurrent operations p = "d=1" and q = "c=0"`},
		{"sums that ask for no ancestor", sumRule, resolver.FeatureIgnoresAncestor, "a+1", `merge to {"a":1}`},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := Check(t.Context(), c.rule.merge, countSamples(), c.rule.options(c.features, c.ops))
			if c.want == "" {
				if r.Outcome != Lawful || !slices.ContainsFunc(r.Evidence, Equation.isRace) {
					t.Fatalf("%s: %s; %v", r.Outcome, r.Summary(), r.Violation)
				}
			} else if r.Outcome != Unlawful || r.Violation.Law != InTurn || !strings.Contains(r.Violation.String(), c.want) {
				t.Fatalf("%s: %v, want %s", r.Outcome, r.Violation, c.want)
			}
		})
	}
}

func TestInTurnWithoutSampleValues(t *testing.T) {
	rule := fieldRule(maxRule)
	r := Check(t.Context(), rule.merge, nil, rule.options(0, "a+1 b+1"))
	const want = `broken law: in turn: the merge of two concurrent operations differs from running one after the other
  ancestor = no value
  p = "a+1"  gives  a = {"a":1}
  q = "a+1"  gives  b = {"a":1}
  merging a and b  gives  {"a":1}
  p then q         gives  {"a":2}
  q then p         gives  {"a":2}
`
	if r.Violation == nil || !strings.HasPrefix(r.Violation.Explain(), want) {
		t.Fatalf("%s: %v", r.Outcome, r.Violation)
	}
}

func TestUntestedOperations(t *testing.T) {
	rule := fieldRule(sumRule)
	for ops, want := range map[string]string{"": "no sample operations", "a?99": "all operations failed: refused"} {
		r := Report{}.And(Check(t.Context(), rule.merge, [][]byte{[]byte(`{"a":1}`), []byte(`{"b":1}`)}, rule.options(0, ops)))
		if r.Outcome != Inconclusive || !r.OnlyOperationsUntested() || !r.ThreeWay() || !strings.Contains(r.Summary(), want) {
			t.Errorf("operations %q: %s: %s", ops, r.Outcome, r.Summary())
		}
	}
}

func TestNondeterministicUpdate(t *testing.T) {
	rule, calls := fieldRule(sumRule), 0
	o := rule.options(0, "a+1")
	o.Update = func(context.Context, resolver.UpdateRequest) (resolver.Response, error) {
		calls++
		return encodeCounts(map[string]int{"a": calls})
	}
	r := Check(t.Context(), rule.merge, countSamples(), o)
	if r.Outcome != Unlawful || r.Violation.Law != Deterministic || !strings.Contains(r.Violation.String(), `p = "a+1"`) {
		t.Errorf("%s: %v", r.Outcome, r.Violation)
	}
	o.Quick = true
	if r := Check(t.Context(), rule.merge, countSamples(), o); r.Outcome != Lawful {
		t.Errorf("a quick check is %s: %v", r.Outcome, r.Violation)
	}
}

func TestMatchesByField(t *testing.T) {
	x, y := newValue([]byte(`{"n":{"a":1,"b":2},"l":[1,2],"x":1}`)), newValue([]byte(`{"n":{"a":3,"b":4},"l":[3,4]}`))
	for merged, want := range map[string]bool{
		`{"n":{"a":1,"b":4},"l":[1,2]}`:        true,
		`{"n":{"a":1,"b":4},"l":[1,4]}`:        false,
		`{"n":{"a":1},"l":[1,2]}`:              false,
		`{"n":{"a":1,"b":6},"l":[1,2]}`:        false,
		`{"n":{"a":1,"b":4},"l":[1,2],"y":{}}`: false,
		`not JSON`:                             false,
	} {
		if got := matchesByField(newValue([]byte(merged)), x, y); got != want {
			t.Errorf("%s: got %t", merged, got)
		}
	}
}

func TestThreeWay(t *testing.T) {
	for name, c := range map[string]struct {
		rule     fieldRule
		features resolver.Features
		want     bool
	}{
		"uses the ancestor":           {sumRule, 0, true},
		"disregards the ancestor":     {maxRule, 0, false},
		"declares that it ignores it": {sumRule, resolver.FeatureIgnoresAncestor, false},
	} {
		r := Check(t.Context(), c.rule.merge, countSamples(), Options{Budget: time.Hour, Verbatim: true, Features: c.features})
		if r.Outcome != Lawful || r.ThreeWay() != c.want || (r.Ancestors > 0) != (c.features == 0) {
			t.Errorf("%s: %s, ThreeWay = %t, %d equations with an ancestor", name, r.Outcome, r.ThreeWay(), r.Ancestors)
		}
	}
}

func TestThreeWayDeletes(t *testing.T) {
	for law, winner := range map[string]func(deleted int) int{
		Commutative: func(int) int { return 1 },
		OneSided:    func(deleted int) int { return 3 - deleted },
	} {
		merge := func(ctx context.Context, in []resolver.Sibling) (resolver.Response, error) {
			deleted := slices.IndexFunc(in, func(s resolver.Sibling) bool { return s.Deleted })
			if deleted < 0 {
				return fieldRule(sumRule).merge(ctx, in)
			}
			if !in[0].Ancestor {
				t.Error("got a delete without an ancestor")
			}
			return resolver.Response{Status: resolver.StatusSelect, Index: winner(deleted)}, nil
		}
		r := Check(t.Context(), merge, countSamples(), Options{Budget: time.Hour, Verbatim: true, Features: resolver.FeatureMergesDeletes})
		if r.Outcome != Unlawful || r.Violation.Law != law || r.ThreeWay() || !strings.Contains(r.Violation.Explain(), "a delete") {
			t.Errorf("%s: %v, want a violation of %s", r.Outcome, r.Violation, law)
		}
	}
}

const goldenOperations = emptyModule + "\x00\x1f\x11dynamo.operations" + "\x03\x00\x00\x00a/b" + "\x02\x00\x00\x00+1"

func TestOperationsSection(t *testing.T) {
	ops := []Operation{{Body: []byte("+1"), ContentType: "a/b"}}
	module, err := WithOperations([]byte(emptyModule), ops)
	if err != nil || string(module) != goldenOperations {
		t.Fatalf("got %q, %v", module, err)
	}
	if got, err := Operations(module); err != nil || !reflect.DeepEqual(got, ops) {
		t.Errorf("got %q, %v", got, err)
	}
	if _, err := parseOperations([]byte("\x03\x00\x00\x00a/b")); !errors.Is(err, ErrSamples) {
		t.Errorf("a content type without a body: %v", err)
	}
}

func FuzzOperations(f *testing.F) {
	f.Add([]byte(goldenOperations))
	f.Fuzz(func(t *testing.T, b []byte) {
		ops, err := Operations(b)
		if err != nil {
			return
		}
		module, err := WithOperations([]byte(emptyModule), ops)
		assert.OK(t, err)
		if again, err := Operations(module); err != nil || !reflect.DeepEqual(again, ops) {
			t.Fatalf("%q became %q, %v", ops, again, err)
		}
	})
}
