package js_test

import (
	"strings"
	"testing"

	"dynamo/resolver"
	"dynamo/resolver/laws"
)

const mergeGreatest = "export const merge = v => greatest(v)\n"

func mustLoad(t testing.TB, r *resolver.Runtime, script string) *resolver.Module {
	t.Helper()
	m, err := load(t, r, script)
	if err != nil {
		t.Fatalf("%s: %v", script, err)
	}
	return m
}

// outcome formats a response for comparison.
func outcome(resp resolver.Response, _ resolver.Outcome, err error) string {
	switch {
	case resolver.CodeOf(err) == resolver.CodeGuestError:
		return "refused: " + string(resp.Payload)
	case err != nil:
		return "failed: " + err.Error()
	case resp.Status == resolver.StatusDeleted:
		return "deleted"
	case resp.Status == resolver.StatusKeep:
		return "unchanged"
	}
	return resp.ContentType + " " + string(resp.Payload)
}

func TestFeatures(t *testing.T) {
	r := newRuntime(t)
	if m := mustLoad(t, r, mergeGreatest); m.HasUpdate() || m.MergesDeletes() {
		t.Errorf("a script with only merge has the features %b", m.Description().Features)
	}
	m := mustLoad(t, r, mergeGreatest+"export const update = (v, op) => op, empty = 0, operations = [{b: 1, a: 2}, 0]")
	if !m.HasUpdate() || !m.MergesDeletes() || m.WantsDeleted() {
		t.Errorf("a script with update and empty has the features %b", m.Description().Features)
	}
	if ops, err := laws.OperationsOf(m); err != nil || len(ops) != 2 || string(ops[0].Body) != `{"a":2,"b":1}` {
		t.Errorf("sample operations: %s, %v", ops, err)
	}
}

func TestUpdate(t *testing.T) {
	m := mustLoad(t, newRuntime(t), mergeGreatest+`export function update(value = 100, op, about) {
		if (op.refuse) throw 'out of stock'
		if (op.about) return {...about, now: Date.now()}
		if (op.async) return Promise.resolve(1)
		if (op.delete) return DELETE
		if ('add' in op) return value + op.add
		return op.set
	}`)
	for _, c := range []struct{ valueType, value, op, want string }{
		{"", "", "\ufeff {\"add\": 1}\r\n", "application/json 101"},
		{"application/ld+json", "5", `{"add":1}`, "application/ld+json 6"},
		{"application/json", "5", `{"add":0}`, "unchanged"},
		{"application/json", "5", `{"delete":1}`, "deleted"},
		{"Text/Plain", "a", `{"add":"é"}`, "Text/Plain aé"},
		{"text/plain", "a", `{"set":""}`, "text/plain "},
		{"text/plain", "a", `{"set":1}`, "refused: TypeError: update must return a string, because the value is text"},
		{"text/plain", "a", `{"add":"\ud800"}`, "refused: the result contains half of a surrogate pair, which UTF-8 cannot encode"},
		{"", "", `{"about":1}`, `application/json {"id":"web/7","key":"k","keyspace":"ks","now":9,"time":9,"type":"text/plain"}`},
		{"", "", `{"refuse":1}`, "refused: out of stock"},
		{"", "", `{}`, "refused: TypeError: update returned nothing: return a value, or DELETE"},
		{"", "", `{"async":1}`, "refused: TypeError: update is async: it has to return a value"},
		{"", "", `{"add":9007199254740993}`, "refused: operation: JavaScript cannot hold the number 9007199254740993 exactly: keep it as a string"},
		{"", "", `add=1`, "refused: operation:1:1: SyntaxError"},
		{"application/json", "\xff", `{"add":1}`, "refused: stored value is not UTF-8"},
	} {
		got := outcome(m.Update(t.Context(), resolver.UpdateRequest{
			Keyspace: "ks", Key: []byte("k"), ID: "web/7", TimeMs: 9,
			Value:     resolver.Sibling{Value: []byte(c.value), ContentType: c.valueType, Deleted: c.valueType == ""},
			Operation: []byte(c.op), ContentType: "Text/plain;charset=UTF-8", // what fetch() sends for a string
		}, 0))
		if got != c.want && !strings.HasPrefix(got, c.want+": ") {
			t.Errorf("%s on %q = %s, want %s", c.op, c.value, got, c.want)
		}
	}
}

func TestEmptyStandsForDelete(t *testing.T) {
	r := newRuntime(t)
	// This merge modifies its first argument, which must not affect the comparison with empty.
	counter := mustLoad(t, r, `export const empty = {n: 0}
		export const merge = ([a, b], {ancestor}) => { a.n += b.n - ancestor.n; return a }`)
	text := mustLoad(t, r, `export const empty = ''
		export const merge = (v, {ancestor}) => v.join('').replace(ancestor, '')`)
	for _, c := range []struct {
		m                          *resolver.Module
		contentType, o, a, b, want string // an empty b is a delete
	}{
		{counter, "application/json", `{"n":5}`, `{"n":7}`, "", `application/json {"n":2}`},
		{counter, "application/json", `{"n":5}`, `{"n":5}`, "", "deleted"},
		{counter, "application/json", `{"n":5}`, `{"n":3}`, `{"n":2}`, `application/json {"n":0}`},
		{text, "text/plain", "a", "ab", "", "text/plain b"},
		{text, "text/plain", "a", "a", "", "deleted"},
	} {
		o := resolver.Sibling{Value: []byte(c.o), ContentType: c.contentType, Ancestor: true}
		a := resolver.Sibling{Value: []byte(c.a), ContentType: c.contentType}
		b := resolver.Sibling{Value: []byte(c.b), Deleted: c.b == ""}
		for _, in := range [][]resolver.Sibling{{o, a, b}, {o, b, a}} {
			if got := outcome(c.m.Merge(t.Context(), resolver.Request{Siblings: in}, 0)); got != c.want {
				t.Errorf("merge(%s; %s, %s) = %s, want %s", c.o, c.a, c.b, got, c.want)
			}
		}
	}
}
