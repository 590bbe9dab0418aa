package measure

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// storeOutages has a store's outage in each round, by incident.
type storeOutages struct {
	title  string
	rounds map[incident][]outage
}

// String returns the line of progress for an outage.
func (o outage) String() string {
	var cells []string
	for _, kind := range requestKinds() {
		cells = append(cells, fmt.Sprintf("%s %s", kind, o[kind].format(sinceReturn)))
	}
	return strings.Join(cells, ", ")
}

// outageTime selects one of the times of a kindOutage.
type outageTime func(kindOutage) time.Duration

func sinceReturn(k kindOutage) time.Duration    { return k.sinceReturn }
func sinceListening(k kindOutage) time.Duration { return k.sinceListening }

func (k kindOutage) format(selected outageTime) string {
	text := fmt.Sprintf("%.1f", selected(k).Seconds())
	if k.unfinished {
		return "> " + text
	}
	return text
}

// incidentTable returns the Markdown table of the benchmarks page, with its caption.
func incidentTable(keys, rounds int, stores []storeOutages) string {
	var b strings.Builder
	row := func(cells []string) { fmt.Fprintf(&b, "| %s |\n", strings.Join(cells, " | ")) }
	fmt.Fprintf(&b, "Seconds without success, with %s imported keys. Medians of %d runs of each incident; the last column has the worst of all kinds and runs.\n\n",
		thousands(float64(keys)), rounds)
	header := []string{"incident", "store"}
	for _, kind := range requestKinds() {
		header = append(header, string(kind))
	}
	header = append(header, "worst")
	row(header)
	row(slices.Repeat([]string{"---"}, len(header)))
	for _, in := range incidents() {
		title := in.title
		for _, s := range stores {
			outages := s.rounds[in]
			row(append([]string{title, s.title}, outageCells(in, outages, sinceReturn)...))
			title = ""
			if outages[0][getRequest].hasListening {
				row(append([]string{title, s.title + ", once a quorum listens"}, outageCells(in, outages, sinceListening)...))
			}
		}
	}
	return b.String()
}

// outageCells returns the median of each kind, and the worst time. Of an even number of rounds, the median is the
// worse of the middle two.
func outageCells(in incident, rounds []outage, selected outageTime) (cells []string) {
	byTime := func(a, b kindOutage) int { return cmp.Compare(selected(a), selected(b)) }
	var all []kindOutage
	for _, kind := range requestKinds() {
		var results []kindOutage
		failures := 0
		for _, round := range rounds {
			results = append(results, round[kind])
			failures += round[kind].failures
		}
		slices.SortFunc(results, byTime)
		cell := results[len(results)/2].format(selected)
		// A pause is shorter than the timeout, so no request has to fail.
		if in.isPause() && failures > 0 {
			cell += fmt.Sprintf(" (%d failed)", failures)
		}
		cells = append(cells, cell)
		all = append(all, results...)
	}
	return append(cells, slices.MaxFunc(all, byTime).format(selected))
}
