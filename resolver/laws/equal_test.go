package laws

import (
	"fmt"
	"strings"
	"testing"
)

func TestEqualJSON(t *testing.T) {
	for _, size := range []int{1, maxJSONBytes} {
		text := strings.Repeat("x", size)
		value := fmt.Appendf(nil, `{"n":9007199254740993,"text":%q}`, text)
		for format, want := range map[string]bool{
			`{"text": %q, "n": 9007199254740993.0}`: true,
			`{"text": %q, "n": 9007199254740992}`:   false,
			`{"text": %q, "n": 9007199254740993}}`:  false,
		} {
			if got := EqualJSON(value, fmt.Appendf(nil, format, text)); got != want {
				t.Errorf("%s with a text of %d bytes: got %t, want %t", format, size, got, want)
			}
		}
	}
}
