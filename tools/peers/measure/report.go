package measure

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
)

// report is the outcome of a run.
type report struct {
	Machine  machine           `json:"machine"`
	Versions map[string]string `json:"versions"`
	Settings settings          `json:"settings"`
	Missing  []missingStore    `json:"missing"`
	Failures []failure         `json:"failures"`
	Results  []result          `json:"results"`
	// Interrupted means that a signal has ended the run, so that rounds are missing without a failure.
	Interrupted bool `json:"interrupted,omitempty"`
}

// readReport reads the output of -o json.
func readReport(path string) (r report, err error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return r, err
	}
	if err := json.Unmarshal(b, &r); err != nil {
		return r, fmt.Errorf("%s is not the output of -o json: %w", path, err)
	}
	if len(r.Results) == 0 || slices.ContainsFunc(r.Results, func(one result) bool { return len(one.Rounds) == 0 || len(one.Rounds) != r.Settings.Rounds }) {
		return r, fmt.Errorf("%s is not the output of -o json: results or rounds are missing", path)
	}
	compare(r.Results)
	return r, nil
}

type machine struct {
	Cores int    `json:"cores"`
	Load  string `json:"load_before"` // averages of 1, 5 and 15 minutes
}

func describeMachine() machine {
	m := machine{Cores: runtime.NumCPU(), Load: "unknown"}
	if b, err := os.ReadFile("/proc/loadavg"); err == nil {
		m.Load = strings.Join(strings.Fields(string(b))[:3], " ")
	}
	return m
}

// format is how a column shows its metric.
type format int

const (
	whole format = iota
	tenths
	hundredths
	quotient // a ratio of two figures of one store
	millis   // of a metric in microseconds
	ratio    // to the base of the store
)

type column struct {
	title  string
	metric metric
	format format
}

// table has a row per store. If perRound is set, that metric also gets a column for each round.
type table struct {
	columns  []column
	perRound metric
}

func (c column) cell(r, base result) string {
	switch {
	case c.format == quotient:
		return withSpread(r.Rounds, c.metric, "", "-")
	case c.format == ratio && r.Store == base.Store:
		return withSpread(quotients([]figures{r.Medians}, []figures{r.Medians}), c.metric, "", "-") // 1, without a spread
	case c.format == ratio:
		return withSpread(quotients(r.Rounds, base.Rounds), c.metric, "", "-")
	}
	return c.value(r.Medians)
}

func (c column) value(f figures) string {
	v, measured := f[c.metric]
	if !measured {
		return "-"
	}
	return c.format.text(v)
}

func (f format) text(v float64) string {
	switch f {
	case tenths:
		return fmt.Sprintf("%.1f", v)
	case millis:
		return fmt.Sprintf("%.2f", v/1000)
	case hundredths, quotient:
		return fmt.Sprintf("%.2f", v)
	default:
		return fmt.Sprintf("%.0f", v)
	}
}

func (r *report) writeJSON(w io.Writer) error {
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	return e.Encode(r)
}

func (r *report) writeTable(w io.Writer) error {
	var b strings.Builder
	fmt.Fprintf(&b, "%d cores, load before %s; values of %d bytes, %d keys; medians of %d round(s), %s for each load\n",
		r.Machine.Cores, r.Machine.Load, r.Settings.ValueBytes, r.Settings.Keys, r.Settings.Rounds, r.Settings.Duration)
	if r.Settings.BatchDuration > 0 {
		fmt.Fprintf(&b, "the batches of the mode batch run for %s\n", r.Settings.BatchDuration)
	}
	if len(r.Settings.Shared) > 0 {
		fmt.Fprintf(&b, "shared clients: %s\n", describeShares(r.Settings.Shared))
	}
	if r.Interrupted {
		b.WriteString("INTERRUPTED: the medians cover only the completed rounds\n")
	}
	for _, name := range slices.Sorted(maps.Keys(r.Versions)) {
		fmt.Fprintf(&b, "%s: %s\n", name, r.Versions[name])
	}
	if r.Settings.Memory != "" {
		fmt.Fprintf(&b, "memory of each dynamo node: %s\n", r.Settings.Memory)
	}
	b.WriteString("ratio: to the first store of the group, in the same round; for the bare server, to the first of all. In parentheses: lowest and highest round\n")
	for _, m := range modes() {
		var results []result
		for _, result := range r.Results {
			if result.Mode == m.name {
				results = append(results, result)
			}
		}
		if len(results) == 0 {
			continue
		}
		fmt.Fprintf(&b, "\n%s\n", m.title(r.Settings))
		for _, t := range m.tables {
			b.WriteString("\n")
			if err := t.write(&b, results); err != nil {
				return err
			}
		}
	}
	if len(r.Missing)+len(r.Failures) > 0 {
		b.WriteString("\n")
	}
	for _, m := range r.Missing {
		fmt.Fprintf(&b, "MISSING: %s: %s\n", m.Store, m.Reason)
	}
	for _, f := range r.Failures {
		fmt.Fprintf(&b, "FAILED: %s, round %d, %s: %s\n", f.Mode, f.Round, f.Store, f.Error)
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// write prints the table, with a header above each group.
func (t table) write(w io.Writer, results []result) error {
	var lines [][]string
	group := ""
	for i, r := range results {
		if i == 0 || r.Group != group {
			group = r.Group
			titles := []string{strings.ToUpper(group)}
			for _, c := range t.columns {
				titles = append(titles, c.title)
			}
			lines = append(lines, append(titles, t.roundTitles(len(r.Rounds))...))
		}
		base := results[max(0, slices.IndexFunc(results, func(other result) bool { return other.Store == r.Base }))]
		cells := []string{r.Store}
		for _, c := range t.columns {
			cells = append(cells, c.cell(r, base))
		}
		lines = append(lines, append(cells, t.roundCells(r)...))
	}
	return align(w, lines)
}

// align prints rows of equal length, with names left-aligned and numbers right-aligned.
func align(w io.Writer, lines [][]string) error {
	widths := make([]int, len(lines[0]))
	for _, cells := range lines {
		for i, cell := range cells {
			widths[i] = max(widths[i], len(cell))
		}
	}
	var b strings.Builder
	for _, cells := range lines {
		fmt.Fprintf(&b, "%-*s", widths[0], cells[0])
		for i, cell := range cells[1:] {
			fmt.Fprintf(&b, "  %*s", widths[i+1], cell)
		}
		b.WriteString("\n")
	}
	_, err := io.WriteString(w, b.String())
	return err
}

func (t table) roundTitles(rounds int) []string {
	var titles []string
	for _, c := range t.columns {
		if c.metric == t.perRound && c.format != ratio {
			for i := range rounds {
				titles = append(titles, strconv.Itoa(i+1))
			}
			titles[0] = c.title + " in round 1"
		}
	}
	return titles
}

// roundCells shows one metric in each round, in the format of its own column.
func (t table) roundCells(r result) []string {
	var cells []string
	for _, round := range r.Rounds {
		for _, c := range t.columns {
			if c.metric == t.perRound && c.format != ratio {
				cells = append(cells, c.value(round))
			}
		}
	}
	return cells
}
