package plugins_test

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/internal/testenv"
	"dynamo/plugins"
	"dynamo/plugins/wasm"
	"dynamo/resolver"
	"dynamo/resolver/laws"
)

const (
	mergePatch = "application/merge-patch+json"
	shopRules  = `{"items.*":"sum","tags":"set","last":"max","first":"min"}`
)

// loadAny loads a built-in resolver by name, or merge rules given as JSON.
func loadAny(t testing.TB, r *resolver.Runtime, nameOrRules string) *resolver.Module {
	t.Helper()
	if _, ok := plugins.Module(nameOrRules); ok {
		return load(t, r, nameOrRules)
	}
	m, err := loadRules(t, r, nameOrRules)
	assert.OK(t, err)
	return m
}

// update applies op to value, which may be noValue. An op that starts with "PATCH " is a merge
// patch; any other is sent with curl's default content type.
func update(m *resolver.Module, value, op, id string) (string, error) {
	req := resolver.UpdateRequest{Value: sibling(value), Operation: []byte(op), ContentType: "application/x-www-form-urlencoded", ID: id}
	if patch, ok := strings.CutPrefix(op, "PATCH "); ok {
		req.Operation, req.ContentType = []byte(patch), mergePatch
	}
	resp, _, err := m.Update(context.Background(), req, 0)
	if err != nil || resp.Status == resolver.StatusKeep {
		return value, err
	}
	if resp.Status != resolver.StatusValue || resp.ContentType != "application/json" {
		return "", fmt.Errorf("unexpected response %+v", resp)
	}
	return string(resp.Payload), nil
}

func TestFeatures(t *testing.T) {
	r := newRuntime(t)
	for want, names := range map[[3]bool][]string{
		{true, true, false}: {shopRules, `"max"`, "cart", "json-merge", "json-union", "set-union"},
		{true, false, true}: {"max", "min", "or-set", "pn-counter"},
		{false, true, true}: {"lww"},
	} {
		for _, name := range names {
			m := loadAny(t, r, name)
			if got := [3]bool{m.HasUpdate(), m.MergesDeletes(), m.IgnoresAncestor()}; got != want {
				t.Errorf("%s: has update, merges deletes, ignores ancestor = %v, want %v", name, got, want)
			}
		}
	}
}

type updateCase struct{ value, op, want string }

