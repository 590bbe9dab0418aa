package resolver

import (
	"bytes"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"dynamo/internal/assert"
	"dynamo/internal/wasm"
)

func TestRepeatedOutputIsCounted(t *testing.T) {
	var log bytes.Buffer
	a := resolverModule(nil, slices.Concat(wasm.I32(16), wasm.I32(5), wasm.Call(0), ops(0x00)))
	a = a.WithImports(wasm.Import{Module: "dynamo", Name: "log", Params: "ii"})
	r := newRuntime(t, testLimits())
	r.log = slog.New(slog.NewTextHandler(&log, nil))
	m := mustCompile(t, r, a.Encode())
	for range 50 {
		if _, _, err := m.Merge(t.Context(), twoSiblings(), 100); CodeOf(err) != CodeTrap {
			t.Fatal(err)
		}
	}
	assert.OK(t, m.Close(t.Context()))
	if n := strings.Count(log.String(), "resolver says"); n != 2 || !strings.Contains(log.String(), "count=49") {
		t.Errorf("%d lines for 50 merges:\n%s", n, log.String())
	}
}
