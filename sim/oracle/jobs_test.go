package oracle

import "testing"

func TestJobCountsAsItsCallsHaveSaid(t *testing.T) {
	for _, c := range []struct {
		outcome outcome
		times   int
		isRight bool
	}{
		{acknowledged, 1, true},
		{acknowledged, 0, false},
		{unknown, 1, true},
		{unknown, 0, true},
		{refused, 1, false},
		{refused, 0, true},
	} {
		k := &jobKey{jobs: []*job{{entry: 1, outcome: c.outcome}}}
		if err := k.checkJobs(map[int]int{1: c.times}); (err == nil) != c.isRight {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}
