package jobs

import "time"

// Backoff describes a delay that starts at Min and doubles up to Max.
type Backoff struct{ Min, Max time.Duration }

// Delay returns Min doubled n times, but at most Max. A negative n counts as zero.
func (p Backoff) Delay(n int) time.Duration {
	n = max(n, 0)
	if p.Min > p.Max>>n {
		return p.Max
	}
	return p.Min << n
}

// Next returns the delay that follows previous. The delay after zero is Min.
func (p Backoff) Next(previous time.Duration) time.Duration {
	if previous > p.Max/2 {
		return p.Max
	}
	return min(max(2*previous, p.Min), p.Max)
}
