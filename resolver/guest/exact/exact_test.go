package exact

import (
	"encoding/json"
	"testing"
)

// A value either round-trips unchanged or is rejected.
func TestDecode(t *testing.T) {
	for value, want := range map[string]string{
		`{"id":175928847299117063,"x":1.50}`: `{"id":175928847299117063,"x":1.50}`,
		`"\ud83d\ude00 \\ud83d \u00e9"`:      `"😀 \\ud83d é"`,
		`"cut \ud83d"`:                       "",
		`"\ude00\ud83d"`:                     "",
		`"\ud83d\u0041"`:                     "",
		"\"Jos\xe9\"":                        "",
		`{} {}`:                              "",
		`{`:                                  "",
		``:                                   "",
	} {
		var v any
		err := Decode([]byte(value), &v)
		got, _ := json.Marshal(v)
		if (err != nil) != (want == "") || (err == nil && string(got) != want) {
			t.Errorf("%s: %s, %v, want %s", value, got, err, want)
		}
	}
	var known struct {
		ID uint64 `json:"id"`
	}
	if err := Decode([]byte(`{"id":175928847299117063}`), &known); err != nil || known.ID != 175928847299117063 {
		t.Errorf("got %+v, %v", known, err)
	}
	if err := Decode([]byte(`{"id":1,"owner":"ann"}`), &known); err == nil {
		t.Error("Decode accepted an unknown field")
	}
}