var updateCases = map[string][]updateCase{
	shopRules: {
		{noValue, `{"add":{"items.tea":1}}`, `{"items":{"tea":1}}`},
		{noValue, `{"remove":{"tags":["a"]}}`, noValue},
		{`{"items":{"tea":0.1}}`, "\ufeff {\r\n\"add\": {\"items.tea\": 0.2}}\n", `{"items":{"tea":0.3}}`},
		{`{"items":{"a":9007199254740992}}`, `{"add":{"items.a":1,"items":{"b":-2}}}`, `{"items":{"a":9007199254740993,"b":-2}}`},
		{`{"items":null}`, `{"add":{"items.1\\.5l":1,"items.\\*":2}}`, `{"items":{"*":2,"1.5l":1}}`},
		{noValue, `{"add":{"items":{"a\\.b":1,"[\"c.d\"]":2,"[\"\\\".\"]":3}}}`, `{"items":{"\".":3,"a.b":1,"c.d":2}}`},
		{noValue, `{"insert":{"tags":[{"a":{"b.c":1}}]}}`, `{"tags":[{"a":{"b.c":1}}]}`},
		{`{"tags":["c","b"]}`, `{"insert":{"tags":["a",1.0,"a"]},"remove":{"tags":["b"]},"see":{"last":3}}`, `{"last":3,"tags":["a","c",1]}`},
		{`{"first":"b","last":5}`, `{"see":{"first":"a","last":4}}`, `{"first":"a","last":5}`},
		{`{"id":9007199254740993,"note":"x","tags":["b","a"]}`, `PATCH {"name":"Ann","note":null}`, `{"id":9007199254740993,"name":"Ann","tags":["b","a"]}`},
	},
	orderRules: {
		{noValue, `{"insert":{"l":[{"id":2},{"id":1}]}}`, `{"l":[{"id":2},{"id":1}]}`},
		{`{"l":[{"id":2,"n":1,"p":5}]}`, `{"insert":{"l":[{"id":1},{"id":2,"n":2,"p":4}]}}`, `{"l":[{"id":2,"n":3,"p":4},{"id":1}]}`},
		{`{"l":[{"id":"b"},{"id":2},{"id":1}]}`, `{"remove":{"l":["b",{"id":1},9]}}`, `{"l":[{"id":2}]}`},
		{`{"l":[{"id":"b.c"},{"id":1}]}`, `{"add":{"l[\"b.c\"].n":1},"insert":{"l.1.tags":[0]}}`, `{"l":[{"id":"b.c","n":1},{"id":1,"tags":[0]}]}`},
		{`{"l":[{"id":2,"n":1},{"id":1}]}`, `PATCH {"l":{"2":{"done":true},"1":null}}`, `{"l":[{"done":true,"id":2,"n":1}]}`},
		{`{"to":{"a":1,"b":1}}`, `PATCH {"to":{"a":2,"b":null},"state":"paid","note":"x"}`, `{"note":"x","state":"paid","to":{"a":2}}`},
		{`{"at":"2026-03-01T12:00:00+02:00"}`, `{"see":{"at":"2026-03-01T11:00:00Z"}}`, `{"at":"2026-03-01T11:00:00Z"}`},
	},
	`"sum"`:     {{noValue, `{"add":-2}`, `-2`}, {`2.5`, `{"add":-2.5}`, `0`}, {`{"a":1}`, `{"add":{"a":1}}`, `{"a":2}`}},
	`"changed"`: {{`{"a":1}`, `PATCH [null]`, `[null]`}, {`1`, `PATCH null`, `null`}},
	"json-merge": {
		{noValue, `PATCH {"a":{"b":{"c":null}}}`, `{"a":{"b":{}}}`},
		{`{"a":[1],"n":null}`, `PATCH {"a":{"x.y":[2,1]}}`, `{"a":{"x.y":[2,1]},"n":null}`},
	},
	`"list by p.k"`: {
		{`[{"p":{"k":1}},{},{"p":{"k":1}}]`, `{"insert":[{"p":{"k":2}}]}`, `[{"p":{"k":1}},{},{"p":{"k":1}},{"p":{"k":2}}]`},
		{`[{},{"p":{"k":2}}]`, `PATCH {"2":{"p":{"n":1}}}`, `[{},{"p":{"k":2,"n":1}}]`},
	},
	"json-union": {{`{"at":[2,1]}`, `{"insert":{"l":[1]}}`, `{"at":[2,1],"l":[1]}`}, {`{"a":{"l":[2]}}`, `{"insert":{"a.l":[1],"m":[{}]}}`, `{"a":{"l":[1,2]},"m":[{}]}`}, {`{"l":[]}`, `PATCH {"a":1}`, `{"a":1,"l":[]}`}},
	"set-union":  {{noValue, `{"insert":["b","a"]}`, `["a","b"]`}, {`[1]`, `{"remove":[1.0,2]}`, `[]`}},
	"cart": {
		{noValue, `{"add":{"1.5l":2}}`, `{"items":{"1.5l":2}}`},
		{noValue, `{"take":{"tea":2}}`, noValue},
		{`{"items":{"a":10,"b":1,"c":5}}`, `{"take":{"a":10,"b":2,"c":1,"d":1}}`, `{"items":{"a":0,"b":0,"c":4}}`},
		{`{"items":{"a":5,"b":1}}`, `{"remove":["b","a","z"],"add":{"a":1}}`, `{"items":{"a":1}}`},
	},
	"pn-counter": {{noValue, `{"add":-2}`, `{"n":{"web":2},"p":{}}`}, {`{"p":{"web":1,"x":1}}`, `{"add":2.0}`, `{"n":{},"p":{"web":3,"x":1}}`}},
	"or-set": {
		{noValue, `{"insert":["b","a"]}`, `{"adds":{"a":["web/7"],"b":["web/7#1"]},"removes":[]}`},
		{noValue, `{"remove":["a"]}`, noValue},
		{`{"adds":{"a":["1","2"],"b":["3"]}}`, `{"remove":["a"]}`, `{"adds":{"b":["3"]},"removes":["1","2"]}`},
		{`{"removes":["web/7"]}`, `{"insert":["a"]}`, `{"adds":{},"removes":["web/7"]}`}, // a late retry
	},
	"max": {{noValue, `{"see":-1}`, `-1`}, {`9007199254740992`, `{"see":9007199254740993}`, `9007199254740993`}, {`2`, `{"see":1}`, `2`}},
	"min": {{`2`, `{"see":1}`, `1`}, {`2`, `{"see":3}`, `2`}},
}

