package laws

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"dynamo/resolver"
)

func TestAndCombinesCallResultsInEitherOrder(t *testing.T) {
	// This merge fails on more than two siblings, unless the first one starts with "x".
	merge := func(ctx context.Context, in []resolver.Sibling) (resolver.Response, error) {
		if !in[0].Ancestor && len(in) > 2 && in[0].Value[0] != 'x' {
			return resolver.Response{}, errors.New("boom")
		}
		return listMerge(union)(ctx, in)
	}
	check := func(quick bool, samples ...string) Report {
		return Check(t.Context(), merge, samplesFrom(samples...), Options{Budget: time.Hour, Verbatim: true, Quick: quick})
	}
	failing, quick := check(false, "a", "b", "c"), check(true, "a", "b", "c")
	const failure = "all merges of more than two siblings failed: boom"
	for name, c := range map[string]struct {
		a, b Report
		want string
	}{
		"failure and empty report":      {failing, Report{}, failure},
		"failure and quick check":       {failing, quick, failure},
		"failure and success":           {failing, check(true, "x1", "x2", "x3"), ""},
		"failure only in a quick check": {quick, Report{callsChecked: true}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			ab, ba := c.a.And(c.b), c.b.And(c.a)
			if ab.AlwaysFails() != c.want || ba.AlwaysFails() != c.want {
				t.Errorf("AlwaysFails() = %q, reversed %q; want %q", ab.AlwaysFails(), ba.AlwaysFails(), c.want)
			}
			if ab.Outcome != ba.Outcome || !slices.Equal(ab.Missed, ba.Missed) {
				t.Errorf("got %s %q, reversed %s %q; want them equal", ab.Outcome, ab.Missed, ba.Outcome, ba.Missed)
			}
		})
	}
}
