package js_test

import (
	"fmt"
	"strings"
	"testing"

	"dynamo/internal/assert"
	"dynamo/plugins"
)

const mergeAllFields = "export const merge3 = (base, older, newer) => mergeFields([older, newer], base)"

func TestRespelledSideLoses(t *testing.T) {
	m := mustLoad(t, newRuntime(t), mergeAllFields)
	spelled := strings.NewReplacer("JS", `"2026-03-05T10:00:00.120Z"`, "GO", `"2026-03-05T10:00:00.12Z"`, "EARLIER", `"2026-03-01"`).Replace
	for _, c := range []struct{ base, a, b, want string }{
		{`{"x":JS}`, `{"x":EARLIER}`, `{"x":GO}`, `{"x":EARLIER}`},
		{`{"x":JS}`, `{}`, `{"x":GO}`, `{}`},
		{`{"x":JS}`, `{"x":JS,"y":1}`, `{"x":GO,"z":[]}`, `{"x":GO,"y":1,"z":[]}`},
		{`{"x":[{"at":JS}]}`, `{"x":[]}`, `{"x":[{"at":GO,"note":null}]}`, `{"x":[]}`},
		{`{}`, `{"x":[1]}`, `{"x":[]}`, `{"x":[1]}`},
		{`{"x":null}`, `{"x":"ann"}`, `{"x":{}}`, `{"x":"ann"}`},
		{`{"x":{}}`, `{}`, `{"x":[]}`, `{}`},
		{`{"x":{"a":1}}`, `{"x":{"a":2}}`, `{"x":{"a":1,"b":[]}}`, `{"x":{"a":2,"b":[]}}`},
		{`{"x":{"a":1}}`, `{"x":[]}`, `{"x":{"a":1,"b":2}}`, `{"x":{"b":2}}`},
		{`{"x":{"a":1,"b":1}}`, `{}`, `{"x":{"a":1,"c":null}}`, `{}`},
		{`{"x":1}`, `[]`, `{"x":1,"y":1}`, `{"y":1}`},
	} {
		for _, sides := range [][2]string{{c.a, c.b}, {c.b, c.a}} {
			got, err := merge(t, m, "application/json", spelled(c.base), spelled(sides[0]), spelled(sides[1]))
			if err != nil || got != spelled(c.want) {
				t.Errorf("merge(%s; %s) = %s, %v; want %s", c.base, sides, got, err, c.want)
			}
		}
	}
}

// mergeFields and the merge rules have a parser of timestamps each.
func TestTimestampsMatchTheRules(t *testing.T) {
	r := newRuntime(t)
	script := mustLoad(t, r, mergeAllFields)
	module, _ := plugins.Module("json-merge")
	rules, err := r.Load(t.Context(), module, nil)
	assert.OK(t, err)
	for text, isSame := range map[string]bool{
		"2026-03-05": true, "2026-03-05T00:00Z": true, "2026-03-05t00:00:00,12z": true, "2026-03-05 00:00:00.120000": true,
		"2026-03-04T24:00:00.12 UTC": true, "2026-03-05T05:30:00.12+0530": true, "2026-03-04T19:00:00.12-05": true,
		"2026-03-05T02:00:00.12+02:00[Europe/Kyiv]": true, "2026-03-05 02:00:00.12 +0200 EET": true, "Thu, 5 Mar 2026 00:00:00 GMT": true,
		"2026-03-05T00:00:00.121Z": false, "2026-03-05T00:00:00.100Z": false, "2026-03-05T00:00:00.12+01:00": false,
		"2026-03-05T00:00:00.12Z ": false, "2026-03-05 or later": false, "1926-03-05": false, "2026-3-5": false,
	} {
		base, respelled := `{"x":"2026-03-05T00:00:00.120Z"}`, fmt.Sprintf(`{"x":%q}`, text)
		fromScript, err := merge(t, script, "application/json", base, `{}`, respelled)
		assert.OK(t, err)
		fromRules, err := merge(t, rules, "application/json", base, `{}`, respelled)
		assert.OK(t, err)
		if (fromScript == `{}`) != isSame || (fromRules == `{}`) != isSame {
			t.Errorf("%s beside a removal: mergeFields gives %s, and the rules %s", text, fromScript, fromRules)
		}
	}
}