func TestUpdate(t *testing.T) {
	r := newRuntime(t)
	for name, cases := range updateCases {
		m := loadAny(t, r, name)
		for _, c := range cases {
			if got, err := update(m, c.value, c.op, "web/7"); err != nil || got != c.want {
				t.Errorf("%s: %s on %s = %s, %v; want %s", name, c.op, c.value, got, err, c.want)
			}
		}
	}
}

func TestUpdateRefusals(t *testing.T) {
	r := newRuntime(t)
	for name, cases := range map[string][]updateCase{
		shopRules: {
			{`{}`, `{"add":{"name":1}}`, "name has the rule changed: use PATCH"},
			{`{}`, `{"see":{"tags":1}}`, "tags has the rule set: use insert or remove, not see"},
			{`{}`, `PATCH {"items":{"tea":5}}`, "items.tea has the rule sum: use add, not a patch"},
			{`{"items":{"tea":1}}`, `PATCH {"items":null}`, "items.tea has the rule sum"},
			{`{}`, `PATCH {"last":{}}`, "last has the rule max"},
			{`{}`, `PATCH []`, "the patch must be an object"},
			{`{}`, `{"add":{"items.tea":"1"}}`, "items.tea: add needs a number"},
			{`{"items":{"tea":"x"}}`, `{"add":{"items.tea":1}}`, "items.tea: the rule is sum, but the stored value is not a number"},
			{`{"items":[1]}`, `{"add":{"items.tea":1}}`, "items: the stored value is not an object"},
			{`{"last":1}`, `{"see":{"last":"2"}}`, "last: see needs a value of the same type"},
			{`{}`, `{"insert":{"tags":"a"}}`, "tags: insert and remove need an array"},
			{`{}`, `{"add":{"items.*":1}}`, "cannot contain *"},
			{`{}`, `{"add":{"items":{"index.html":1}}}`, `"index.html" in a nested object has a dot: write {"a\\.b":1} for the field a.b, or {"a":{"b":1}}`},
			{`{}`, `{"add":{"items":{"a":1,"b\\\\.c":1}}}`, "has a dot"},
			{`{}`, `{"add":{"items":{"[\"a\"].b":1}}}`, "has a dot"},
			{`{}`, `{"add":{"items.a":1},"see":{"x.y":{"z":{"1.5":1}}}}`, `"1.5" in a nested object has a dot`},
			{`{}`, `{"add":{"items.":1}}`, "a path has an empty name"},
			{`{}`, `{"add":{"items.a":1,"items":{"a":1}}}`, "names a field twice"},
			{`{}`, `{"add":1}`, "must name its fields"},
			{`{}`, `{"Add":{}}`, `unknown operation "Add": use add,`},
			{`{}`, `{}`, "must be a non-empty object"},
			{`{}`, ``, "operation, byte 0: a value is missing"},
			{`[1]`, `{"add":{}}`, "stored value, byte 0: not an object"},
		},
		orderRules: {
			{`{}`, `{"add":{"l.tea.n":1}}`, `l: there is no entry with the id "tea"`},
			{`{"l":[{"id":1}]}`, `{"add":{"l":{"1.n":1}}}`, "has a dot"},
			{`{}`, `{"insert":{"l":[{"n":1}]}}`, `in the field "id"`},
			{`{}`, `{"insert":{"l":[{"id":1},{"id":1}]}}`, "two entries have the id"},
			{`{"l":[{"id":1},{"id":1}]}`, `{"insert":{"l":[{"id":1}]}}`, "two entries have the id"},
			{`{"l":[{"id":1},{"id":1}]}`, `{"remove":{"l":[1]}}`, "two entries have the id"},
			{`{"l":[{"id":1},{"id":1}]}`, `{"add":{"l.1.n":1}}`, "two entries have the id"},
			{`{"l":[{"id":1},{"id":1}]}`, `PATCH {"l":{"1":null}}`, "two entries have the id"},
			{`{}`, `PATCH {"l":[]}`, "l has the rule list: use insert or remove"},
			{`{"l":[{"id":1}]}`, `PATCH {"l":{"1":{"id":2}}}`, "l.1: the id of an entry cannot be changed"},
			{`{"l":[{"id":1}]}`, `{"add":{"l.1.id":1}}`, "cannot be changed"},
			{`{"l":[{"id":1}]}`, `PATCH {"l":{"1":{"n":2}}}`, "l.1.n has the rule sum"},
			{`{"to":{"a":1,"b":1}}`, `PATCH {"to":{"a":2}}`, `the patch must also set "b"`},
			{`{}`, `{"add":{"to.a":1}}`, "to.a has the rule whole"},
		},
		`"list by p.k"`: {{`[{"p":{"k":2}}]`, `PATCH {"2":{"p":{"k":3}}}`, "cannot be changed"}, {`[{"p":{"k":2}}]`, `PATCH {"2":{"p":null}}`, `in the field "p.k"`}},
		`"sum"`:         {{`1`, `{"add":1e1500}`, "more than 1000 digits"}, {`1`, `PATCH 2`, "the value has the rule sum"}},
		"json-union":    {{`{}`, `PATCH {"l":[1]}`, "l has the rule set"}, {`{"l":[1]}`, `PATCH {"l":null}`, "l has the rule set"}, {`{}`, `{"insert":{"a":{"b.c":[1]}}}`, "has a dot"}},
		"set-union":     {{noValue, `{"insert":{"a":[1]}}`, "need an array"}, {noValue, `PATCH {"a":1}`, "has the rule set"}},
		"cart": {
			{noValue, `{"add":{"tea":-1}}`, `"tea": the quantity to add or take must be an integer`},
			{`{"items":{"a":9007199254740991}}`, `{"add":{"a":1}}`, "more than 9007199254740991"},
			{noValue, `PATCH {"add":{"a":1}}`, "does not support merge patches"},
			{`{}`, `{"add":{"a":1}}`, "not a cart"},
		},
		"pn-counter": {{noValue, `{"add":0.5}`, "add needs an integer"}, {`{"p":{"web":9007199254740991}}`, `{"add":1}`, "more than"}},
		"or-set":     {{noValue, `{"insert":[1]}`, "an array of strings"}},
		"max":        {{`"x"`, `{"see":1}`, "not a number"}, {`1`, `{"see":"2"}`, "see needs a number"}},
	} {
		m := loadAny(t, r, name)
		for _, c := range cases {
			if got, err := update(m, c.value, c.op, "web/7"); !refused(err) || !strings.Contains(err.Error(), c.want) {
				t.Errorf("%s: %s on %s = %s, %v; want the error %q", name, c.op, c.value, got, err, c.want)
			}
		}
	}
}

