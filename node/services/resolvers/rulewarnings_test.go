package resolvers

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/config"
	"dynamo/tests/cputime"
)

func TestRuleWarnings(t *testing.T) {
	values := [][]byte{[]byte(`{"Items":{"tea":1},"a.b":1,"empty":{},"tags":null,"name":"x","source":["a"],"lines":[{"sku":"a","qty":1}]}`), []byte("not JSON")}
	for text, want := range map[string]string{
		"items.*: sum\na\\.b: max\ntags: set\nempty.*.n: sum\n*: latest": "",
		"lines: list by SKU\nlines.*.qty: sum":                           "",
		"lines: list by sku\nlines.*.qyt: sum":                           `has the field lines.*.qyt; found ["qty" "sku"]`,

		"source: text":                     "",
		"items: latest by tea, lowest Tea": "",
		"items: latest by tea, milk.fat":   "expected objects with the field milk.fat",

		"lines: text":      "not always a string",
		"itmes.*: sum":     "has the field itmes;",
		`'["items"]': sum`: `has the field ["items"];`,
		"lines.*.qty: sum": `add the rule "lines: list by FIELD"`,
		"lines: list":      "expected objects with the field id",
		"name: sum":        "not always a number",
		"name.first: max":  "name is not an object",
	} {
		rules, err := config.Rules("", []byte(text))
		assert.OK(t, err)
		if got := strings.Join(RuleWarnings(rules, values), "\n"); (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
		if got := RuleWarnings(rules, nil); got != nil {
			t.Errorf("%q without values: %q", text, got)
		}
	}
}

func TestRuleWarningsForManyRulesAndFields(t *testing.T) {
	var text, fields strings.Builder
	for i := range 10_000 {
		fmt.Fprintf(&fields, `"Metric_%04d":%d,`, i, i)
		if i < 997 {
			fmt.Fprintf(&text, "metric_%04d: sum\n", i)
		}
	}
	rules, err := config.Rules("", []byte(text.String()+`metric_9999: set`+"\n"+`'["metric_9998"]': sum`+"\n"+`'["Metric_9997"]': sum`))
	assert.OK(t, err)
	values := slices.Repeat([][]byte{[]byte("{" + fields.String() + `"Last":1}`)}, 8)
	check := cputime.Limit(t, time.Second)
	got := RuleWarnings(rules, values)
	check("comparing 1,000 rules with 10,000 fields")
	if len(got) != 2 || !strings.Contains(got[0], `has the field ["metric_9998"]; found ["Last" "Metric_0000" `) || !strings.Contains(got[1], "not always an array") {
		t.Errorf("got %q", got)
	}
}
