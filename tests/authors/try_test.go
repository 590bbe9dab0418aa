package authors

import (
	"strings"
	"testing"

	"dynamo/node/schema"
	"dynamo/node/services/resolvers"
)

func TestWarningOfTrialDoesNotParseLargeValues(t *testing.T) {
	s := load(t, newRuntime(t), engine(t), script("", "return newer", ""))
	base := schema.TrySibling{Value: []byte("[1" + strings.Repeat(",0", 100_000) + "]")}
	allocations := testing.AllocsPerRun(1, func() {
		s.expect("warning", resolvers.TryWarning(s.module, &base, []schema.TrySibling{{Value: []byte("[2]")}, base}), "equals the base")
	})
	if allocations > 1000 {
		t.Errorf("got %.0f allocations, want far fewer than the value has elements", allocations)
	}
}
