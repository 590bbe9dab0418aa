package laws

import (
	"context"
	"slices"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/plugins"
	"dynamo/resolver"
)

// TestCheckModuleOperations runs the check through a real module, with its own sample operations,
// without any, and with those of the caller.
func TestCheckModuleOperations(t *testing.T) {
	limits := resolver.DefaultLimits()
	limits.Timeout = time.Hour
	rt, err := resolver.New(resolver.Options{Limits: limits})
	assert.OK(t, err)
	defer func() {
		if err := rt.Close(t.Context()); err != nil {
			t.Error(err)
		}
	}()
	code, _ := plugins.Module("cart")
	bare, err := WithOperations(code, nil)
	assert.OK(t, err)
	samples, err := Samples(code)
	assert.OK(t, err)
	for name, c := range map[string]struct {
		code   []byte
		ops    []Operation
		missed []string
	}{
		"own":   {code: code},
		"none":  {code: bare, missed: []string{missedOperations}},
		"given": {code: bare, ops: []Operation{{Body: []byte(`{"add":{"tea":1}}`)}}},
	} {
		m, err := rt.Load(t.Context(), c.code, nil)
		assert.OK(t, err)
		r := CheckModule(t.Context(), m, "carts", nil, 0, samples, Options{Budget: time.Hour, Rounds: 8, Operations: c.ops})
		if !r.ThreeWay() || !slices.Equal(r.Missed, c.missed) || (r.Laws[InTurn] > 0) != (c.missed == nil) {
			t.Errorf("%s: %s; %v", name, r.Summary(), r.Violation)
		}
	}
}

// The check of a large value with few differences must not wait for a slow one.
func TestCheckPassesLargeCheck(t *testing.T) {
	items := `"items":{` + joined(maxTargetBytes, `"%x":1`) + `}`
	in := []resolver.Sibling{{Value: []byte(`{` + items + `}`), Ancestor: true}, {Value: []byte(`{` + items + `,"a":1}`)}, {Value: []byte(`{` + items + `,"b":1}`)}}
	limits := resolver.DefaultLimits()
	limits.Timeout = time.Hour
	// The burst, which is a quarter, has room for the estimate of 2.5 such values.
	rt, err := resolver.New(resolver.Options{Limits: limits, CheckBytes: uint64(10 * memoryOf(in[1].Value))})
	assert.OK(t, err)
	defer func() { assert.OK(t, rt.Close(t.Context())) }()
	code, _ := plugins.Module("json-merge")
	m, err := rt.Load(t.Context(), code, nil)
	assert.OK(t, err)
	release, err := m.ReserveForCheck(t.Context(), "slow", 1<<40, resolver.BriefCheck)
	assert.OK(t, err)
	defer release()

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	req := resolver.Request{Keyspace: "healthy", Siblings: in}
	merged, _, err := m.Merge(ctx, req, 0)
	assert.OK(t, err)
	if broken, err := CheckCall(ctx, m, req, 0, resolver.Sibling{Value: merged.Payload}); broken != nil || err != nil {
		t.Errorf("a merge without suspects: got %v, %v", broken, err)
	}
	LossOfPut(ctx, m, "healthy", nil, 0, in[1], in[0]) // one field is a suspect
	assert.OK(t, ctx.Err())

	ctx, cancel = context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	LossOfPut(ctx, m, "healthy", nil, 0, in[1], resolver.Sibling{Value: []byte(`{"moved":{` + items + `}}`)})
	if ctx.Err() == nil {
		t.Error("many suspects were examined without the memory for that")
	}
}
