package textfile

import (
	"fmt"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func TestSimpleRowsEqualOtherRows(t *testing.T) {
	pieces := rapid.SampledFrom([]string{"a", "é", `"a"`, `"`, `\`, ",", ",", "\t", "§", " ", "\n", "\n", "\r", "\r\n", "\ufeff", "\ufffd", "\xff", "\x00", "\x1a"})
	rapid.Check(t, func(t *rapid.T) {
		text, converted := strings.Join(rapid.SliceOfN(pieces, 0, 30).Draw(t, "text"), ""), rapid.Bool().Draw(t, "converted")
		for dialect := CSV; dialect <= cassandraTwice; dialect++ {
			for _, delimiter := range ",\t§ " {
				read := func(next func(*Table) (Row, error)) (rows string) {
					table := tableOf(text, delimiter, dialect)
					table.in.converted = converted
					table.in.peek(1) // fills the buffer
					for {
						row, err := next(table)
						rows += fmt.Sprintf("%#v %v %v\n", row, err, table.in.next)
						if err != nil {
							return rows
						}
					}
				}
				if got, want := read((*Table).readRow), read((*Table).readAnyRow); got != want {
					t.Fatalf("%q in dialect %d with %q:\n got %s\nwant %s", text, dialect, delimiter, got, want)
				}
			}
		}
	})
}
