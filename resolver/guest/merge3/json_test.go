package merge3

import (
	"encoding/json"
	"errors"
	"maps"
	"reflect"
	"strings"
	"testing"

	"dynamo/resolver/guest"
)

// TestMerge3Libraries in cmd/dynamo tests the behavior that this package shares with the other languages.

type cart struct {
	ID    any            `json:"id,omitempty"`
	Items map[string]int `json:"items"`
}

func mergeCarts(base, older, newer cart) (cart, error) {
	items := map[string]int{}
	for _, side := range []cart{older, newer} {
		for name := range side.Items {
			items[name] = older.Items[name] + newer.Items[name] - base.Items[name]
		}
	}
	maps.DeleteFunc(items, func(_ string, n int) bool { return n <= 0 })
	return cart{ID: newer.ID, Items: items}, nil
}

func validateCart(c cart) error {
	if c.Items["tea"] < 0 {
		return errors.New("negative tea")
	}
	return nil
}

func TestJSON(t *testing.T) {
	const none = "none"
	sibling := func(value string, timeMs uint64) guest.Sibling {
		if value == none {
			return guest.Sibling{Deleted: true, TimeMs: timeMs}
		}
		return guest.Sibling{Value: []byte(value), TimeMs: timeMs}
	}
	tea := func(n string) string { return `{"items":{"tea":` + n + `}}` }
	for name, c := range map[string]struct{ base, older, newer, want string }{
		"both changed":                {tea("10"), tea("12"), tea("13"), tea("15")},
		"new key":                     {none, tea("1"), tea("1"), tea("2")},
		"byte order mark":             {none, "\ufeff" + tea("1"), tea("1"), tea("2")},
		"large ID and markup":         {none, `{}`, `{"id":[9007199254740993,"<b>"]}`, `{"id":[9007199254740993,"<b>"],"items":{}}`},
		"delete and addition":         {tea("2"), none, tea("3"), tea("1")},
		"delete and removal":          {tea("2"), tea("1"), none, "Deleted()"},
		"empty without a delete":      {tea("2"), tea("1"), tea("1"), `{"items":{}}`},
		"invalid base":                {tea("-1"), tea("1"), tea("2"), "negative tea"},
		"invalid side":                {tea("1"), tea("2"), tea("-1"), "negative tea"},
		"unknown field":               {none, tea("1"), `{"note":1}`, `unknown field "note"`},
		"empty value is not a delete": {tea("2"), tea("1"), "", "EOF"},
	} {
		r := guest.Request{New: c.base == none, Siblings: []guest.Sibling{sibling(c.newer, 2), sibling(c.older, 1)}}
		if !r.New {
			r.Ancestor = new(sibling(c.base, 0))
		}
		result, err := overJSON(mergeCarts, newValidatingDecoder(validateCart)).resolve(r)
		got := result.String()
		if _, value, ok := result.Value(); ok {
			got = string(value)
		}
		if err != nil {
			got = err.Error()
		}
		if !strings.HasSuffix(got, c.want) {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

// An empty result deletes the key.
func TestExplicitZeroIsNotEmpty(t *testing.T) {
	type task struct {
		Done  *bool
		Note  any
		Links map[string]int
	}
	for name, c := range map[string]struct {
		value any
		want  bool
	}{
		"empty map":                  {task{Links: map[string]int{}}, true},
		"pointer to an empty struct": {&task{}, true},
		"pointer to false":           {task{Done: new(bool)}, false},
		"zero in an interface":       {task{Note: 0}, false},
	} {
		if got := isEmpty(reflect.ValueOf(c.value)); got != c.want {
			t.Errorf("%s: got %t, want %t", name, got, c.want)
		}
	}
}

func TestNull(t *testing.T) {
	accepts := func(_ any, err error) bool { return err == nil }
	for _, text := range []string{"null", "\ufeff null\r\n"} {
		null := []byte(text)
		for name, c := range map[string]struct{ got, want bool }{
			"struct":                    {accepts(newValidatingDecoder(validateCart)(null)), false},
			"number":                    {accepts(newValidatingDecoder[int](nil)(null)), false},
			"pointer":                   {accepts(newValidatingDecoder[*cart](nil)(null)), true},
			"slice":                     {accepts(newValidatingDecoder[[]int](nil)(null)), true},
			"struct without validation": {accepts(newDecoder[cart]()(null)), true},
		} {
			if c.got != c.want {
				t.Errorf("%s: accepts %q: got %t, want %t", name, text, c.got, c.want)
			}
		}
	}
}

func TestEqualDataHasEqualBytes(t *testing.T) {
	type settings struct {
		Window json.RawMessage
		Extra  map[string]any
	}
	var validated []string
	validate := func(s settings) error {
		validated = append(validated, string(s.Window))
		return nil
	}
	merge := overJSON(func(base, older, newer settings) (settings, error) {
		if !reflect.DeepEqual(base, older) || !reflect.DeepEqual(base, newer) {
			t.Errorf("the arguments differ: %s, %s, %s", base, older, newer)
		}
		return newer, nil
	}, newValidatingDecoder(validate))
	windows := []string{`{"w":1,"t":"é"}`, `{"w": 1.0, "t": "\u00e9"}`, `{"t":"é","w":1}`}
	value := func(window, zoom string) []byte {
		return []byte(`{"Window":` + window + `,"Extra":{"price":2.00,"zoom":` + zoom + `}}`)
	}
	got, err := merge(value(windows[0], "2"), value(windows[1], "2.0"), value(windows[2], "2e0"))
	if want := value(windows[2], "2"); err != nil || string(got) != string(want) {
		t.Errorf("got %s, %v; want %s", got, err, want)
	}
	if !reflect.DeepEqual(validated, windows) {
		t.Errorf("validate saw %s, want %s", validated, windows)
	}
}

// Readers may test a signature of each message.
func TestResultKeepsSpellingOfRawMessages(t *testing.T) {
	type events = map[string]json.RawMessage
	merge := overJSON(func(_, older, newer events) (events, error) {
		maps.Copy(newer, older)
		return newer, nil
	}, newDecoder[events]())
	const first, second = `"a":{"to":"Zo\u00eb","amount":1.0}`, `"b":{"amount":1,"to":"https:\/\/example.com"}`
	got, err := merge([]byte("{}"), []byte("{"+first+"}"), []byte("{"+second+"}"))
	if want := "{" + first + "," + second + "}"; err != nil || string(got) != want {
		t.Errorf("got %s, %v; want %s", got, err, want)
	}
}
