package mistakes

import (
	"flag"
	"fmt"
	"strings"
	"testing"
	"time"

	"dynamo/internal/seeded"
)

var (
	seeds  = flag.Uint64("mistakes.seeds", 5, "number of random plans")
	first  = flag.Uint64("mistakes.first", 1, "seed of the first plan")
	shrink = flag.Bool("mistakes.shrink", false, "print the fewest steps with which a plan still fails")
	trace  = flag.Bool("mistakes.trace", false, "print the nodes' logs")
)

func TestRandom(t *testing.T) {
	var total Report
	for seed := *first; seed < *first+*seeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			r := checkPlan(t, Draw(seed))
			total.Verified += r.Verified
			total.Excused += r.Excused
			total.Actions += r.Actions
			total.Replaced += r.Replaced
		})
	}
	t.Logf("%d writes verified, %d excused, %d actions of the operator, %d disks replaced", total.Verified, total.Excused, total.Actions, total.Replaced)
}

func TestScripts(t *testing.T) {
	for name, p := range Scripts() {
		t.Run(name, func(t *testing.T) {
			p.Seed = *first
			r := checkPlan(t, p)
			if r.Verified == 0 {
				t.Error("no write was verified")
			}
			if last := p.Steps[len(p.Steps)-1]; last.Kind == ReplaceDisk && r.Replaced != len(last.Machines) {
				t.Errorf("%d disks were replaced, want %d:\n%s", r.Replaced, len(last.Machines), strings.Join(r.Log, "\n"))
			}
		})
	}
}

func checkPlan(t *testing.T, p Plan) Report {
	if testing.Short() && t.Name() != "TestRandom/1" {
		t.Skip("skipped in short mode, which plays only one plan")
	}
	r := play(t, p)
	if len(r.Violations) == 0 {
		return r
	}
	if *shrink {
		var shortest Plan
		t.Run("shrink", func(t *testing.T) { // passes, so that its runs print no commands
			shortest = Shrink(p, func(p Plan) bool { return len(play(t, p).Violations) > 0 })
		})
		for _, s := range shortest.Steps {
			t.Log("needed:", s)
		}
	}
	t.Errorf("%d nodes: %s\n%s", p.Nodes, strings.Join(r.Violations[:min(3, len(r.Violations))], "\n"), strings.Join(r.Log, "\n"))
	return r
}

func play(t *testing.T, p Plan) (r Report) {
	logger := seeded.Logger(*trace)
	seeded.Test(t, p.Seed, func(t *testing.T) { r = Run(t.Context(), p, Options{Logger: logger, Now: time.Now}) })
	return r
}
