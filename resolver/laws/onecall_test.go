package laws

import (
	"context"
	"strings"
	"testing"

	"dynamo/internal/assert"
	"dynamo/resolver"
)

func TestCheckCall(t *testing.T) {
	last := func(_ context.Context, in []resolver.Sibling) (resolver.Response, error) {
		return resolver.Response{Payload: in[len(in)-1].Value}, nil
	}
	returning := func(result string) Merge {
		return func(context.Context, []resolver.Sibling) (resolver.Response, error) {
			return resolver.Response{Payload: []byte(result)}, nil
		}
	}
	editing := func(edit func(document)) Merge {
		return documentMerge(true, func(in []document, _ uint64) any {
			for _, d := range in {
				edit(d)
			}
			return mergeFields(in, 0)
		})
	}
	dropsOwner := editing(func(d document) { delete(d, "owner") })
	convertsOwner := editing(func(d document) {
		d["mine"] = d["owner"] == "me"
		delete(d, "owner")
	})
	large := `{"text":"` + strings.Repeat("x", maxJSONBytes) + `","owner":"ann"`
	for _, c := range []struct {
		name       string
		merge      Merge
		base, a, b string
		law        string
		isOneCall  bool
	}{
		{"right", documentMerge(true, mergeFields), `{"id":7,"n":1}`, `{"id":7,"n":2}`, `{"id":7,"n":3}`, "", true},
		{"depends on the order", last, `{"n":1}`, `{"n":2}`, `{"n":3}`, Commutative, true},
		{"drops a shared field", dropsOwner, `{"owner":"ann"}`, `{"owner":"ann","a":1}`, `{"owner":"ann","b":1}`, Preserving, false},
		{"drops a field of a large value", dropsOwner, large + `}`, large + `,"a":1}`, large + `,"b":1}`, Preserving, false},
		{"drops a new field", dropsOwner, `{}`, `{"owner":"ann"}`, `{"b":1}`, Preserving, false},
		{"drops a removed field", dropsOwner, `{"owner":"ann"}`, `{"owner":"ann","a":1}`, `{"b":1}`, "", true},
		{"converts a field", convertsOwner, `{"owner":"ann"}`, `{"owner":"ann","a":1}`, `{"owner":"ann","b":1}`, "", false},
		{"corrupts a text", returning("Jos\uFFFD,ann"), "", "Jos\xe9", "ann", Preserving, true},
		{"sum that looks rounded", returning("16777216"), "5", "16777217", "4", "", true},
		{"rounds an ID", documentMerge(false, mergeFields), `{}`, `{"id":175928847299117063}`, `{"b":1}`, Preserving, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			in := []resolver.Sibling{{Value: []byte(c.base), Ancestor: true}, {Value: []byte(c.a)}, {Value: []byte(c.b)}}
			resp, err := c.merge(t.Context(), in)
			assert.OK(t, err)
			check := &checker{ctx: t.Context(), merge: c.merge, opts: Options{Quick: true}}
			broken, err := check.checkCall(resolver.Request{Siblings: in}, value{bytes: resp.Payload})
			assert.OK(t, err)
			if (broken == nil) != (c.law == "") || (broken != nil && broken.Law != c.law) {
				t.Errorf("got %v, want %q", broken, c.law)
			}
			if c.isOneCall && check.merges != 1 {
				t.Errorf("the check took %d calls, want 1", check.merges)
			}
		})
	}
}

// A loss counts if no further call explains it, so a call that timed out may have decided the verdict.
func TestViolationAfterTimeoutIsProvisional(t *testing.T) {
	dropsOwner := documentMerge(true, func(in []document, _ uint64) any {
		for _, d := range in {
			delete(d, "owner")
		}
		return mergeFields(in, 0)
	})
	in := []resolver.Sibling{{Value: []byte(`{"owner":"ann"}`), Ancestor: true}, {Value: []byte(`{"owner":"ann","a":1}`)}, {Value: []byte(`{"owner":"ann","b":1}`)}}
	resp, err := dropsOwner(t.Context(), in)
	assert.OK(t, err)
	for code, want := range map[resolver.Code]bool{resolver.CodeTimeout: true, resolver.CodeUnavailable: true, resolver.CodeFuel: false, resolver.CodeGuestError: false} {
		c := &checker{ctx: t.Context(), opts: Options{Quick: true}}
		c.merge = func(ctx context.Context, in []resolver.Sibling) (resolver.Response, error) {
			if c.merges == 2 { // after the reversed call, and the one that shows the loss
				return resolver.Response{}, &resolver.Error{Code: code}
			}
			return dropsOwner(ctx, in)
		}
		broken, _ := c.checkCall(resolver.Request{Siblings: in}, value{bytes: resp.Payload})
		if broken == nil || broken.Provisional != want {
			t.Errorf("%s: got %#v, want a violation with Provisional %v", code, broken, want)
		}
	}
}
