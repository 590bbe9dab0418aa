package measure

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestZeta(t *testing.T) {
	sum := 0.0
	for n := 1.0; n <= 100_000; n++ {
		sum += 1 / math.Pow(n, zipfConstant)
		if slices.Contains([]float64{1, 2, 10_000, 10_001, 100_000}, n) && math.Abs(zeta(n, zipfConstant)-sum) > 1e-8 {
			t.Errorf("zeta(%v) = %v, want %v", n, zeta(n, zipfConstant), sum)
		}
	}
	const inYCSB = 26.46902820178302
	if got := zeta(zipfRanks, zipfConstant); math.Abs(got-inYCSB) > 1e-6 {
		t.Errorf("zeta of all ranks = %v, want %v", got, inYCSB)
	}
}

// TestZipfFollowsItsFormula compares the share of the first k ranks with the sum of their probabilities.
func TestZipfFollowsItsFormula(t *testing.T) {
	const draws = 100_000
	for _, n := range []float64{1000, zipfRanks} {
		z := newZipf(n, zipfConstant)
		ranks := make([]uint64, draws) // sorted, since rank is monotonic
		for i := range ranks {
			ranks[i] = z.rank((float64(i) + 0.5) / draws)
		}
		if last := z.rank(math.Nextafter(1, 0)); !slices.IsSorted(ranks) || last >= uint64(n) {
			t.Errorf("%v ranks: not in order, or the last one, %d, is out of range", n, last)
		}
		for _, k := range []float64{1, 2, 3, 10, 100, n / 2, n} {
			tolerance := 0.02
			if k <= 2 {
				tolerance = 1.0 / draws
			}
			below, _ := slices.BinarySearch(ranks, uint64(k))
			if got, want := float64(below)/draws, zeta(k, zipfConstant)/zeta(n, zipfConstant); math.Abs(got-want) > tolerance {
				t.Errorf("the first %v of %v ranks have a share of %.5f, want %.5f", k, n, got, want)
			}
		}
	}
}

func TestScrambledKeysKeepTheirPopularity(t *testing.T) {
	const keys, draws = 20_000, 200_000
	draw, rnd := scrambledZipfian(keys), rand.New(rand.NewPCG(1, 2))
	counts, popular := make([]int, keys), make([]int, keys)
	for range draws {
		counts[draw(rnd)]++
	}
	for i := range popular {
		popular[i] = i
	}
	slices.SortFunc(popular, func(a, b int) int { return counts[b] - counts[a] })
	for rank, key := range popular[:2] {
		want := 1 / math.Pow(float64(rank+1), zipfConstant) / zeta(zipfRanks, zipfConstant)
		if got := float64(counts[key]) / draws; math.Abs(got-want) > 0.002 {
			t.Errorf("rank %d has a share of %.4f, want %.4f", rank, got, want)
		}
	}
	if top := popular[:10]; slices.Max(top)-slices.Min(top) < keys/2 {
		t.Errorf("the most popular keys are close together: %v", top)
	}
}
