package measure

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// runResult is the outcome of one run. If err is set, its figures do not count.
type runResult struct {
	incidentRun
	loadResult
	err error
}

// String returns the line of progress for a run.
func (r runResult) String() string {
	text := fmt.Sprintf("%s: %s: %d of %d calls were late", r.subject(), r.title(), r.late, r.calls)
	if r.late > 0 {
		text += fmt.Sprintf(", %d of them after the first %g s", r.stillLate, reactionTime.Seconds())
	}
	if r.failed > 0 {
		text += fmt.Sprintf("; %d failed, such as %v", r.failed, r.firstFailure)
	}
	if r.err != nil {
		text += fmt.Sprintf("; THE RUN FAILED: %v", r.err)
	}
	return text
}

// incidentTables returns the late calls of all subjects side by side, and then the runs of each.
func incidentTables(o incidentOptions, results []runResult) string {
	subjects := groupBy(results, runResult.subject)
	header := []string{"late calls"}
	for _, runs := range subjects {
		header = append(header, runs[0].subject())
	}
	var rows [][]string
	for _, in := range o.incidents {
		row := []string{in.title}
		for _, runs := range subjects {
			isOther := func(r runResult) bool { return r.incident.name != in.name }
			row = append(row, lateCell(slices.DeleteFunc(slices.Clone(runs), isOther)))
		}
		rows = append(rows, row)
	}
	caption := fmt.Sprintf("Calls that failed or took %s or more, at %d a second on %d nodes, with %s imported keys and faults of %g s. "+
		"Each figure is the median of its rounds (%d). Two figures are for the leader / a follower.\n",
		milliseconds(lateAfter), o.rate, o.nodes, thousands(float64(o.Keys)), o.fault.Seconds(), o.Rounds)
	parts := []string{caption, formatTable(header, rows)}
	for _, runs := range subjects {
		parts = append(parts, runTable(runs))
	}
	return strings.Join(parts, "\n")
}

// lateCell returns the median of the late calls for each role.
func lateCell(runs []runResult) string {
	var texts []string
	for _, rounds := range groupBy(runs, func(r runResult) role { return r.role }) {
		var late []float64
		for _, r := range rounds {
			if r.err == nil {
				late = append(late, float64(r.late))
			}
		}
		if len(late) < len(rounds) {
			texts = append(texts, failedCell)
		} else {
			texts = append(texts, thousands(median(late)))
		}
	}
	return strings.Join(texts, " / ")
}

// runTable lists the runs of one subject.
func runTable(runs []runResult) string {
	header := []string{runs[0].subject(), "calls", "late", "of these, failed", "p99.9 of successes", "slowest success", "longest time without a write"}
	hasBatches := slices.ContainsFunc(runs, func(r runResult) bool { return r.batches.took > 0 })
	hasMarks := slices.ContainsFunc(runs, func(r runResult) bool { return r.marked > 0 })
	if hasMarks {
		header = append(header, "failed only by a mark")
	}
	if hasBatches {
		header = append(header, "batch lines a second", "failed lines")
	}
	count := func(n int) string { return thousands(float64(n)) }
	var rows [][]string
	var countedCalls, copies int
	for _, r := range runs {
		if r.err != nil {
			rows = append(rows, []string{r.title(), failedCell})
			continue
		}
		row := []string{
			r.title(), count(r.calls), count(r.late), count(r.failed),
			milliseconds(r.p999), milliseconds(r.slowest), milliseconds(r.writeGap),
		}
		if hasMarks {
			row = append(row, count(r.marked))
		}
		if hasBatches {
			row = append(row, thousands(float64(r.batches.stored)/r.batches.took.Seconds()), count(r.batches.failed))
		}
		rows = append(rows, row)
		if r.answeredRequests > 0 {
			countedCalls += r.calls
			copies += r.answeredRequests - r.neededRequests
		}
	}
	text := formatTable(header, rows)
	if countedCalls > 0 {
		text += fmt.Sprintf("\nWithout a fault, the client copied or repeated %d requests in %s calls.\n", copies, count(countedCalls))
	}
	return text
}

func milliseconds(d time.Duration) string { return thousands(d.Seconds()*1000) + " ms" }

// groupBy collects the items with equal keys, in the order in which the keys first appear.
func groupBy[T any, K comparable](items []T, key func(T) K) (groups [][]T) {
	for _, item := range items {
		i := slices.IndexFunc(groups, func(group []T) bool { return key(group[0]) == key(item) })
		if i < 0 {
			groups = append(groups, []T{item})
		} else {
			groups[i] = append(groups[i], item)
		}
	}
	return groups
}
