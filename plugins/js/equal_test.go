package js_test

import (
	"fmt"
	"strings"
	"testing"
)

// mergeFields compares JSON values in C and all others in JavaScript. Both must agree with the order of greatest.
func TestUnchangedFieldsAreFound(t *testing.T) {
	limits := testLimits()
	limits.Fuel *= 100
	eval := evaluator(t, runtimeWith(t, limits))
	// The values of a group are equal, and differ from those of all other groups.
	groups := [][]string{
		{`null`},
		{`false`},
		{`0`, `-0`, `0n`},
		{`1`, `0.5 + 0.5`, `new Number(1)`},
		{`1.5`},
		{`"1"`},
		{`"a".repeat(600) + "b".repeat(600)`, `"a".repeat(599) + "ab" + "b".repeat(599)`},
		{`[]`},
		{`{}`, `new Map()`},
		{`[1, 2]`, `new Set([2, 1])`, `Uint8Array.of(1, 2)`},
		{`[1, 3]`},
		{`[1]`},
		{`{0: 1}`},
		{`{length: 0}`},
		{`{a: 1, b: [{}]}`, `{b: [{}], a: 1}`, `new (class { a = 1; b = [{}] })`},
		{`{a: 1, c: [{}]}`},
		{`{a: 1}`, `{toJSON: () => ({a: 1})}`},
		{`{a: null}`, `{a: undefined}`},
		{`{b: null}`},
		{`{constructor: 1}`},
		{`{toJSON: 1}`},
		{`new Date(0)`, `"1970-01-01T00:00:00.000Z"`},
		{`Array(50).fill().reduce(v => [v], 1)`},
		{`Array(50).fill().reduce(v => [v], 2)`},
	}
	var values []string
	for i, group := range groups {
		for _, v := range group {
			values = append(values, fmt.Sprintf("[%d, () => (%s)]", i, v))
		}
	}
	// Two new arrays are merged only if they are equal.
	const (
		areEqual   = `(() => { try { return !!mergeFields([{f: [a()]}, {f: [b()]}], {}) } catch { return false } })()`
		mismatches = `[%s].flatMap(([i, a], _, all) => all.filter(([k, b]) => ` + areEqual + ` !== (i === k)).map(([, b]) => a + ' and ' + b))`
	)
	m := fmt.Sprintf(mismatches, strings.Join(values, ","))
	if got, err := eval(m); err != nil || got != "[]" {
		t.Errorf("wrong comparisons: %s, %v", got, err)
	}
	if got, err := eval(`typeof equalData`); err != nil || got != `"undefined"` {
		t.Errorf("scripts see the engine's function: %s, %v", got, err)
	}
}
