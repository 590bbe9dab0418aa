package measure

import (
	"fmt"
	"slices"
	"strings"
)

// markdown returns the tables of docs/reference/benchmarks.md.
func markdown(reports []report) string {
	rates := collect(reports, rateLines)
	var parts []string
	if len(rates) > 0 {
		parts = append(parts, caption(rates), markdownTable("operations per second", rates, reports, rateCell))
	}
	if costs := collect(reports, costLines); len(costs) > 0 {
		parts = append(parts, markdownTable("all servers together, synced", costs, reports, costCell))
	}
	var notes []string
	for _, l := range rates {
		for _, r := range l.results {
			failed := 0.0
			for _, round := range r.Rounds {
				failed += round[failedRequests]
			}
			if note := fmt.Sprintf("Failed requests of `%s` in `%s`: %s.\n", r.Store, r.Mode, thousands(failed)); failed > 0 && !slices.Contains(notes, note) {
				notes = append(notes, note)
			}
		}
	}
	if len(notes) > 0 {
		parts = append(parts, strings.Join(notes, ""))
	}
	return strings.Join(parts, "\n")
}

// caption states the settings of the runs, and names the modes if the settings differ.
func caption(lines []line) string {
	var texts []string
	modes := map[string][]string{}
	for _, l := range lines {
		text := l.settings.describe(l.mode)
		if modes[text] == nil {
			texts = append(texts, text)
		}
		if !slices.Contains(modes[text], l.mode) {
			modes[text] = append(modes[text], l.mode)
		}
	}
	if len(texts) > 1 {
		for i, text := range texts {
			texts[i] += ": `" + strings.Join(modes[text], "`, `") + "`"
		}
	}
	return strings.Join(texts, ".\n") + ".\nBeside another store's rate is dynamo's as a multiple of it, with the lowest and the highest round. \"About level\" means that each store won a round, and that the rates differ by at most a fifth.\n"
}

func markdownTable(title string, lines []line, reports []report, cell func(line, result) string) string {
	var products []string
	for _, l := range lines {
		for _, r := range l.results {
			if name := productTitle(r.Store, reports); !slices.Contains(products, name) {
				products = append(products, name)
			}
		}
	}
	var b strings.Builder
	fmt.Fprintf(&b, "| %s | %s |\n|%s\n", title, strings.Join(products, " | "), strings.Repeat(" --- |", 1+len(products)))
	for _, l := range lines {
		cells := slices.Repeat([]string{" "}, len(products))
		for _, r := range l.results {
			at := slices.Index(products, productTitle(r.Store, reports))
			_, measured := r.Medians[l.metric]
			if !r.complete() {
				cells[at] = " failed "
			} else if measured {
				cells[at] = " " + cell(l, r) + " "
			}
		}
		fmt.Fprintf(&b, "| %s |%s|\n", l.label, strings.Join(cells, "|"))
	}
	return b.String()
}

// rateCell shows a rate, and the rate of the base as a multiple of it. That multiple is the quotient of the two
// printed medians, so that a reader can check it.
func rateCell(l line, r result) string {
	base, rate := l.results[0], r.Medians[l.metric]
	text := thousands(rate)
	if r.Store == base.Store || !base.complete() || rate == 0 {
		return text
	}
	ratio := base.Medians[l.metric] / rate
	text += "; " + ratioText(ratio) + "×"
	ratios := series(quotients(base.Rounds, r.Rounds))[l.metric]
	if len(ratios) < 2 {
		return text
	}
	lowest, highest := slices.Min(ratios), slices.Max(ratios)
	text += fmt.Sprintf(" (%s–%s)", ratioText(lowest), ratioText(highest))
	eachHasWon := lowest <= 1 && highest >= 1
	if eachHasWon && ratio >= 0.8 && ratio <= 1.2 {
		text += ", about level"
	}
	return text
}

func costCell(l line, r result) string {
	v := r.Medians[l.metric]
	switch l.unit {
	case "×":
		return withSpread(r.Rounds, l.metric, "×", "–")
	case "%":
		return fmt.Sprintf("%.1f %%", v)
	case "ms":
		return fmt.Sprintf("%.1f ms", v/1000)
	}
	return thousands(v) + " " + l.unit
}

// These comments enclose the generated part of a page.
const (
	beginMark = "<!-- begin: written by peers -page -->\n"
	endMark   = "<!-- end: written by peers -page -->\n"
)

// replaceTables returns the page with the tables between its marks.
func replaceTables(page, tables string) (string, error) {
	before, rest, _ := strings.Cut(page, beginMark)
	_, after, ok := strings.Cut(rest, endMark)
	if !ok {
		return "", fmt.Errorf("the lines %q and %q are missing", strings.TrimSpace(beginMark), strings.TrimSpace(endMark))
	}
	return before + beginMark + "\n" + tables + "\n" + endMark + after, nil
}
