package replay

import (
	"testing"

	"dynamo/node/model/causal"
)

func TestUndoes(t *testing.T) {
	for _, c := range []struct {
		base, newer, older, merged string
		want                       bool
	}{
		{`{"a":1}`, `{"a":2}`, `{"a":3}`, `{"a":3}`, true},
		{`{"a":1}`, `{"a":2}`, `{"a":3}`, `{"a":2}`, false},
		{`{"a":1}`, `{"a":2}`, `{"a":3}`, `{"a":4}`, false},
		{`{"a":1}`, `{"a":2}`, `{"a":2,"b":1}`, `{"a":2,"b":1}`, false},
		{`{"a":{"x":1,"y":1}}`, `{"a":{"x":2,"y":1}}`, `{"a":{"x":1,"y":2}}`, `{"a":{"x":1,"y":2}}`, true},
		{`{"a":{"x":1}}`, `{}`, `{"a":{"x":2}}`, `{"a":{"x":2}}`, true},
		{`{"tea":5}`, `{}`, `{"tea":7}`, `{"tea":2}`, false},
		{`[1,2]`, `[0,2]`, `[1,3]`, `[1,3]`, true},
		{`["a"]`, `["a","b"]`, `["a","b","c"]`, `["a","b","c"]`, false},
		{`[{"id":1,"a":1}]`, `[{"id":1,"a":2}]`, `[{"id":2,"a":7},{"id":1,"a":3}]`, `[{"id":2,"a":7},{"id":1,"a":3}]`, true},
		{`[{"id":1,"a":1}]`, `[{"id":1,"a":2}]`, `[{"id":2,"a":7},{"id":1,"a":3}]`, `[{"id":2,"a":7},{"id":1,"a":4}]`, false},
		{`[]`, `[{"id":1,"a":1}]`, `[{"id":2,"a":1}]`, `[{"id":1,"a":1},{"id":2,"a":1}]`, false},
		{`[{"id":1}]`, `[]`, `[{"id":1,"a":1}]`, `[{"id":1,"a":1}]`, true},
		{`text`, `newer`, `older`, `older`, true},
		{`text`, `newer`, `older`, `both`, false},
	} {
		value := func(text string) causal.Value { return causal.Value{Bytes: []byte(text)} }
		if got := undoes(value(c.base), value(c.newer), value(c.older), value(c.merged)); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}
