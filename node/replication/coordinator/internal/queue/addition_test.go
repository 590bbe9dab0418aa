package queue

import (
	"testing"

	"dynamo/node/model/causal"
)

func TestVerbsOf(t *testing.T) {
	for _, tc := range []struct {
		operation     string
		adds, removes bool
	}{
		{`{"add":{"n":1}}`, true, false},
		{`{"see":3}`, true, false},
		{`{"insert":{"remove":["a"]}}`, true, false},
		{`{"add":{"n":1},"remove":{"tags":["a"]}}`, true, true},
		{"\uFEFF" + `{"add":{"n":1}, "Take":{"tea":1}}`, true, true},
		{`{"add":{"n":1},"remove":[ ],"take":null}`, true, false},
		{`{"add":{"n":1},"remove":[{}]}`, true, true},
		{`{"like":"ann"}`, false, false},
		{"\x01\x02", false, false},
	} {
		if adds, removes := verbsOf([]byte(tc.operation)); adds != tc.adds || removes != tc.removes {
			t.Errorf("%q: got adds=%t and removes=%t, want %t and %t", tc.operation, adds, removes, tc.adds, tc.removes)
		}
	}
}

func TestIsEmpty(t *testing.T) {
	for value, want := range map[string]bool{
		`{}`: true, `[]`: true, `null`: true, `{"items":{},"tags":[]}`: true,
		`0`: false, `{"n":0}`: false, `{"tags":[{}]}`: false, "\x00\x00": false,
		` { "a\":1" : { "[1]" : [ ] , "b\\" : null } } `: true,
		`""`: false, `{"a":"null"}`: false, `{"a":[null]}`: false, `{"a":false}`: false, `{`: false, ``: false,
	} {
		if got := isEmpty(causal.Value{Bytes: []byte(value)}); got != want {
			t.Errorf("%q: got %t, want %t", value, got, want)
		}
	}
}

func TestHasOnlyAdd(t *testing.T) {
	for operation, want := range map[string]bool{
		`{"add":1}`: true,
		" {\n\"add\" : {\"a.b\": -1, \"c\": 2} }\n": true,
		`{"add":{"n":1},"remove":{"tags":["a"]}}`:   false,
		`{"see":{"n":1},"add":{"n":1}}`:             false,
		`{"add":{"n":1}} {"remove":{}}`:             false,
		`{"added":1}`:                               false,
		`{"add":}`:                                  false,
		``:                                          false,
	} {
		if got := hasOnlyAdd([]byte(operation)); got != want {
			t.Errorf("hasOnlyAdd(%q) = %v, want %v", operation, got, want)
		}
	}
}
