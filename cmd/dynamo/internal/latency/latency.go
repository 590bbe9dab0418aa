// Package latency provides Histogram, which records request latencies in constant memory.
package latency

import (
	"math/bits"
	"time"
)

// subBuckets is the number of buckets per power of two. It limits the relative error to 1/64.
const subBuckets = 64

// Histogram holds latencies in constant size: exact below 128 ns, within 1.6 % above.
type Histogram struct {
	counts [(64 - 5) * subBuckets]uint64
	// N counts the latencies, Max is the largest.
	N   uint64
	Max time.Duration
}

// bucketOf returns the bucket for d. Its inverse, bucketTop, returns a bucket's largest duration.
func bucketOf(d time.Duration) int {
	v := uint64(max(d, 0))
	shift := max(bits.Len64(v)-7, 0) // leaves v with at most 7 bits
	return shift*subBuckets + int(v>>shift)
}

func bucketTop(b int) time.Duration {
	if b < 2*subBuckets {
		return time.Duration(b)
	}
	shift := b/subBuckets - 1
	return time.Duration(uint64(b-shift*subBuckets+1)<<shift - 1)
}

// Add counts one latency.
func (l *Histogram) Add(d time.Duration) {
	l.counts[bucketOf(d)]++
	l.N++
	l.Max = max(l.Max, d)
}

// Merge adds the counts of o to l.
func (l *Histogram) Merge(o *Histogram) {
	for i, n := range o.counts {
		l.counts[i] += n
	}
	l.N += o.N
	l.Max = max(l.Max, o.Max)
}

// Quantile returns a quantile given in thousandths (990 is p99), or 0 if l is empty.
func (l *Histogram) Quantile(perMille uint64) time.Duration {
	want := (l.N*perMille + 999) / 1000
	var sum uint64
	for b, n := range l.counts {
		sum += n
		if n > 0 && sum >= want {
			return min(bucketTop(b), l.Max)
		}
	}
	return 0
}