func TestSampleOperationsAreLawful(t *testing.T) {
	r := newRuntime(t)
	for _, name := range append(wasm.Names(), shopRules, orderRules, `"text"`, `"list"`, `"latest"`, `"whole"`, `"latest by at"`,
		`{"a":"list by k","a.*.b":"list","a.*.b.*.*":"sum","*":"latest"}`, `{"l":"list","l.*":"latest by at"}`, `{"*":"text"}`,
		`{"l":"list by p.k","l.*.p.n":"sum"}`, `{"l":"list by p.k","l.*.p":"changed"}`, `{"l":"list","l.*":"latest by m.v, lowest m.n"}`, `"latest by v, lowest m.n"`,
		`"sum"`, `"set"`, `"min"`, `"changed"`, `{"a\\.\"b.\\*":"sum","*":"changed"}`) {
		m := loadAny(t, r, name)
		operations, err := laws.OperationsOf(m)
		assert.OK(t, err)
		for _, op := range operations {
			if !m.HasUpdate() {
				break
			}
			req := resolver.UpdateRequest{Value: sibling(noValue), Operation: op.Body, ContentType: op.ContentType, ID: "a"}
			if _, _, err := m.Update(t.Context(), req, 0); err != nil && !strings.Contains(err.Error(), "no entry") {
				t.Errorf("%s refuses its sample operation %s: %v", name, op.Body, err)
			}
		}
		module, _ := plugins.Module(name)
		samples, err := laws.SamplesOf(module, m)
		assert.OK(t, err)
		report := laws.CheckModule(t.Context(), m, "ks", nil, mib, samples, laws.Options{Budget: time.Hour, Rounds: testenv.Size(16, 60)})
		if report.Outcome != laws.Lawful || (m.HasUpdate() && report.Laws[laws.InTurn] == 0) || (!m.IgnoresAncestor() && !report.ThreeWay()) {
			t.Errorf("%s: %s, %s, laws tested: %v", name, report.Outcome, report.Summary(), report.Laws)
		}
	}
}

