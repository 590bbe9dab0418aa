package plugins_test

import (
	"strings"
	"testing"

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
