package laws

import (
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
