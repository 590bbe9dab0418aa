package exact

import (
	"bytes"
	"encoding/json"
	"math/big"
	"reflect"
	"strings"
	"testing"
)

func TestCanonical(t *testing.T) {
	for written, want := range map[string]string{
		"\ufeff { \"b\" : [ 1 , { } ] , \"a\" : null }\n":     `{"a":null,"b":[1,{}]}`,
		`{"b":1,"\u0061":2,"a":3,"b":4}`:                      `{"a":3,"b":4}`,
		`"\u00e9\/\u003c\u000a\u0001\ud83d\ude00\"\\"`:        `"é/<\n\u0001😀\"\\"`,
		`[1.0,1.50,15e-1,-0.0,1E+2,1e-07,100,0.00,-12.5e-1]`:  `[1,1.5,1.5,0,100,0.0000001,100,0,-1.25]`,
		`[1e+21,1000000000000000000000,1e-30,1e999999999999]`: `[1e21,1e21,1e-30,1e999999999999]`,
		`123456789012345678901234567890.5`:                    `123456789012345678901234567890.5`,
		`"\ud800"`:                                            "",
		`{"a":1,}`:                                            "",
		"":                                                    "",
		strings.Repeat("[", 101) + strings.Repeat("]", 101):   "",
	} {
		if got, err := Canonical([]byte(written)); string(got) != want || (err != nil) != (want == "") {
			t.Errorf("%s: got %s, %v; want %s", written, got, err, want)
		}
	}
}

type (
	promoted struct{ Inner json.RawMessage }
	// holder has a json.RawMessage in each kind of place.
	holder struct {
		promoted
		Raw   json.RawMessage
		Ptr   *json.RawMessage
		Pair  [1]json.RawMessage
		ByID  map[int]struct{ List []json.RawMessage }
		Next  *holder
		Owner *holder `json:"-"`
	}
)

// decodeHolder returns a holder that has the message in each place.
func decodeHolder(t *testing.T, decode func([]byte, any) error, message string) (h holder) {
	t.Helper()
	const places = `{"Inner":X,"Raw":X,"Ptr":X,"Pair":[X],"ByID":{"1":{"List":[X,null]}},"Next":{"Raw":X}}`
	if err := decode([]byte(strings.ReplaceAll(places, "X", message)), &h); err != nil {
		t.Fatal(err)
	}
	return h
}

const writtenMessage = `{"b": 1.50, "a": {"d": "\u00e9", "c": 0}}`

// A module may test a checksum of the message, or pass it on to readers who do.
func TestDecodeKeepsRawMessages(t *testing.T) {
	if got := decodeHolder(t, Decode, writtenMessage); !reflect.DeepEqual(got, decodeHolder(t, json.Unmarshal, writtenMessage)) {
		t.Errorf("got %s", got.Raw)
	}
}

func TestUnifierRestoresRawMessages(t *testing.T) {
	messages := []string{writtenMessage, `{"a":{"c":0,"d":"é"},"b":1.5}`, `{"a": {"d":"é","c":0},"b":15e-1}`}
	var values []holder
	for _, message := range messages {
		values = append(values, decodeHolder(t, Decode, message))
	}
	restore := NewUnifier[holder]()(values)
	if !reflect.DeepEqual(values[0], values[1]) || !reflect.DeepEqual(values[0], values[2]) {
		t.Fatalf("the values differ: %s, %s, %s", values[0].Raw, values[1].Raw, values[2].Raw)
	}
	for i, message := range messages {
		if got := restore(values[i]); !reflect.DeepEqual(got, decodeHolder(t, Decode, message)) {
			t.Errorf("got %s, want %s in each place", got.Raw, message)
		}
	}
}

func TestUnifierKeepsEditInPlace(t *testing.T) {
	values := []json.RawMessage{[]byte(`[ 1 ]`)}
	restore := NewUnifier[json.RawMessage]()(values)
	values[0][1] = '2'
	if got := restore(values[0]); string(got) != "[2]" {
		t.Errorf("got %s", got)
	}
}

