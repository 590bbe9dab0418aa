package reporting

import (
	"slices"
	"testing"

	"dynamo/node/cluster"
	"dynamo/node/schema"
)

func TestPrimariesNeeded(t *testing.T) {
	for _, tt := range []struct{ owners, r, w, want int }{
		{1, 1, 1, 1},
		{2, 1, 2, 1},
		{2, 2, 1, 2},
		{3, 1, 1, 1},
		{3, 2, 2, 2},
		{3, 1, 3, 2}, // a majority votes
		{3, 3, 1, 3}, // any primary may have the only copy
		{3, 3, 2, 2},
		{5, 2, 2, 2},
		{5, 1, 3, 3},
		{2, 3, 3, 1}, // fewer members than N
	} {
		q := cluster.Quorum{Owners: make([]string, tt.owners), Copies: cluster.Copies{R: tt.r, W: tt.w}}
		if got := primariesNeeded(q); got != tt.want {
			t.Errorf("%d owners, R=%d, W=%d: got %d, want %d", tt.owners, tt.r, tt.w, got, tt.want)
		}
	}
}

func TestFindTroubles(t *testing.T) {
	for name, tt := range map[string]struct {
		// change edits the reports of n1, which stops, and of n2.
		change func(n1, n2 *schema.HealthReport)
		want   []string
	}{
		"healthy":                     {func(_, _ *schema.HealthReport) {}, nil},
		"the stopping node is unwell": {func(n1, _ *schema.HealthReport) { n1.Recovering, n1.Unreachable = true, []string{"n2"} }, nil},
		"hints on the stopping node": {
			func(n1, _ *schema.HealthReport) { n1.Hints = []schema.HintsKept{{For: "n3", Count: 2}} },
			[]string{"n3: n1 has hints for it (2)"},
		},
		"broken link": {func(_, n2 *schema.HealthReport) { n2.Unreachable = []string{"n1", "n3"} }, []string{"n3: n2 cannot reach it"}},
		"stall":       {func(_, n2 *schema.HealthReport) { n2.Disk.Stalled = "fsync" }, []string{"n2: its writes are stalled: fsync"}},
		"corruption":  {func(_, n2 *schema.HealthReport) { n2.Disk.CorruptPending = 1 }, []string{"n2: it is restoring corrupt records (1)"}},
	} {
		ids := []string{"n1", "n2", "n3"}
		var members []schema.NodeHealth
		for _, id := range ids {
			members = append(members, schema.NodeHealth{ID: id, Reachable: true, HealthReport: &schema.HealthReport{Ready: true}})
		}
		tt.change(members[0].HealthReport, members[1].HealthReport)
		if got := FindTroubles(members, "n1").Describe(ids); !slices.Equal(got, tt.want) {
			t.Errorf("%s: got %q, want %q", name, got, tt.want)
		}
	}
}
