package bulk

import "testing"

// The shortcuts give the results of the general code, for each short text of the characters that matter.
func TestShortcutsForNumbers(t *testing.T) {
	var check func(text string, room int)
	check = func(text string, room int) {
		isNumeric := isAmount(text)
		for _, decimal := range ".," {
			got, ok := parseNumber(text, decimal)
			if want, wantOK := parseAnyNumber(text, decimal); got != want || ok != wantOK {
				t.Errorf("%q with %q: got %q, want %q", text, decimal, got, want)
			}
			isNumeric = isNumeric || ok
		}
		if isNumeric && isClearlyText(text) {
			t.Errorf("%q is taken for text", text)
		}
		if room > 0 {
			for _, piece := range []string{"0", "1", "234", ".", ",", "-", "e", " ", "$", "x"} {
				check(text+piece, room-1)
			}
		}
	}
	check("", 5)
}
