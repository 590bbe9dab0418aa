package textfile

import (
	"bufio"
	"errors"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func hasOpeningQuote(text string, delimiter rune) bool {
	return (&Reader{in: bufio.NewReaderSize(strings.NewReader(text), sampleBytes)}).skipToOpeningQuote(delimiter)
}

func TestNoOpeningQuoteIsPassed(t *testing.T) {
	pieces := rapid.SampledFrom([]string{"a", "a", "é", `"`, `\`, ",", "\t", "§", " ", "\n", "\r", "\ufeff"})
	rapid.Check(t, func(t *rapid.T) {
		// The padding puts the end of a sample among the pieces.
		padding := strings.Repeat("a", rapid.OneOf(rapid.Just(0), rapid.IntRange(sampleBytes-12, sampleBytes)).Draw(t, "padding"))
		text := strings.Join(rapid.SliceOfN(pieces, 0, 12).Draw(t, "text"), "")
		for _, delimiter := range ",\t§ " {
			if hasOpeningQuote(padding+text, delimiter) {
				continue
			}
			table := tableOf(padding+text, delimiter, MySQL)
			for err := error(nil); err == nil; {
				var row Row
				row, err = table.readRow()
				if errors.Is(err, ErrQuote) || slices.ContainsFunc(row.Cells, func(c Cell) bool { return c.Quoted }) {
					t.Fatalf("%q with %q has a cell in quotes", text, delimiter)
				}
			}
		}
	})
}

func TestInnerQuotesArePassed(t *testing.T) {
	const text = "1\tthe \"Old\" Town\n2\t12\"\n"
	if hasOpeningQuote(text, '\t') {
		t.Errorf("%q has no opening quote", text)
	}
}