func TestUpdateContentTypes(t *testing.T) {
	m := load(t, newRuntime(t), "json-merge")
	req := resolver.UpdateRequest{
		Value:       resolver.Sibling{Value: []byte(`{}`), ContentType: "application/ld+json"},
		Operation:   []byte(`{"a":1}`),
		ContentType: " Application/Merge-Patch+JSON ; charset=UTF-8",
	}
	resp, _, err := m.Update(t.Context(), req, 0)
	if err != nil || string(resp.Payload) != `{"a":1}` || resp.ContentType != req.Value.ContentType {
		t.Fatalf("got %+v, %v", resp, err)
	}
	req.Value.Value = resp.Payload
	if resp, _, err := m.Update(t.Context(), req, 0); err != nil || resp.Status != resolver.StatusKeep {
		t.Errorf("the same patch again: %+v, %v; want unchanged", resp, err)
	}
}

func TestCounterActor(t *testing.T) {
	m := load(t, newRuntime(t), "pn-counter")
	for id, actor := range map[string]string{"web7/18": "web7", "web7": "web7", "18": "18", "eu/web/1": "eu/web", "a/": "a/", `"é/1`: `"é`} {
		want := fmt.Sprintf(`{"n":{},"p":{%q:1}}`, actor)
		if got, err := update(m, noValue, `{"add":1}`, id); err != nil || got != want {
			t.Errorf("id %q: %s, %v; want %s", id, got, err, want)
		}
	}
	if got, err := update(m, noValue, `{"add":1}`, "\xff/1"); !refused(err) {
		t.Errorf("an id that is not UTF-8: %q, %v", got, err)
	}
}

// checkUpdate requires a refusal, or a canonical result that the module can merge later.
func checkUpdate(t *testing.T, m *resolver.Module, value, op string) (accepted bool) {
	t.Helper()
	got, err := update(m, value, op, "web/7")
	if err != nil && !refused(err) {
		t.Fatalf("%.80q on %.80q: %v", op, value, err)
	}
	if err != nil || got == noValue {
		return false
	}
	if again, err := merge(m, got, got); err != nil || again != got || !json.Valid([]byte(got)) {
		t.Fatalf("%.80q on %.80q = %.80q, which merges to %.80q, %v", op, value, got, again, err)
	}
	return true
}

func TestHostileOperations(t *testing.T) {
	r := newRuntime(t)
	bodies := hostileValues(24 << 10)
	for name := range updateCases {
		m := loadAny(t, r, name)
		for _, body := range bodies {
			for _, form := range []string{`PATCH %s`, `{"add":%s}`, `{"insert":%s}`, `{"see":%s}`, `{"insert":{"tags":%s}}`, `{"insert":{"l":%s}}`} {
				checkUpdate(t, m, noValue, fmt.Sprintf(form, body))
			}
		}
	}
}

// A path must not create a value that is too deep for the module's own parser.
func TestUpdateDepthLimit(t *testing.T) {
	m := load(t, newRuntime(t), "json-union")
	for names, want := range map[int]bool{62: true, 63: false, 30000: false} {
		op := `{"insert":{"` + strings.Repeat("a.", names-1) + `a":[[]]}}`
		if got := checkUpdate(t, m, noValue, op); got != want {
			t.Errorf("a path of %d names: accepted = %v, want %v", names, got, want)
		}
	}
}

// The default fuel suffices only if an update does not rescan the value for each name.
func TestLargeUpdate(t *testing.T) {
	list := func(format string, n int) string {
		parts := make([]string, n)
		for i := range parts {
			parts[i] = fmt.Sprintf(format, 99999-i)
		}
		return strings.Join(parts, ",")
	}
	r := newRuntime(t)
	cart := `{"items":{` + list(`"%d":1`, 20000) + `}}`
	for name, c := range map[string]struct{ value, op string }{
		shopRules: {cart, `{"add":{` + list(`"items.%d":1`, 4000) + `}}`},
		"cart":    {cart, `{"remove":[` + list(`"%d"`, 4000) + `]}`},
		"or-set":  {`{"removes":[` + list(`"%d"`, 20000) + `]}`, `{"insert":[` + list(`"%d"`, 4000) + `]}`},
	} {
		if !checkUpdate(t, loadAny(t, r, name), c.value, c.op) {
			t.Errorf("%s refused the operation", name)
		}
	}
}

func FuzzUpdate(f *testing.F) {
	r := newRuntime(f)
	var modules []*resolver.Module
	for name, cases := range updateCases {
		modules = append(modules, loadAny(f, r, name))
		for _, c := range cases {
			f.Add(c.value, c.op)
		}
	}
	f.Fuzz(func(t *testing.T, value, op string) {
		for _, m := range modules {
			checkUpdate(t, m, value, op)
		}
	})
}
