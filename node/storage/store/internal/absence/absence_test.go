package absence

import (
	"math/rand/v2"
	"testing"
	"time"
)

// TestAbsencesExtendRetention compares the retention with a count of the intervals in which all members were present.
func TestAbsencesExtendRetention(t *testing.T) {
	const wantPresent = 200
	// The members come and go so often with the lower odds that absences have to be joined.
	for _, odds := range []int{3, 50} {
		rng := rand.New(rand.NewPCG(1, uint64(odds)))
		var l Log
		observed := []bool{false}
		nowMs := int64(1e12)
		l.Observe(nowMs, false)
		for range 2000 {
			absent := observed[len(observed)-1] != (rng.IntN(odds) == 0)
			observed = append(observed, absent)
			nowMs += Interval.Milliseconds()
			l.Observe(nowMs, absent)

			var want time.Duration
			for i, present := len(observed)-1, 0; ; i-- {
				if i < 1 || (!observed[i] && !observed[i-1]) {
					present++
				}
				if present > wantPresent {
					break
				}
				want += Interval
			}
			got := l.Extend(nowMs, wantPresent*Interval)
			if got < want || (odds == 50 && got != want) || len(l.mu.absences) > maxAbsences {
				t.Fatalf("odds %d: got %v with %d absences, want %v", odds, got, len(l.mu.absences), want)
			}
		}
	}
}

func TestOwnPauseIsAbsence(t *testing.T) {
	const startMs, pause = 1e12, 62 * time.Hour
	var l Log
	l.Observe(startMs, false)
	nowMs := startMs + pause.Milliseconds()
	before := l.Extend(nowMs, time.Hour) // a writer may trim before the next observation
	l.Observe(nowMs, false)
	if after, want := l.Extend(nowMs, time.Hour), pause+time.Hour; before != want || after != want {
		t.Errorf("got %v and %v, want %v", before, after, want)
	}
}
