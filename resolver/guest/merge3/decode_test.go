package merge3

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"time"

	"dynamo/resolver/guest/exact"
)

type (
	label string
	upper string

	embedded struct{ E int }
	node     struct {
		Next *node
		Kids []node
		N    int
	}
	// kinds has a field of each kind that the shortcut decodes, and of some that it leaves to exact.Decode.
	kinds struct {
		S       string `json:"s"`
		B       bool   `json:"b,omitempty"`
		I       int8   `json:"i"`
		U       uint16 `json:"u"`
		F       float32
		P       **int64
		L       []label
		M       map[label]*node
		A       any
		Skipped int `json:"-"`
		hidden  int

		T     time.Time
		PT    *time.Time
		Addr  netip.Addr
		Raw   json.RawMessage
		Num   json.Number
		Bytes []byte
		Pair  [2]int
		ByInt map[int]string
		ByUp  map[upper]int
		Outer outer
		Twins twins
		Quote quoted
		Anon  struct{ time.Time }
	}
	outer struct {
		embedded
		X int
	}
	twins struct {
		Lower int `json:"x"`
		Upper int `json:"X"`
	}
	quoted struct {
		N int `json:"n,string"`
	}
)

func (u *upper) UnmarshalText(b []byte) error {
	*u = upper(strings.ToUpper(string(b)))
	return nil
}

// validKinds are values that the shortcut must decode without starting again.
func validKinds() []string {
	return []string{
		`null`, ` { } `,
		`{"s":"é","b":true,"i":-128,"u":65535,"F":1.5e-3,"P":-0,"L":["a",null,"\u00e9\n\ud83d\ude00"],"M":{"a":{"N":1,"Kids":[{"Next":{}}]},"b":null,"a":{}}}`,
		"{\n\t\"S\" : \"case\" ,\r\n\"\\u0062\" : false , \"l\" : [ ] , \"m\" : { } , \"p\" : null }",
		`{"A":{"a":[1.0,-2E+3,"x",true,false,null,[],{}],"a\"":9007199254740993}}`,
		`{"T":"2020-01-02T03:04:05Z","PT":null,"Addr":"::1","Raw": [1, {"]":"\\"}] ,"Num":1.50,"Bytes":"aGk=","Pair":[1],"ByInt":{"1":"a"}}`,
		`{"T":null,"Raw":null,"ByUp":{"a":1},"Outer":{"E":1,"X":2},"Twins":{"X":1},"Quote":{"n":"5"}}`,
	}
}

func TestShortcutDecodesOrdinaryValues(t *testing.T) {
	for _, text := range validKinds() {
		var v kinds
		if !(decoders{}).of(reflect.TypeFor[kinds]()).decodeAll([]byte(text), reflect.ValueOf(&v).Elem()) || v.hidden != 0 {
			t.Errorf("the shortcut failed on %s", text)
		}
	}
}

func checkSameAsExact[T any](t *testing.T, decode func([]byte) (T, error), text []byte) {
	t.Helper()
	var want T
	wantErr := exact.Decode(text, &want)
	got, err := decode(text)
	if fmt.Sprint(err) != fmt.Sprint(wantErr) || !reflect.DeepEqual(got, want) {
		t.Errorf("%q as %T:\ngot  %+v, %v\nwant %+v, %v", text, got, got, err, want, wantErr)
	}
}

// FuzzDecoder compares results and errors with those of exact.Decode, also for each deletion of one byte.
func FuzzDecoder(f *testing.F) {
	for _, text := range validKinds() {
		f.Add([]byte(text))
	}
	for _, text := range []string{
		``, `{} x`, "{}\x00", `{"s":"a",}`, `{"s":"\ud800"}`, "{\"s\":\"\xff\"}", "{\"s\":\"\n\"}", `{"s":"\x"}`, `{"s":1}`, `{"s":"a\`,
		`{"i":128}`, `{"i":1.0}`, `{"i":01}`, `{"i":+1}`, `{"i":1e1}`, `{"u":-0}`, `{"F":1e39}`, `{"F":.5}`, `{"F":1.}`, `{"F":-}`, `{"A":1e}`, `{"A":0x1}`,
		`{"Skipped":1}`, `{"-":1}`, `{"hidden":1}`, `{"ſ":"folded"}`, `{"L":["a"],"L":[null]}`, `{"M":{"a":{}},"M":{"b":{}}}`, `{"b":truefalse}`,
		`{"Anon":"2020-01-02T03:04:05Z"}`, `{"Anon":{}}`, `{"Raw":"\ud800"}`, `{"Raw":1 2}`, `{"Num":"1"}`, `[1,2,]`, `[[1],[2,3],null]`, `"a":`, `"\n",`,
		strings.Repeat("[", 150) + strings.Repeat("]", 150),
	} {
		f.Add([]byte(text))
	}
	asKinds, asAny, asLists, asPointer := newDecoder[kinds](), newDecoder[any](), newDecoder[[][]int](), newDecoder[*kinds]()
	f.Fuzz(func(t *testing.T, text []byte) {
		check := func(text []byte) {
			checkSameAsExact(t, asKinds, text)
			checkSameAsExact(t, asAny, text)
			checkSameAsExact(t, asLists, text)
			checkSameAsExact(t, asPointer, text)
		}
		check(text)
		for i := range min(len(text), 200) {
			check(append(text[:i:i], text[i+1:]...))
		}
	})
}
