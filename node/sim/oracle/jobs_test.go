package oracle

import (
	"math"
	"testing"
	"time"
)

func TestLostJobNeedsPlainPut(t *testing.T) {
	const created = 10 * time.Second
	for _, c := range []struct {
		name               string
		put                *plainPut
		hasNoVote, excused bool
	}{
		{name: "no plain PUT"},
		{name: "a later one lacks the job", put: &plainPut{ended: created + time.Second}, excused: true},
		{name: "an undecided one lacks the job", put: &plainPut{ended: math.MaxInt64}, excused: true},
		{name: "an earlier one lacks the job", put: &plainPut{ended: created - time.Second}},
		{name: "a later one has kept the job", put: &plainPut{ended: created + time.Second, entries: map[int]int{1: 1}}},
		{name: "one has carried the job", hasNoVote: true, excused: true},
	} {
		k := &jobKey{jobs: []*job{{entry: 1, created: created, outcome: acknowledged, hasNoVote: c.hasNoVote}, {entry: 2, outcome: unknown}}}
		if c.put != nil {
			k.mu.plainPuts = []*plainPut{c.put}
		}
		if _, err := k.checkJobs(map[int]int{2: 1}); (err == nil) != c.excused {
			t.Errorf("%s: got %v, want an excuse: %t", c.name, err, c.excused)
		}
	}
}