func TestUnifier(t *testing.T) {
	unify := NewUnifier[json.RawMessage]()
	for name, c := range map[string]struct{ in, want string }{
		"writers agree":      {`{"b":1.0,"a":1}|{"b":1.0,"a":2.50}`, `{"b":1.0,"a":1}|{"b":1.0,"a":2.50}`},
		"spaces and escapes": {`{"b": "\u00e9", "a": [ ]}|{"b":"é","a":[]}`, `{"b":"é","a":[]}|{"b":"é","a":[]}`},
		"nested order":       {`{"z":{"b":1,"a":2},"y":0}|[{"a":2,"b":1}]`, `{"z":{"a":2,"b":1},"y":0}|[{"a":2,"b":1}]`},
		"late dispute":       {`{"b":1,"a":2}|{"b":1,"a":2}|{"a":2,"b":1}`, `{"a":2,"b":1}|{"a":2,"b":1}|{"a":2,"b":1}`},
		"repeated name":      {`{"b":1,"a":2}|{"b":0,"a":2,"b":1}`, `{"a":2,"b":1}|{"a":2,"b":1}`},
		"numbers":            {`{"n":1,"m":1e-7}|{"n":1.0,"m":1e-07}|{"n":[1.0]}`, `{"n":1,"m":0.0000001}|{"n":1,"m":0.0000001}|{"n":[1]}`},
		"missing value":      {`|null`, `|null`},
	} {
		var values []json.RawMessage
		for text := range strings.SplitSeq(c.in, "|") {
			values = append(values, json.RawMessage(text))
		}
		unify(values)
		var got []string
		for _, v := range values {
			got = append(got, string(v))
		}
		if strings.Join(got, "|") != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

func TestUnifierFollowsCycleOnce(t *testing.T) {
	h := &holder{Raw: json.RawMessage(`[ ]`)}
	h.Next = h
	NewUnifier[*holder]()([]*holder{h, nil})
	if string(h.Raw) != "[]" {
		t.Errorf("got %s", h.Raw)
	}
}

// withFractions replaces each number of a decoded value with an exact fraction.
func withFractions(v any) any {
	switch v := v.(type) {
	case json.Number:
		if fraction, ok := new(big.Rat).SetString(string(v)); ok {
			return fraction.String()
		}
		return nil // the exponent is too large
	case []any:
		for i := range v {
			v[i] = withFractions(v[i])
		}
	case map[string]any:
		for name := range v {
			v[name] = withFractions(v[name])
		}
	}
	return v
}

// FuzzSpelling compares the data before and after a rewrite, as encoding/json reads it.
func FuzzSpelling(f *testing.F) {
	for _, text := range append(validKinds(), `{"b":1.0,"a":{"b":1,"a":-0e5},"b":"\u0000\ud83d\ude00"}`, `"\ud83d\u0041"`, `[01]`, `{"a" 1}`) {
		f.Add([]byte(text))
	}
	unify := NewUnifier[json.RawMessage]()
	f.Fuzz(func(t *testing.T, text []byte) {
		text = bytes.TrimLeft(text, "\ufeff")
		var want, got any
		canonical, err := Canonical(text)
		wantErr := decodeStandard(text, &want)
		mayBeTooDeep := bytes.Count(text, []byte("["))+bytes.Count(text, []byte("{")) > maxDepth
		if (err == nil) != (wantErr == nil) && (err == nil || !mayBeTooDeep) {
			t.Fatalf("%q: got %v, want %v", text, err, wantErr)
		}
		if err != nil {
			return
		}
		reencoded, _ := json.Marshal(want)
		if other, _ := Canonical(reencoded); !bytes.Equal(other, canonical) {
			t.Fatalf("%q gives %s, but %s gives %s", text, canonical, reencoded, other)
		}
		if decodeStandard(canonical, &got) != nil || !reflect.DeepEqual(withFractions(got), withFractions(want)) {
			t.Fatalf("%q gives other data: %s", text, canonical)
		}
		values := []json.RawMessage{text, canonical, reencoded}
		unify(values)
		if !bytes.Equal(values[0], values[1]) || !bytes.Equal(values[0], values[2]) {
			t.Fatalf("%q is unified to %s", text, values)
		}
	})
}
