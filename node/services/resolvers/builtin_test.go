package resolvers

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"dynamo/node/problem"
	"dynamo/node/schema"
	"dynamo/resolver"
)

// The error for a misspelled name lists the valid names.
func TestUnknownBuiltin(t *testing.T) {
	for want, names := range map[string][]string{"this node has no built-in resolvers": nil, "choose one of cart, max": {"cart", "max"}} {
		r := New(Settings{Builtins: func(string) ([]byte, bool) { return nil, false }, BuiltinNames: names})
		err := r.builtin(&schema.Upload{Builtin: "crat"})
		e, ok := errors.AsType[*problem.Error](err)
		if !ok || e.Code != problem.ResolverInvalid || !strings.Contains(e.Detail, `"crat": `+want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

// A canceled upload or a stopping node must not report the module as invalid.
func TestTransientErrorIsNotInvalid(t *testing.T) {
	for code, want := range map[resolver.Code]problem.Code{
		resolver.CodeCanceled: problem.NotReady, resolver.CodeClosed: problem.NotReady,
		resolver.CodeUnavailable: problem.NotReady, resolver.CodeTooComplex: problem.ResolverInvalid,
	} {
		err := resolverError(fmt.Errorf("load: %w", &resolver.Error{Code: code, Message: "waiting to compile"}))
		e, ok := errors.AsType[*problem.Error](err)
		if !ok || e.Code != want || e.Retryable != (want == problem.NotReady) {
			t.Errorf("%s: %v, want %s", code, err, want)
		}
	}
}
