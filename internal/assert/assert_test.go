package assert

import (
	"io"
	"slices"
	"testing"
)

// recorder is a T that keeps the arguments of Fatal.
type recorder struct{ fatal []any }

func (*recorder) Helper() {}

func (r *recorder) Fatal(args ...any) { r.fatal = append(r.fatal, args...) }

func TestOKFailsOnlyForAnError(t *testing.T) {
	var r recorder
	OK(&r, nil)
	OK(&r, io.EOF)
	if want := []any{io.EOF}; !slices.Equal(r.fatal, want) {
		t.Fatalf("Fatal was called with %v, want %v", r.fatal, want)
	}
}
