package storm

import (
	"testing"
	"time"

	"dynamo/sim/plan"
)

// Only half of the seeds have keys with one writer, so the single quick run of TestStorm may have none.
func TestKeysWithOneWriter(t *testing.T) {
	seed := *first
	for !drawsVariables(plan.Plan{Seed: seed}) {
		seed++
	}
	report := checkPlan(t, planWith(seed, 4*time.Second, 0, plan.Kill))
	if len(report.Coverage[string(plan.Kill)]) == 0 {
		t.Errorf("no write has met the crash:\n%v", report.Coverage)
	}
}
