package laws

import (
	"bytes"
	"context"
	"strings"
	"testing"

	"dynamo/resolver"
)

// bytewiseMerge3 imitates a merge3 module that returns early if two arguments have the same bytes. Otherwise it
// returns body(newer).
func bytewiseMerge3(body func(newer []byte) []byte) Merge {
	return func(_ context.Context, in []resolver.Sibling) (resolver.Response, error) {
		older, newer := in[len(in)-2].Value, in[len(in)-1].Value
		switch {
		case in[0].Ancestor && bytes.Equal(newer, in[0].Value):
			return resolver.Response{Payload: older}, nil
		case bytes.Equal(older, newer) || (in[0].Ancestor && bytes.Equal(older, in[0].Value)):
			return resolver.Response{Payload: newer}, nil
		}
		return resolver.Response{Payload: body(newer)}, nil
	}
}

func keepAll(newer []byte) []byte { return newer }

func dropOwner(newer []byte) []byte {
	for _, f := range fieldsOf(newer) {
		if strings.HasSuffix(f.path.text(), "owner") {
			return dropOwner(value{bytes: newer}.withField(f, nil).bytes)
		}
	}
	return newer
}

func newProbeChecker(ctx context.Context, body func([]byte) []byte) *checker {
	merge := bytewiseMerge3(body)
	o := Options{Quick: true, Features: resolver.FeatureMerge3, MergeNew: merge, ownSamples: samplesFrom(`{"n":1}`, `{"n":2}`)}
	return &checker{ctx: ctx, merge: merge, opts: o}
}

// hiddenLoss describes the data of v that the resolver loses in probes, or returns "".
func hiddenLoss(c *checker, v value) string {
	if broken := c.findHiddenLoss(v, c.findSuspects(v)); broken != nil {
		return broken.change.String()
	}
	return ""
}

func TestProbeGetsPastComparisonOfBytes(t *testing.T) {
	for _, text := range []string{
		`{"n":1,"owner":"ann"}`,
		"{\n  \"title\": \"a\",\n  \"owner\": 7\n}",
		`[{"n":1,"owner":"ann"},{"n":2,"owner":"bob"}]`,
		`{"open":true,"paid":false,"owner":"ann"}`,
	} {
		v := newValue([]byte(text))
		if loss := hiddenLoss(newProbeChecker(t.Context(), dropOwner), v); !strings.Contains(loss, "owner was") {
			t.Errorf("%s: got the loss %q", text, loss)
		}
		right := newProbeChecker(t.Context(), keepAll)
		if err := right.findRefusal(v); err != nil || right.merges != 1 {
			t.Errorf("%s: a right resolver got %v after %d calls, want no error after one", text, err, right.merges)
		}
		if failures := right.failedProbes(v); len(failures) > 0 || right.merges != 2 {
			t.Errorf("%s: %d probes have failed, and %d were made, want one that succeeds", text, len(failures), right.merges-1)
		}
	}
}

// Large arguments decide the cost of a call, so a valid value should be passed only once.
func TestRefusalPassesValidValueOnce(t *testing.T) {
	v := newValue([]byte(`{"n":1,"text":"` + strings.Repeat("a", 10_000) + `"}`))
	c := newProbeChecker(t.Context(), keepAll)
	if err := c.findRefusal(v); err != nil || c.spentBytes >= 2*len(v.bytes) {
		t.Errorf("got %v after arguments of %d bytes, want no error and one copy of %d bytes", err, c.spentBytes, len(v.bytes))
	}
}

// A resolver may refuse to merge a valid value with a sample, for example because their IDs differ.
func TestRefusalNeedsFailedProbes(t *testing.T) {
	for text, wantsRefusal := range map[string]bool{`{"n":1,"id":"a"}`: false, `{"n":1,"id":"invalid"}`: true} {
		c := newProbeChecker(t.Context(), keepAll)
		accept := c.merge
		c.merge = func(ctx context.Context, in []resolver.Sibling) (resolver.Response, error) {
			older, newer := in[len(in)-2].Value, in[len(in)-1].Value
			hasID := func(b []byte) bool { return bytes.Contains(b, []byte(`"id"`)) }
			if hasID(older) != hasID(newer) || bytes.Contains(newer, []byte("invalid")) {
				return resolver.Response{}, &resolver.Error{Code: resolver.CodeGuestError, Message: "wrong id"}
			}
			return accept(ctx, in)
		}
		c.opts.MergeNew = c.merge
		if err := c.findRefusal(newValue([]byte(text))); (err != nil) != wantsRefusal {
			t.Errorf("%s: got %v, want a refusal: %t", text, err, wantsRefusal)
		}
	}
}

// FuzzProbeValue checks that no value makes a probe panic, or blame a resolver that keeps all fields.
func FuzzProbeValue(f *testing.F) {
	for _, text := range []string{
		`{"a":" 1e5","owner":"` + strings.Repeat("9", 40) + `"}`,
		`{"":{"":-0},"a.b":1,"a":{"b":2,"owner":[[true],null]},"a":16777215}`,
		`["\ud83d","9999-12-31",1e400,{"owner":{"x":0.5}}]`,
		`"text"`,
		"\xff",
	} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		v := newValue(text)
		right := newProbeChecker(t.Context(), keepAll)
		if loss, err := hiddenLoss(right, v), right.findRefusal(v); loss != "" || err != nil {
			t.Errorf("got %q and %v", loss, err)
		}
		if failures := right.failedProbes(v); len(failures) > 0 {
			t.Errorf("the probes have failed: %v", failures)
		}
		hiddenLoss(newProbeChecker(t.Context(), dropOwner), v)
	})
}
