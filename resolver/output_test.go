package resolver

import (
	"bytes"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"dynamo/internal/assert"
)

func TestRepeatedOutputIsCounted(t *testing.T) {
	var log bytes.Buffer
	a := resolverModule(nil, slices.Concat(i32(16), i32(5), callOp(0), ops(0x00)))
	a.imports = []importDef{{"dynamo", "log", "ii", ""}}
	a.exports = []exportDef{{"memory", 2, 0}, {"dynamo_alloc", 0, 1}, {"dynamo_resolve_v1", 0, 2}}
	r := newRuntime(t, testLimits())
	r.log = slog.New(slog.NewTextHandler(&log, nil))
	m := mustCompile(t, r, a.build())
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
