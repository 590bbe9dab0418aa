package chaos

import (
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
	"time"
)

func TestCompareSums(t *testing.T) {
	sum := func(count int, s string) partitionSum { return partitionSum{Count: count, Sum: s, Sound: true} }
	for name, c := range map[string]struct {
		held map[string]partitionSum
		want string
	}{
		"equal":           {map[string]partitionSum{"n1": sum(1, "a"), "n2": sum(1, "a"), "n3": sum(1, "a")}, ""},
		"different sum":   {map[string]partitionSum{"n1": sum(1, "a"), "n2": sum(1, "b"), "n3": sum(1, "a")}, "with sum"},
		"missing key":     {map[string]partitionSum{"n1": sum(2, "a"), "n2": sum(1, "a"), "n3": sum(2, "a")}, "keys"},
		"missing replica": {map[string]partitionSum{"n1": sum(1, "a"), "n2": sum(1, "a")}, "2 nodes have it"},
		"unreliable sum":  {map[string]partitionSum{"n1": sum(1, "a"), "n2": sum(1, "a"), "n3": {Count: 1, Sum: "a"}}, "not sure"},
	} {
		err := compareSums(map[int]map[string]partitionSum{7: c.held})
		if (c.want == "") != (err == nil) || (err != nil && !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
	}
	if compareSums(map[int]map[string]partitionSum{}) == nil {
		t.Error("compareSums succeeded without any partitions, want an error")
	}
}

// A plan is determined by its seed and spans the whole run. No other fault overlaps a wipe or the start
// of a membership change.
func TestPlan(t *testing.T) {
	ids := []string{"n1", "n2", "n3", "n4", "n5", "n6"}
	for seed := range uint64(200) {
		draw := func() []fault { return plan(rand.New(rand.NewPCG(seed, 0)), time.Minute, ids, true) }
		faults := draw()
		if !reflect.DeepEqual(faults, draw()) {
			t.Fatalf("seed %d produced two different plans", seed)
		}
		if n := len(faults); n < 10 || faults[n-1].from < 40*time.Second {
			t.Errorf("seed %d: got %d faults, the last at %v; want at least 10, the last at 40s or later", seed, n, faults[n-1].from)
		}
		for i, a := range faults {
			if a.to < a.from || a.to > time.Minute || len(a.nodes) == 0 {
				t.Errorf("seed %d: invalid fault %+v", seed, a)
			}
			for _, b := range faults[:i] {
				if apart := b.to < a.from || a.to < b.from; !apart && (a.exclusive() || b.exclusive() || (a.isPartition() && b.isPartition())) {
					t.Errorf("seed %d: %v overlaps %v", seed, a, b)
				}
			}
		}
	}
}

func TestShortestPlanHasRequiredFaults(t *testing.T) {
	for seed := range uint64(200) {
		counts := map[string]int{}
		for _, f := range plan(rand.New(rand.NewPCG(seed, 0)), minLength, []string{"n1", "n2", "n3", "n4", "n5", "n6"}, false) {
			counts[f.kind]++
			if f.kind == faultCut && len(f.nodes) == 1 {
				counts["isolation"]++
			}
			if f.to > minLength {
				t.Errorf("seed %d: %v ends at %v", seed, f, f.to)
			}
		}
		if counts["isolation"] < 2 || counts[faultCut] == counts["isolation"] || counts[faultKill] == 0 || counts[faultWipe] == 0 ||
			counts[faultJoin]+counts[faultReplace] != 1 {
			t.Errorf("seed %d: got the faults %v", seed, counts)
		}
	}
}
