package plugins_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"dynamo/internal/assert"
	"dynamo/resolver"
	"dynamo/resolver/laws"
)

// maxRules is the limit of a rules file.
const maxRules = 1000

// fieldNames has ways to name the i-th of many fields. Those that differ only in letter case need exact paths.
func fieldNames() map[string]func(i int) (name, path string) {
	plain := func(name string) (string, string) { return name, name }
	// twoLetters spells i in binary.
	twoLetters := func(i int, zero, one string) string {
		return strings.NewReplacer("0", zero, "1", one).Replace(fmt.Sprintf("%010b", i))
	}
	return map[string]func(int) (string, string){
		"common prefix": func(i int) (string, string) { return plain(fmt.Sprintf("metric_of_the_shop_%04d", i)) },
		"common suffix": func(i int) (string, string) { return plain(fmt.Sprintf("%04d_metric_of_the_shop", i)) },
		"other case": func(i int) (string, string) {
			return fmt.Sprintf("AZ_Metric_%04d", i), fmt.Sprintf("az_mETRIC_%04d", i)
		},
		"only case":   func(i int) (string, string) { n := twoLetters(i, "a", "A"); return n, `["` + n + `"]` },
		"not ASCII":   func(i int) (string, string) { return plain(twoLetters(i, "é", "É")) },
		"not letters": func(i int) (string, string) { return plain(twoLetters(i, "@", "`")) },
	}
}

func mustJSON(t *testing.T, v any) string {
	t.Helper()
	b, err := json.Marshal(v)
	assert.OK(t, err)
	return string(b)
}

func TestFuelIsLinearInRules(t *testing.T) {
	r := cachedRuntime(t)
	for kind, field := range fieldNames() {
		fuel := func(n int) uint64 {
			rules := map[string]string{}
			o, a, b, want := map[string]int{}, map[string]int{}, map[string]int{}, map[string]int{}
			for i := range n {
				name, path := field(i)
				rules[path] = []string{"sum", "min"}[i%2]
				o[name], a[name], b[name], want[name] = 1, 2, 3, []int{4, 2}[i%2]
			}
			m := loadAny(t, r, mustJSON(t, rules))
			in := []resolver.Sibling{{Value: []byte(mustJSON(t, o)), Ancestor: true}, sibling(mustJSON(t, a)), sibling(mustJSON(t, b))}
			resp, outcome, err := m.Merge(t.Context(), resolver.Request{Keyspace: "ks", Siblings: in}, 0)
			if err != nil || string(resp.Payload) != mustJSON(t, want) {
				t.Fatalf("%s, %d rules: got %.100s, %v", kind, n, resp.Payload, err)
			}
			return outcome.Fuel
		}
		if few, many := fuel(maxRules/10), fuel(maxRules); many > 11*few {
			t.Errorf("%s: ten times the rules and fields take %d units of fuel instead of %d", kind, many, few)
		}
	}
}

// Loading rules generates their samples, which have a field for each name in each path.
func TestRulesLoadAtTheLimit(t *testing.T) {
	r := cachedRuntime(t)
	for format, rule := range map[string]string{
		"field_%04d":       "text",
		"a.*.field_%04d":   "latest by at, lowest id",
		"list_%04d":        "list by key.id",
		"group_%04d.*.qty": "set",
		"deep_%04d" + strings.Repeat(".name", 63): "sum",
	} {
		rules := map[string]string{}
		for i := range maxRules {
			rules[fmt.Sprintf(format, i)] = rule
		}
		m, err := loadRules(t, r, mustJSON(t, rules))
		if err != nil {
			t.Errorf("%.20s: %v", format, err)
			continue
		}
		samples, err := laws.SamplesOf(nil, m)
		if err != nil || len(samples) < 2 {
			t.Errorf("%.20s: %d samples, %v", format, len(samples), err)
			continue
		}
		if _, err := mergeNew(m, string(samples[0]), string(samples[0])); err != nil {
			t.Errorf("%.20s: %v", format, err)
		}
	}
}
