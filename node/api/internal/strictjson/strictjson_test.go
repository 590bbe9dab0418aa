package strictjson

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"io"
	"math"
	"reflect"
	"strings"
	"testing"
	"unicode/utf8"

	"pgregory.net/rapid"

	"dynamo/node/schema"
)

// document has a field of each kind that the documents of the API use.
type document struct {
	schema.BatchLine
	Op      int8               `json:"op"`
	Count   *uint64            `json:"count"`
	ID      uint64             `json:"id,string"`
	Raw     json.RawMessage    `json:"raw"`
	Inner   *schema.TrySibling `json:"inner"`
	Samples [][]byte           `json:"samples"`
	Plain   string
	Share   float64
}

func decodeWithLibrary(b []byte, into any) error {
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	if err := d.Decode(into); err != nil {
		return err
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return errors.New("more data")
	}
	return nil
}

type failer interface{ Fatalf(string, ...any) }

func compareWithLibrary(t failer, b []byte) {
	if !utf8.Valid(b) {
		return
	}
	var got, want document
	d := Decoder{MaxElements: math.MaxInt}
	err, wantErr := d.Decode(b, &got), decodeWithLibrary(b, &want)
	if (err == nil) != (wantErr == nil) || (err == nil && !reflect.DeepEqual(got, want)) {
		t.Fatalf("%q:\n got %+v, %v\nwant %+v, %v", b, got, err, want, wantErr)
	}
}

const example = "\t" + `{"op" : -128,"KEY":"\\\"\/\b\f\n\r\t\u00e9\ud83d\ude00\ud800\u0041é\\","\u006bey_base64":[1, 255,null],"value_base64":"Q\r\n\u0055\/A",` +
	`"replace":true,"ttl":" 7d","meta":{"a":"b","":null},"meta":{"c":"]}"},"count":18446744073709551615,"id":"12","raw":[{"a":"]"},1e3],` +
	`"inner":{"deleted":false},"inner":{"time_ms":1},"ſamples":["QQ==",null,[]],"plain":null}` + "\r\n"

func TestEditsOfAnExample(t *testing.T) {
	if err := (&Decoder{MaxElements: 3}).Decode([]byte(example), new(document)); err != nil {
		t.Fatal(err)
	}
	for i := range len(example) {
		compareWithLibrary(t, []byte(example[:i]))
		for _, edit := range []string{"", " ", `"`, `\`, "0", "-", "=", ",", "}", "]", "[", "n", "\f"} {
			compareWithLibrary(t, []byte(example[:i]+edit+example[i:]))
			compareWithLibrary(t, []byte(example[:i]+edit+example[i+1:]))
		}
	}
}

func TestEachValueInEachField(t *testing.T) {
	values := strings.Fields(`null true false 0 -0 1.0 1e2 -129 256 18446744073709551616 "" "1" "\u0031" "+1" "-1" "null" "n" "true" "QQ==" "QQ" [] [0] [256] [""] [[]] {} {"a":1} {"a":""}`)
	for _, f := range new(Decoder).fieldsOf(reflect.TypeFor[document]()) {
		for _, value := range values {
			compareWithLibrary(t, []byte(value))
			compareWithLibrary(t, []byte(`{"`+f.name+`":`+value+`}`))
			compareWithLibrary(t, []byte(`{"`+f.name+`":`+value+`,"`+f.name+`":null}`))
		}
	}
}

func TestEscapedBase64(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		size := rapid.SampledFrom([]int{0, 382, 383, 384, 385, 767, 768}).Draw(t, "size")
		text := base64.StdEncoding.EncodeToString(bytes.Repeat([]byte{0xff}, size))
		at := rapid.IntRange(0, len(text)).Draw(t, "at")
		extras := rapid.SampledFrom([]string{"", "", `\n`, `\r\n`, strings.Repeat(`\n`, 600), "QQ==", "AAAA", "=", `\u0141`, `\\u`})
		text = strings.ReplaceAll(text[:at], "/", `\/`) + extras.Draw(t, "middle") + strings.ReplaceAll(text[at:], "/", `\u002f`) + extras.Draw(t, "end")
		compareWithLibrary(t, []byte(`{"value_base64":"`+text+`"}`))
	})
}

func TestMaxElements(t *testing.T) {
	for text, want := range map[string]*TooManyError{
		`{"samples":["",""],"key_base64":[1,2,3]}`:           nil,
		`{"samples":["","","",""],"key":""}`:                 {"samples", 4, 2},
		`{"samples":["","",""],"samples":[""]}`:              nil,
		`{"meta":{"a":"","b":"","a":"","b":""}}`:             nil,
		`{"meta":{"a":"","b":""},"meta":{"c":""},"meta":{}}`: {"meta", 3, 2},
		`{"meta":{"a":"","b":"","c":""},"meta":null}`:        nil,
	} {
		err := (&Decoder{MaxElements: 2}).Decode([]byte(text), new(document))
		if got, _ := errors.AsType[*TooManyError](err); !reflect.DeepEqual(got, want) || (want == nil && err != nil) {
			t.Errorf("%s: got %v, want %v", text, err, want)
		}
	}
}

func FuzzDecode(f *testing.F) {
	f.Add([]byte(example))
	f.Fuzz(func(t *testing.T, b []byte) {
		// In a repeated list, encoding/json fills in null from the earlier list.
		if bytes.Count(b, []byte("[")) > 1 && bytes.Contains(b, []byte("null")) {
			_ = (&Decoder{MaxElements: 2}).Decode(b, new(document)) // must not panic
			return
		}
		compareWithLibrary(t, b)
	})
}
