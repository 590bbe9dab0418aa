package overload

import (
	"fmt"
	"io"
	"math"
	"slices"
	"testing"
	"time"
)

// summary describes the requests of one user in one phase.
type summary struct {
	// offered is the rate at which requests really left. goodput is the rate at which successes arrived in time.
	offered, goodput float64
	// The other fields describe the requests that were due in the phase.
	requests int
	outcomes map[outcome]int
	// latencies has those of successful requests, and delays has how late the generator was. Both are sorted.
	latencies, delays []time.Duration
}

func summarize(samples []sample, p phase) summary {
	out := summary{outcomes: map[outcome]int{}}
	for _, s := range samples {
		if s.outcome != notSent && p.contains(s.started) {
			out.offered++
		}
		// Count by arrival, so that a phase gets no credit for a backlog that the node works off later.
		if s.outcome == succeeded && p.contains(s.ended) {
			out.goodput++
		}
		if !p.contains(s.due) {
			continue
		}
		out.requests++
		out.outcomes[s.outcome]++
		out.delays = append(out.delays, s.started.Sub(s.due))
		if s.outcome == succeeded {
			out.latencies = append(out.latencies, s.latency())
		}
	}
	seconds := p.end.Sub(p.start).Seconds()
	out.offered /= seconds
	out.goodput /= seconds
	slices.Sort(out.latencies)
	slices.Sort(out.delays)
	return out
}

// quantile returns a quantile of sorted durations, or 0 if there are none.
func quantile(sorted []time.Duration, q float64) time.Duration {
	if len(sorted) == 0 {
		return 0
	}
	return sorted[int(math.Ceil(q*float64(len(sorted))))-1]
}

func milliseconds(d time.Duration) string {
	if d == 0 {
		return "–"
	}
	return fmt.Sprintf("%.1f ms", 1000*d.Seconds())
}

// printFlood prints the results of the user who causes the overload.
func printFlood(w io.Writer, samples []sample, phases []phase) {
	peak := 0.0
	for _, p := range phases {
		peak = max(peak, summarize(samples, p).goodput)
	}
	printf(w, "| load | planned/s | offered/s | goodput/s | of peak | p50 | p99 | 503 | timed out | other errors | not sent | generator's delay, p99 |\n")
	printf(w, "| --- | --- | --- | --- | --- | --- | --- | --- | --- | --- | --- | --- |\n")
	for _, p := range phases {
		if p.rate == 0 {
			continue
		}
		s := summarize(samples, p)
		printf(w, "| %s | %.0f | %.0f | %.0f | %.0f %% | %s | %s | %d | %d | %d | %d | %s |\n",
			p.name, p.rate, s.offered, s.goodput, 100*s.goodput/peak,
			milliseconds(quantile(s.latencies, 0.5)), milliseconds(quantile(s.latencies, 0.99)),
			s.outcomes[rejected], s.outcomes[timedOut], s.outcomes[failed], s.outcomes[notSent], milliseconds(quantile(s.delays, 0.99)))
	}
}

// printLight prints the results of the light user. In the first phase, it is alone.
func printLight(w io.Writer, samples []sample, phases []phase) {
	usual := quantile(summarize(samples, phases[0]).latencies, 0.99)
	printf(w, "| the other user's load | requests | succeeded | p50 | p99 | p99, times the usual |\n")
	printf(w, "| --- | --- | --- | --- | --- | --- |\n")
	for _, p := range phases {
		s := summarize(samples, p)
		p99 := quantile(s.latencies, 0.99)
		printf(w, "| %s | %d | %d (%.1f %%) | %s | %s | %.1f |\n",
			p.name, s.requests, s.outcomes[succeeded], 100*float64(s.outcomes[succeeded])/float64(s.requests),
			milliseconds(quantile(s.latencies, 0.5)), milliseconds(p99), float64(p99)/float64(usual))
	}
}

func printf(w io.Writer, format string, args ...any) {
	_, _ = fmt.Fprintf(w, format, args...) // there is nowhere else to report to
}

// recoveryWindow is the resolution of recoveryTime.
const recoveryWindow = 250 * time.Millisecond

// recoveryTime returns how long after the start of p the node had recovered: no later request failed, and the
// requests of one window had a median latency of at most twice the usual one.
func recoveryTime(samples []sample, p phase, usual time.Duration) (took time.Duration, ok bool) {
	for start := p.start; start.Before(p.end); start = start.Add(recoveryWindow) {
		window := summarize(samples, phase{start: start, end: start.Add(recoveryWindow)})
		rest := summarize(samples, phase{start: start, end: p.end})
		isFast := len(window.latencies) > 0 && quantile(window.latencies, 0.5) <= 2*usual
		if isFast && rest.outcomes[succeeded] == rest.requests {
			return start.Sub(p.start), true
		}
	}
	return 0, false
}

func TestSummaries(t *testing.T) {
	at := func(ms int64) time.Time { return time.UnixMilli(ms) }
	p := phase{start: at(0), end: at(1000)}
	samples := []sample{
		{at(0), at(0), at(400), succeeded},
		{at(300), at(300), at(301), rejected},
		{at(400), at(400), at(400), notSent},
		{at(500), at(500), at(510), succeeded},
		{at(990), at(1005), at(1010), succeeded}, // leaves and arrives after the phase
	}
	s := summarize(samples, p)
	if s.offered != 3 || s.goodput != 2 || s.requests != 5 || quantile(s.latencies, 0.5) != 20*time.Millisecond {
		t.Errorf("got %+v, want 3 offered, 2 good and 5 due requests, with a median of 20ms", s)
	}
	if took, ok := recoveryTime(samples, p, 5*time.Millisecond); !ok || took != 2*recoveryWindow {
		t.Errorf("got a recovery after %v (%t), want %v", took, ok, 2*recoveryWindow)
	}
	if _, ok := recoveryTime(samples, p, time.Millisecond); ok {
		t.Error("a node that stays slow counts as recovered")
	}
}
