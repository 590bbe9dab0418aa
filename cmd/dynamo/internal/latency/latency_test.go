package latency

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

func TestBuckets(t *testing.T) {
	durations := []time.Duration{0, 1, 63, 64, 127, 128, 129, 255, 256, 1000, time.Millisecond, time.Hour, math.MaxInt64}
	for shift := range 62 {
		durations = append(durations, 1<<shift-1, 1<<shift, 1<<shift+1)
	}
	for _, d := range durations {
		b := bucketOf(d)
		top := bucketTop(b)
		if top < d || float64(top-d) > float64(d)/subBuckets || bucketOf(top) != b || (top < math.MaxInt64 && bucketOf(top+1) != b+1) {
			t.Errorf("%d is in bucket %d, up to %d", d, b, top)
		}
	}
	if new(Histogram).Quantile(500) != 0 {
		t.Error("an empty histogram has a non-zero median")
	}
	var l Histogram
	l.Add(-time.Second) // a clock that went back
	if l.Quantile(999) != 0 {
		t.Error("a negative latency counts")
	}
}

// Quantiles agree with those of the sorted list.
func TestQuantiles(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for _, n := range []int{1, 2, 10, 999, 5000} {
		var halves [2]Histogram
		var list []time.Duration
		for i := range n {
			d := time.Duration(math.Exp(rng.Float64() * 20))
			halves[i%2].Add(d)
			list = append(list, d)
		}
		slices.Sort(list)
		halves[0].Merge(&halves[1])
		for _, per := range []int{500, 950, 990, 999, 1000} {
			want := list[(n*per+999)/1000-1]
			if got := halves[0].Quantile(uint64(per)); got < want || float64(got-want) > float64(want)/subBuckets {
				t.Errorf("%d of %d: %v, want %v", per, n, got, want)
			}
		}
	}
}
