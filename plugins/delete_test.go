package plugins_test

import "testing"

func TestDeletesAndRemovals(t *testing.T) {
	type merge3 struct{ o, a, b, want string }
	carts := []merge3{
		{`{"items":{"tv":1}}`, noValue, `{"items":{"tv":1,"bread":1}}`, `{"items":{"bread":1}}`},
		{`{"items":{"tea":5}}`, noValue, `{"items":{"tea":7}}`, `{"items":{"tea":2}}`},
		{`{"items":{"tea":5}}`, noValue, `{"items":{"tea":3}}`, noValue},
		{`{"items":{"tea":5}}`, noValue, `{"items":{"tea":5}}`, noValue},
		{`{"items":{"tea":5}}`, noValue, `{"items": {"tea":5.0}}`, noValue},
		{`{"items":{"tea":5}}`, noValue, `{"items":{}}`, noValue},
		{`{"items":{"tv":1}}`, noValue, `{"items":{"bread":1}}`, `{"items":{"bread":1}}`}, // a second delete
		{`{"items":{"tea":5}}`, `{"items":{}}`, `{"items":{"tea":7}}`, `{"items":{"tea":2}}`},
		{`{"items":{"tea":5}}`, `{"items":{}}`, `{"items":{}}`, `{"items":{}}`},
		{`{"items":{"tea":5}}`, `{"items":{"tea":6}}`, `{"items":{"tea":6}}`, `{"items":{"tea":7}}`},
		{``, noValue, `{"items":{"tea":1}}`, `{"items":{"tea":1}}`}, // the ancestor has no data
	}
	r := newRuntime(t)
	for name, cases := range map[string][]merge3{
		"cart":            carts,
		`{"items":"sum"}`: carts,
		shopRules: {
			{`{"items":{"tv":1},"note":"a","tags":["x"]}`, noValue, `{"items":{"tv":1},"note":"b","tags":["x","y"]}`, `{"note":"b","tags":["y"]}`},
			// A late write meets the remains of a delete, and must not bring the tv back.
			{`{"items":{"tv":1}}`, `{"note":"b"}`, `{"items":{"tea":1,"tv":1}}`, `{"items":{"tea":1},"note":"b"}`},
		},
		`"sum"`:      {{`5`, noValue, `7`, `2`}, {`5`, noValue, `4`, noValue}},
		"set-union":  {{`[1,2]`, noValue, `[1,3]`, `[3]`}, {`[1,2]`, noValue, `[2,1]`, noValue}},
		"json-merge": {{`{"a":{"x":1,"y":1},"b":1}`, noValue, `{"a":{"x":1,"y":0},"b":1}`, `{"a":{"y":0}}`}},
		"json-union": {{`{"a":[1],"b":[1]}`, noValue, `{"a":[1,2],"b":[]}`, `{"a":[2]}`}},
	} {
		m := loadAny(t, r, name)
		for _, c := range cases {
			for _, in := range [][2]string{{c.a, c.b}, {c.b, c.a}} {
				if got, err := mergeFrom(m, c.o, in[0], in[1]); err != nil || got != c.want {
					t.Errorf("%s: merge(%s; %s, %s) = %s, %v; want %s", name, c.o, in[0], in[1], got, err, c.want)
				}
			}
		}
	}
}
