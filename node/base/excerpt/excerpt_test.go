package excerpt

import (
	"errors"
	"strings"
	"testing"
)

func TestSprintf(t *testing.T) {
	fits := strings.Repeat("😀", quotedRunes)
	for _, c := range []struct{ got, want string }{
		{Sprintf("%q %s %3d %v", "a\n", []byte("b"), 7, errors.New("c")), `"a\n" b   7 c`},
		{Sprintf("%[2]q %.2[1]s", "abc", ""), `"" ab`},
		{Sprintf("%q", fits), `"` + fits + `"`},
		{Sprintf("%q", fits+"a"), `"` + fits + `..."`},
		{Sprintf("%q", []byte(fits+fits)), `"` + fits + `..."`},
		{Sprintf("%q", strings.Repeat("\xff", 1<<20)), `"` + strings.Repeat(`\xff`, quotedRunes) + `..."`},
		{Sprintf("%v", errors.New(strings.Repeat("a", 1<<20))), strings.Repeat("a", plainRunes) + "..."},
		{Of(fits + "a"), fits + "..."},
	} {
		if c.got != c.want {
			t.Errorf("got %.2000s, want %s", c.got, c.want)
		}
	}
}
