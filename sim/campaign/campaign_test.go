package campaign

import (
	"strings"
	"testing"
)

func TestTruncate(t *testing.T) {
	long := strings.Repeat("line\n", 99) + "line"
	for _, c := range []struct {
		detail, want string
		trace        bool
	}{
		{"", "", false},
		{"one\ntwo", "one\ntwo", false},
		{long, strings.Repeat("line\n", 60) + "  and 40 more lines with --trace", false},
		{long, long, true},
	} {
		r := runner{opts: Options{Trace: c.trace}}
		if got := r.truncate(c.detail); got != c.want {
			t.Errorf("%q, want %q", got, c.want)
		}
	}
}
