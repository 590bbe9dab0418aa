package plugins_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/resolver"
)

const checkedRules = `{"items":"list by name","items.*.qty":"sum","votes":"sum","tags":"set","seen":"max","notes":"text",` +
	`"status":"latest by at","address":"whole","size.width":"min"}`

func TestValueCheckTestsEveryField(t *testing.T) {
	m, err := loadRules(t, cachedRuntime(t), checkedRules)
	assert.OK(t, err)
	selfMerge := func(value string, timeMs uint64) error {
		s := resolver.Sibling{Value: []byte(value), ContentType: "application/json", TimeMs: timeMs}
		_, _, err := m.Merge(t.Context(), resolver.Request{Keyspace: "ks", Siblings: []resolver.Sibling{s, s}}, 0)
		return err
	}
	for value, field := range map[string]string{
		`{"items":[{"name":"tea","qty":1,"note":[{}]}],"votes":{"a":1},"tags":[{}],"seen":"x","notes":["a"],"status":{"at":1}}`: "",
		`{"items":null,"votes":null,"status":null,"size":null,"address":[{}],"other":[{"a":1}]}`:                                "",

		`{"items":[{"name":"tea","qty":"3"}]}`:      "items.tea.qty",
		`{"items":{"tea":1}}`:                       "items",
		`{"items":[1]}`:                             "items",
		`{"items":[{"qty":1}]}`:                     "items",
		`{"items":[{"name":"tea"},{"name":"tea"}]}`: "items",
		`{"votes":true}`:                            "votes",
		`{"votes":{"a":"1"}}`:                       "votes.a",
		`{"tags":"a"}`:                              "tags",
		`{"seen":[1]}`:                              "seen",
		`{"notes":5}`:                               "notes",
		`{"notes":[5]}`:                             "notes",
		`{"status":{"value":1}}`:                    "status",
		`{"size":5}`:                                "size",
	} {
		err := selfMerge(value, 0)
		if field == "" && err != nil {
			t.Errorf("%s: %v", value, err)
		}
		if field != "" && (!refused(err) || !strings.Contains(err.Error(), field+": ")) {
			t.Errorf("%s: got %v, want a refusal that names %s", value, err, field)
		}
		if err := selfMerge(value, 1); err != nil {
			t.Errorf("%s: a merge of two equal writes failed: %v", value, err)
		}
	}
}

func TestOperationKeepsValueFitting(t *testing.T) {
	m, err := loadRules(t, cachedRuntime(t), checkedRules)
	assert.OK(t, err)
	if got, err := update(m, `{}`, `{"insert":{"items":[{"name":"tea","qty":"3"}]}}`, "ann/1"); !refused(err) {
		t.Errorf("insert of a string under sum: got %s, %v; want a refusal", got, err)
	}
	const want = `{"tags":"a","votes":1}`
	if got, err := update(m, `{"tags":"a"}`, `{"add":{"votes":1}}`, "ann/1"); err != nil || got != want {
		t.Errorf("operation on a value that did not fit before: got %s, %v; want %s", got, err, want)
	}
}

// checkValue tests a value as a strict keyspace does, and returns the fuel that this has taken.
func checkValue(t *testing.T, m *resolver.Module, value string, maxBytes int) (uint64, error) {
	t.Helper()
	_, outcome, err := m.Merge(t.Context(), resolver.Request{Keyspace: "ks", Siblings: []resolver.Sibling{sibling(value), sibling(value)}}, maxBytes)
	return outcome.Fuel, err
}

func TestValueCheckParsesOnce(t *testing.T) {
	m := loadAny(t, cachedRuntime(t), `{"items.*":"sum"}`)
	items := map[string]int{}
	for i := range 500 {
		items[fmt.Sprintf("product-%08d", i)] = i * 100
	}
	cart := mustJSON(t, map[string]any{"items": items})
	check, err := checkValue(t, m, cart, 0)
	assert.OK(t, err)
	write := resolver.Sibling{Value: []byte(cart), TimeMs: 1}
	_, selfMerge, err := m.Merge(t.Context(), resolver.Request{Keyspace: "ks", Siblings: []resolver.Sibling{write, write}}, 0)
	assert.OK(t, err)
	if check > selfMerge.Fuel*6/10 {
		t.Errorf("the check takes %d units of fuel, and a merge of the value with itself %d", check, selfMerge.Fuel)
	}
}

func TestValueCheckRefusesValueThatGrowsTooLarge(t *testing.T) {
	m := loadAny(t, cachedRuntime(t), `{"n":"sum"}`)
	for _, field := range []string{
		`1e20`, `1E3`, `1e2`, `1e21`, `1e-6`, `12e-8`, `[[-1e9]]`, `0e9`, `1.50`, `0.0000001`, `0.000001`,
		`123456789012345678901`, `1234567890123456789012`, `1234567890123456789012.5`, `"\u0001\u007f\/\n"`,
	} {
		value := `{"other":` + field + `}`
		merged, err := merge(m, value, value)
		assert.OK(t, err)
		_, err = checkValue(t, m, value, len(value))
		if grows := len(merged) > len(value); grows != (err != nil) || (grows && resolver.CodeOf(err) != resolver.CodeOversize) {
			t.Errorf("%s is merged as %s, and its check at the size limit gives %v", value, merged, err)
		}
		if _, err := checkValue(t, m, value, max(len(value), len(merged))); err != nil {
			t.Errorf("%s fits, but: %v", value, err)
		}
	}
}

// Testing a list takes more memory than parsing it. If that is missing, the operation must not skip the test.
func TestOperationIsCheckedOrRefusedWithLittleMemory(t *testing.T) {
	limits := resolver.DefaultLimits()
	limits.MemoryBytes, limits.Timeout = mib, time.Hour
	r, err := resolver.New(resolver.Options{Limits: limits})
	assert.OK(t, err)
	defer r.Close(t.Context()) //nolint:errcheck // the test is over
	m := loadAny(t, r, `{"old":"list","new":"list","new.*.qty":"sum"}`)
	var list []map[string]int
	for len(list) < 20_000 {
		for range 1000 {
			list = append(list, map[string]int{"id": len(list)})
		}
		if _, err := update(m, mustJSON(t, map[string]any{"old": list}), `{"insert":{"new":[{"id":1,"qty":"3"}]}}`, "ann/1"); !refused(err) {
			t.Fatalf("%d entries: got %v, want a refusal", len(list), err)
		}
	}
}
