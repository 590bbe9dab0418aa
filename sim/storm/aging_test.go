package storm

import (
	"slices"
	"testing"
	"time"

	"dynamo/sim/plan"
)

// TestAgedKinds runs each step of aged plans without random faults, so that nothing excuses a conflict.
func TestAgedKinds(t *testing.T) {
	if underRace || testing.Short() {
		t.Skip("too slow for short mode and the race detector")
	}
	const day = 24 * time.Hour
	const seed = 1001 // Its zones are close to each other.
	all := []string{"n1", "n2", "n3"}
	for _, tc := range []struct {
		name  string
		nodes int
		step  plan.Fault
	}{
		{"primary-cut", 5, plan.Fault{Kind: plan.PrimaryCut, For: time.Second}},
		{"absence", 3, plan.Fault{Kind: plan.Absence, Percent: 250}},
		{"long-cut", 5, plan.Fault{Kind: plan.LongCut, Percent: 130}},
		{"replace-disks", 3, plan.Fault{Kind: plan.ReplaceDisks}},
		{"replace-nodes", 3, plan.Fault{Kind: plan.ReplaceNodes}},
		{"replace-nodes-at-once", 3, plan.Fault{Kind: plan.ReplaceNodes, Percent: 1}},
		{"clocks-ahead", 3, plan.Fault{Kind: plan.ClockStep, Nodes: all, Offset: 2 * day}},
		{"clocks-behind", 3, plan.Fault{Kind: plan.ClockStep, Nodes: all, Offset: -2 * day}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			p := plan.Draw(seed, tc.nodes, 3*time.Second)
			tc.step.At = time.Second
			p.Faults = []plan.Fault{{Kind: plan.Age, At: time.Second, Percent: 100}, tc.step}
			r := checkPlan(t, p)
			if r.Faults[tc.step.Kind] != 1 {
				t.Errorf("the step happened %d times", r.Faults[tc.step.Kind])
			}
			isPartition := slices.Contains([]plan.Kind{plan.PrimaryCut, plan.Absence, plan.LongCut}, tc.step.Kind)
			if r.EarlierValues == 0 && !isPartition {
				t.Error("no earlier value was checked")
			}
		})
	}
}
