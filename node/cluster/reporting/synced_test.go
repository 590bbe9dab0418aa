package reporting

import (
	"strings"
	"testing"

	"dynamo/node/schema"
)

func TestWaitsFor(t *testing.T) {
	type report = schema.HealthReport
	for _, tc := range []struct {
		own, other *report
		want       string
	}{
		{&report{Ready: true}, nil, ""},
		{nil, &report{Ready: true, Unreachable: []string{"n1"}}, ""},
		{&report{Reason: "starting"}, nil, "it is not ready: starting"},
		{&report{Ready: true, Recovering: true}, nil, "it is catching up with the other members"},
		{&report{Ready: true, Recovering: true, FillingFrom: []string{"n2", "n3"}}, nil, "it is being filled from n2, n3"},
		{&report{Ready: true}, &report{Ready: true, Unreachable: []string{"n1"}}, "n2 cannot reach it"},
		{&report{Ready: true}, &report{Unreachable: []string{"n1"}}, ""},
		{&report{Ready: true}, &report{Hints: []schema.HintsKept{{For: "n1", Count: 7}}}, "n2 has hints for it (7)"},
		{&report{Ready: true}, &report{Hints: []schema.HintsKept{{For: "n1"}, {For: "n3", Count: 7}}}, ""},
	} {
		members := []schema.NodeHealth{{ID: "n1", HealthReport: tc.own}, {ID: "n2", HealthReport: tc.other}}
		if got := strings.Join(WaitsFor(members[0], members), "; "); got != tc.want {
			t.Errorf("%+v and %+v: got %q, want %q", tc.own, tc.other, got, tc.want)
		}
	}
}
