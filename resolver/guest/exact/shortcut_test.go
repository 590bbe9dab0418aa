package exact

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"time"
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
	// kinds has a field of each kind that the shortcut decodes, and of some that it leaves to decodeStandard.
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
		v := kinds{M: map[label]*node{}}
		if !shortcutFor(reflect.TypeFor[kinds]()).tryDecode([]byte(text), reflect.ValueOf(&v).Elem()) || v.hidden != 0 {
			t.Errorf("the shortcut failed on %s", text)
		}
	}
}

func checkSameAsStandard[T any](t *testing.T, decode func([]byte) (T, error), text []byte) {
	t.Helper()
	var want T
	wantErr := decodeStandard(text, &want)
	got, err := decode(text)
	if fmt.Sprint(err) != fmt.Sprint(wantErr) || !reflect.DeepEqual(got, want) {
		t.Errorf("%q as %T:\ngot  %+v, %v\nwant %+v, %v", text, got, got, err, want, wantErr)
	}
}

// checkPreparedTargets decodes into values that are not zero. The caller's own reference to a map must see the same too.
func checkPreparedTargets(t *testing.T, text []byte) {
	t.Helper()
	for _, defaultText := range []string{"", "default"} {
		gotMap, wantMap := map[label]*node{}, map[label]*node{}
		got := kinds{S: defaultText, M: gotMap, ByInt: map[int]string{}}
		want := kinds{S: defaultText, M: wantMap, ByInt: map[int]string{}}
		err, wantErr := Decode(text, &got), decodeStandard(text, &want)
		if fmt.Sprint(err) != fmt.Sprint(wantErr) || !reflect.DeepEqual(got, want) || !reflect.DeepEqual(gotMap, wantMap) {
			t.Errorf("%q:\ngot  %+v, %v\nwant %+v, %v", text, got, err, want, wantErr)
		}
	}
}

// FuzzDecoder compares results and errors with those of decodeStandard, also for each deletion of one byte.
func FuzzDecoder(f *testing.F) {
	for _, text := range validKinds() {
		f.Add([]byte(text))
	}
	for _, text := range []string{
		``, `{} x`, "{}\x00", `{"s":"a",}`, `{"s":"\ud800"}`, "{\"s\":\"\xff\"}", "{\"s\":\"\n\"}", `{"s":"\x"}`, `{"s":1}`, `{"s":"a\`,
		`{"i":128}`, `{"i":1.0}`, `{"i":01}`, `{"i":+1}`, `{"i":1e1}`, `{"u":-0}`, `{"F":1e39}`, `{"F":.5}`, `{"F":1.}`, `{"F":-}`, `{"A":1e}`, `{"A":0x1}`,
		`{"Skipped":1}`, `{"-":1}`, `{"hidden":1}`, `{"ſ":"folded"}`, `{"L":["a"],"L":[null]}`, `{"M":{"a":{}},"M":{"b":{}}}`, `{"b":truefalse}`,
		`{"Anon":"2020-01-02T03:04:05Z"}`, `{"Anon":{}}`, `{"Raw":"\ud800"}`, `{"Raw":1 2}`, `{"Num":"1"}`, `[1,2,]`, `[[1],[2,3],null]`, `"a":`, `"\n",`,
		`{"M":null,"ByInt":null,"s":null}`, strings.Repeat("[", 150) + strings.Repeat("]", 150),
	} {
		f.Add([]byte(text))
	}
	asKinds, asAny, asLists, asPointer := NewDecoder[kinds](), NewDecoder[any](), NewDecoder[[][]int](), NewDecoder[*kinds]()
	f.Fuzz(func(t *testing.T, text []byte) {
		check := func(text []byte) {
			checkSameAsStandard(t, asKinds, text)
			checkSameAsStandard(t, asAny, text)
			checkSameAsStandard(t, asLists, text)
			checkSameAsStandard(t, asPointer, text)
			checkPreparedTargets(t, text)
		}
		check(text)
		for i := range min(len(text), 200) {
			check(append(text[:i:i], text[i+1:]...))
		}
	})
}
