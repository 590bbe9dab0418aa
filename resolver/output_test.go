package resolver

import (
	"bytes"
	"fmt"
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

func TestOtherCallsDoNotHideOutputOfMerges(t *testing.T) {
	// The module prints its request, which has the key.
	a := resolverModule(nil, slices.Concat(wasm.Get(0), wasm.Get(1), wasm.Call(0), ops(0x00)))
	a = a.WithImports(wasm.Import{Module: "dynamo", Name: "log", Params: "ii"})
	var log bytes.Buffer
	r := newRuntime(t, testLimits())
	r.log = slog.New(slog.NewTextHandler(&log, nil))
	r.checkOutputLevel = slog.LevelDebug
	m := mustCompile(t, r, a.Encode())
	call := func(purpose Purpose, key string) string {
		req := twoSiblings()
		req.Key = []byte(key)
		_, outcome, _ := m.Merge(WithPurpose(t.Context(), purpose), req, 100) // it traps
		return outcome.Output
	}
	const flood = 1000
	for i := range flood {
		call(PurposeCheck, fmt.Sprint("checked", i))
		call(PurposeValidate, fmt.Sprint("validated", i))
	}
	call(PurposeMerge, "merged1")
	call(PurposeMerge, "merged2")
	output := call(PurposeTry, "tried\xff"+strings.Repeat("x", 8<<10))
	if !strings.Contains(output, "tried\ufffd") || len(output) > 5<<10 {
		t.Errorf("got %d bytes of output: %.100q", len(output), output)
	}
	assert.OK(t, m.Close(t.Context()))

	for text, want := range map[string]bool{"merged1": true, "merged2": true, "validated1": true, "checked": false, "tried": false} {
		if strings.Contains(log.String(), text) != want {
			t.Errorf("%q is in the log: %t, want %t", text, !want, want)
		}
	}
	if lines := strings.Count(log.String(), "\n"); lines > flood/2 {
		t.Errorf("the log has %d lines", lines)
	}
}
