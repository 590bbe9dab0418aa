package rigged

import (
	"context"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/internal/wasm"
	"dynamo/plugins"
	builtins "dynamo/plugins/wasm"
	"dynamo/resolver"
)

// A rigged module fails for the selected requests and is unchanged for the others.
func TestRigged(t *testing.T) {
	limits := resolver.DefaultLimits()
	limits.Timeout = time.Hour // only fuel stops a merge
	rt, err := resolver.New(resolver.Options{Limits: limits, Logger: slog.New(slog.DiscardHandler)})
	assert.OK(t, err)
	defer func() { _ = rt.Close(context.Background()) }()
	merge := func(module []byte, a, b string) string {
		t.Helper()
		m, err := rt.Load(t.Context(), module, nil)
		assert.OK(t, err)
		res, _, err := m.Merge(t.Context(), resolver.Request{Keyspace: "k", Siblings: []resolver.Sibling{{Value: []byte(a)}, {Value: []byte(b)}}}, 1<<10)
		if err != nil {
			return string(resolver.CodeOf(err))
		}
		return string(res.Payload)
	}
	for _, name := range builtins.Names() {
		module, _ := plugins.Module(name)
		trapping, err := Trapping(Version(module, 7), 2)
		burning, err2 := ExhaustingFuel(module, 2)
		if err != nil || err2 != nil {
			t.Fatal(name, err, err2)
		}
		if name != "set-union" {
			continue
		}
		failed := 0
		for i := range 8 {
			a, b := `["a"]`, fmt.Sprintf("[%q]", "bcdefghi"[:i+1])
			want := merge(module, a, b)
			if got := merge(Version(module, 1), a, b); got != want {
				t.Errorf("another version: %s, want %s", got, want)
			}
			switch got := merge(trapping, a, b); got {
			case string(resolver.CodeTrap):
				failed++
				if got := merge(burning, a, b); got != string(resolver.CodeFuel) {
					t.Errorf("burning gives %s", got)
				}
			case want:
			default:
				t.Errorf("%s, want %s", got, want)
			}
		}
		if failed != 4 {
			t.Errorf("%d of 8 merges failed", failed)
		}
	}
	if _, err := rt.Check(SelectingSibling(1)); err != nil {
		t.Error(err)
	}
	for _, bad := range []string{"", wasm.Header, "no module", wasm.Header + "\x0a\xff"} {
		if _, err := Trapping([]byte(bad), 2); err == nil {
			t.Errorf("malformed module %q was accepted", bad)
		}
	}
}

func FuzzRigged(f *testing.F) {
	module, _ := plugins.Module("set-union")
	f.Add(module)
	f.Add(SelectingSibling(1))
	f.Fuzz(func(_ *testing.T, b []byte) {
		_, _ = Trapping(b, 2) // may fail, but must not panic
	})
}
