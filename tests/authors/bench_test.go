package authors

import (
	"fmt"
	"strings"
	"testing"
)

// BenchmarkCheckPut compares the validation of a value with its first step, which tests three equal values.
func BenchmarkCheckPut(b *testing.B) {
	const body = "return all({ n: older.n + newer.n - (base.n ?? 0) })"
	s := load(b, newRuntime(b), engine(b), script("", body, `{n:1}, {n:2}`))
	for _, fields := range []int{2, 500, 5000} {
		var members strings.Builder
		for i := range fields {
			fmt.Fprintf(&members, `,"field%d":"some text"`, i)
		}
		value := `{"n":5` + members.String() + "}"
		b.Run(fmt.Sprintf("bytes=%d/equal", len(value)), func(b *testing.B) {
			for b.Loop() {
				s.expect("PUT", s.checkEqualValues(value), "")
			}
		})
		b.Run(fmt.Sprintf("bytes=%d/all", len(value)), func(b *testing.B) {
			for b.Loop() {
				s.expect("PUT", s.checkPut(value), "")
			}
		})
	}
}
