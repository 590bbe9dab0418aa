package textfile

import (
	"fmt"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func TestRunsMatchCharacters(t *testing.T) {
	part := rapid.SampledFrom([]string{"a", "é", "€", "😀", ",", "¦", `"`, `\`, "\r", "\n", "\t", "\x00", "\x1a", "\xff", "\xe2\x82", "\ufffd"})
	rapid.Check(t, func(t *rapid.T) {
		// The padding puts the end of the buffer among the parts.
		padding := strings.Repeat("x", rapid.OneOf(rapid.Just(0), rapid.IntRange(sampleBytes-12, sampleBytes)).Draw(t, "padding"))
		file := padding + strings.Join(rapid.SliceOf(part).Draw(t, "parts"), "")
		delimiter := rapid.SampledFrom([]rune{',', '¦'}).Draw(t, "delimiter")
		read := func(withRuns bool) string {
			r, err := NewReader(strings.NewReader(file), Options{})
			if err != nil {
				t.Fatal(err)
			}
			var text strings.Builder
			for {
				if withRuns {
					run := string(r.NextRun(delimiter))
					if strings.ContainsAny(run, "\"\\\r\n"+string(delimiter)) {
						t.Fatalf("the run %q is too long", strings.TrimLeft(run, "x"))
					}
					text.WriteString(run)
				}
				c, err := r.Next()
				if err != nil {
					return fmt.Sprintf("%q up to %s: %v", strings.TrimPrefix(text.String(), padding), r.Position(), err)
				}
				text.WriteRune(c)
			}
		}
		if got, want := read(true), read(false); got != want {
			t.Fatalf("got %s, want %s", got, want)
		}
	})
}
