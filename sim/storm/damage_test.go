package storm

import (
	"testing"
	"time"

	"dynamo/sim/plan"
)

func TestOutlastsExpiryGrace(t *testing.T) {
	fault := func(k plan.Kind, at, length time.Duration) plan.Fault {
		return plan.Fault{Kind: k, At: at * time.Second, For: length * time.Second}
	}
	for _, tc := range []struct {
		name   string
		faults []plan.Fault
		want   bool
	}{
		{"one partition", []plan.Fault{fault(plan.Cut, 1, 8)}, false},
		{"faults in a row", []plan.Fault{fault(plan.Cut, 1, 8), fault(plan.Kill, 10, 8)}, true},
		{"recovery in between", []plan.Fault{fault(plan.Cut, 1, 8), fault(plan.Kill, 13, 8)}, false},
		{"slow network", []plan.Fault{fault(plan.Cut, 1, 8), fault(plan.Slow, 9, 8)}, false},
		{"ended by the run", []plan.Fault{fault(plan.Cut, 20, 8), fault(plan.Cut, 29, 8)}, false},
		{"long outage", []plan.Fault{fault(plan.LongOutage, 29, 20)}, true},
	} {
		if got := outlastsExpiryGrace(plan.Plan{Length: 30 * time.Second, Faults: tc.faults}); got != tc.want {
			t.Errorf("%s: got %t, want %t", tc.name, got, tc.want)
		}
	}
}
