package jobs

import (
	"math"
	"slices"
	"testing"
	"time"
)

func TestDelayDoublesUpToMax(t *testing.T) {
	p := Backoff{Min: 3, Max: 25}
	var previous time.Duration
	for n, want := range []time.Duration{3, 6, 12, 24, 25, 25} {
		previous = p.Next(previous)
		if p.Delay(n) != want || previous != want {
			t.Errorf("step %d: Delay = %d, Next = %d, want %d", n, p.Delay(n), previous, want)
		}
	}
}

func TestExtremeArguments(t *testing.T) {
	p := Backoff{Min: time.Hour, Max: math.MaxInt64}
	got := []time.Duration{p.Delay(-1), p.Delay(40), p.Delay(math.MaxInt), p.Next(p.Max)}
	if want := []time.Duration{p.Min, p.Max, p.Max, p.Max}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
