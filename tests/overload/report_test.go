package overload

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

const (
	// deadline is how long a result is of use. It is the default of request_timeout.
	deadline = 2 * time.Second
	// recoveredShare is the share of the calls that must succeed in time after a recovery.
	recoveredShare = 0.9
	// recoveryResolution is the resolution of recoveryTime.
	recoveryResolution = 250 * time.Millisecond
)

// sample is the result of one call.
type sample struct {
	// due is the time in the schedule. The latency counts from then, so a slow client cannot flatter the nodes.
	due, latency time.Duration
	failed       bool
}

// period is a part of the schedule.
type period struct{ start, end time.Duration }

func (p period) contains(at time.Duration) bool { return at >= p.start && at < p.end }

// summary counts the calls that were due in a period, by their outcome.
type summary struct{ inTime, late, failed int }

func (s summary) calls() int { return s.inTime + s.late + s.failed }

func (s summary) share(count int) float64 { return float64(count) / float64(s.calls()) }

func summarize(samples []sample, p period) summary {
	var out summary
	for _, s := range samples {
		switch {
		case !p.contains(s.due):
		case s.failed:
			out.failed++
		case s.latency > deadline:
			out.late++
		default:
			out.inTime++
		}
	}
	return out
}

// table returns the results in Markdown.
func table(samples []sample, spike period, end time.Duration) string {
	var b strings.Builder
	fmt.Fprintf(&b, "| calls that start | offered/s | goodput/s | succeed within %g s | succeed later | fail |\n", deadline.Seconds())
	b.WriteString("| --- | --- | --- | --- | --- | --- |\n")
	row := func(name string, p period) {
		s, seconds := summarize(samples, p), (p.end - p.start).Seconds()
		fmt.Fprintf(&b, "| %s | %.0f | %.0f | %.0f %% | %.0f %% | %.0f %% |\n", name,
			float64(s.calls())/seconds, float64(s.inTime)/seconds, 100*s.share(s.inTime), 100*s.share(s.late), 100*s.share(s.failed))
	}
	row("before the spike", period{0, spike.start})
	row("during the spike", spike)
	from := time.Duration(0)
	for _, to := range []time.Duration{time.Second, 2 * time.Second, 3 * time.Second, 5 * time.Second, 10 * time.Second, end - spike.end} {
		row(fmt.Sprintf("%g to %g s after it", from.Seconds(), to.Seconds()), period{spike.end + from, spike.end + to})
		from = to
	}
	return b.String()
}

// recoveryTime returns the time from the start of p after which recoveredShare of the calls in every second
// succeeded in time.
func recoveryTime(samples []sample, p period) (took time.Duration, ok bool) {
	for start := p.end - time.Second; start >= p.start; start -= recoveryResolution {
		s := summarize(samples, period{start, start + time.Second})
		if s.share(s.inTime) < recoveredShare {
			break
		}
		took, ok = start-p.start, true
	}
	return took, ok
}

func TestSummaries(t *testing.T) {
	var samples []sample
	for due := time.Duration(0); due < 5*time.Second; due += recoveryResolution {
		samples = append(samples, sample{due: due})
	}
	samples[1].failed = true
	samples[7].latency = 2 * deadline
	all := period{0, 5 * time.Second}
	if got, want := summarize(samples, all), (summary{inTime: 18, late: 1, failed: 1}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if took, ok := recoveryTime(samples, all); !ok || took != 2*time.Second {
		t.Errorf("got a recovery after %v (%t), want 2s", took, ok)
	}
	samples[19].failed = true
	if _, ok := recoveryTime(samples, all); ok {
		t.Error("a cluster that fails again counts as recovered")
	}
}
