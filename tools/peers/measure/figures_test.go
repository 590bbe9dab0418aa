package measure

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

func TestMedian(t *testing.T) {
	for _, c := range []struct {
		values []float64
		want   float64
	}{
		{[]float64{7}, 7},
		{[]float64{9, 1, 2}, 2},
		{[]float64{10, 1, 2, 4}, 3},
	} {
		before := slices.Clone(c.values)
		if got := median(c.values); got != c.want {
			t.Errorf("median(%v) = %v, want %v", c.values, got, c.want)
		}
		if !slices.Equal(before, c.values) {
			t.Errorf("median reordered %v to %v", before, c.values)
		}
	}
	if got := median(nil); !math.IsNaN(got) {
		t.Errorf("median of nothing = %v, want NaN", got)
	}
}

// A tenfold slowdown of the machine in one round affects both stores, but not their ratio.
func TestRatiosCompareWithinARound(t *testing.T) {
	base := []figures{{opsPerSecond: 1000}, {opsPerSecond: 100}, {opsPerSecond: 2000}}
	half := []figures{{opsPerSecond: 500}, {opsPerSecond: 50}, {opsPerSecond: 1000}}
	if got := medians(quotients(half, base))[opsPerSecond]; got != 0.5 {
		t.Errorf("ratio = %v, want 0.5", got)
	}
}

func TestFailedRoundsDoNotCount(t *testing.T) {
	base := []figures{{opsPerSecond: 1000}, nil, {opsPerSecond: 2000}, {opsPerSecond: 0}}
	other := []figures{{opsPerSecond: 2000}, {opsPerSecond: 9}, nil, {opsPerSecond: 9}}
	if got := medians(quotients(other, base)); len(got) != 1 || got[opsPerSecond] != 2 {
		t.Errorf("ratios = %v, want only the first round's 2", got)
	}
	if got := medians(base[:3])[opsPerSecond]; got != 1500 {
		t.Errorf("median = %v, want 1500", got)
	}
	if got := medians(quotients([]figures{nil}, []figures{nil})); len(got) != 0 {
		t.Errorf("ratios of failed rounds = %v, want none", got)
	}
}

// The spread is that of the ratios within rounds, 0.4 to 0.6, and not 60/2000 to 800/100.
func TestSpreadOfRatios(t *testing.T) {
	results := []result{
		{Mode: "large", Store: "other", Rounds: []figures{{opsPerSecond: 1}, {opsPerSecond: 1}, {opsPerSecond: 1}, {opsPerSecond: 1}}},
		{Mode: "mixed", Store: "dynamo", Rounds: []figures{{opsPerSecond: 1000}, {opsPerSecond: 100}, {opsPerSecond: 2000}, nil}},
		{Mode: "mixed", Store: "etcd", Rounds: []figures{{opsPerSecond: 450}, {opsPerSecond: 60}, {opsPerSecond: 800}, {opsPerSecond: 1}}},
	}
	compare(results)
	if got, want := results[2].Spreads[opsPerSecond], (spread{Min: 0.4, Max: 0.6}); got != want {
		t.Errorf("spread = %v, want %v", got, want)
	}
	byRound := quotients(results[2].Rounds, results[1].Rounds)
	for rounds, want := range []string{"-", "0.45", "0.53 (0.45-0.60)", "0.45 (0.40-0.60)", "0.45 (0.40-0.60)"} {
		if got := withSpread(byRound[:rounds], opsPerSecond, "", "-"); got != want {
			t.Errorf("ratio of %d rounds = %q, want %q", rounds, got, want)
		}
	}
}

// TestPercentile compares percentile with a brute-force count.
func TestPercentile(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	for _, n := range []int{1, 2, 3, 10, 99, 100, 101, 1000, 1001} {
		sorted := make([]time.Duration, n)
		for i := range sorted {
			sorted[i] = time.Duration(rnd.IntN(500))
		}
		slices.Sort(sorted)
		for _, perMille := range []int{0, 1, 500, 990, 999, 1000} {
			want := sorted[slices.IndexFunc(sorted, func(limit time.Duration) bool {
				covered := 0
				for _, d := range sorted {
					if d <= limit {
						covered++
					}
				}
				return covered*1000 >= perMille*n
			})]
			if got := percentile(sorted, float64(perMille)/1000); got != want {
				t.Errorf("percentile %v‰ of %d = %v, want %v", perMille, n, got, want)
			}
		}
	}
}

func TestLatenciesWithoutRequests(t *testing.T) {
	f := figures{}
	f.latencies(nil, readP50, readP99, readP999)
	f.divide(writeTail, 1, 0)
	if len(f) != 0 {
		t.Errorf("figures = %v, want none", f)
	}
}
