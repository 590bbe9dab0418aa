package measure

import (
	"errors"
	"fmt"
	"html"
	"slices"
	"strings"
)

// The layout of the chart, in pixels.
const (
	chartMargin  = 16
	chartHeader  = 58
	chartColumns = 4
	panelWidth   = 220
	panelTitle   = 14
	panelGap     = 26
	rowHeight    = 21
	nameWidth    = 60
	longestBar   = 100
)

// chartStyle gives the chart its own background, so that it is readable even if the page's theme
// differs from the colour scheme that the browser reports.
const chartStyle = `  <style>
    .card { fill: #fff; stroke: #d1d9e0 } text { fill: #1f2328 } .note { fill: #59636e } path { stroke: #1f2328 }
    .base { fill: #4493f8 } .other { fill: #afb8c1 }
    @media (prefers-color-scheme: dark) {
      .card { fill: #0d1117; stroke: #3d444d } text { fill: #f0f6fc } .note { fill: #9198a1 } path { stroke: #f0f6fc }
      .base { fill: #1f6feb } .other { fill: #59636e }
    }
  </style>
`

// chart draws the rates of the synced stores as SVG, in one panel for each load.
func chart(reports []report) (string, error) {
	lines := slices.DeleteFunc(collect(reports, rateLines), func(l line) bool { return l.group != synced })
	if len(lines) == 0 {
		return "", errors.New("the results have no rate of a synced store")
	}
	var panels strings.Builder
	y := chartHeader + chartMargin
	for row := range slices.Chunk(lines, chartColumns) {
		stores := 0
		for i, l := range row {
			drawPanel(&panels, l, chartMargin+i*panelWidth, y)
			stores = max(stores, len(l.results))
		}
		y += panelTitle + stores*rowHeight + panelGap
	}
	width, height := 2*chartMargin+chartColumns*panelWidth, y-panelGap+chartMargin
	var b strings.Builder
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" viewBox="0 0 %[1]d %[2]d" font-family="Helvetica, Arial, sans-serif" font-size="13">`+"\n", width, height)
	b.WriteString("  <!-- Written by tools/peers with -chart. Do not edit. -->\n" + chartStyle)
	fmt.Fprintf(&b, `  <rect class="card" x="0.5" y="0.5" width="%d" height="%d" rx="6"/>`+"\n", width-1, height-1)
	fmt.Fprintf(&b, `  <text x="%d" y="27" font-size="15">Operations per second: three replicas, synced writes, each store's Go client, %d cores for servers and clients</text>`+"\n",
		chartMargin, reports[len(reports)-1].Machine.Cores)
	fmt.Fprintf(&b, `  <text class="note" x="%d" y="46">Each load has its own scale. A bar is the median of the rounds; its line spans the slowest and the fastest round.</text>`+"\n", chartMargin)
	return b.String() + panels.String() + "</svg>\n", nil
}

func drawPanel(b *strings.Builder, l line, x, y int) {
	highest := 0.0
	for _, r := range l.results {
		highest = max(highest, spreads(r.Rounds)[l.metric].Max)
	}
	pixels := func(v float64) float64 { return max(1, v/highest*longestBar) }
	fmt.Fprintf(b, `  <g transform="translate(%d %d)">`+"\n", x, y)
	title := strings.TrimSuffix(l.label, limitedSuffix) // the panel names the memory below its bars
	fmt.Fprintf(b, `    <text font-weight="bold">%s</text>`+"\n", html.EscapeString(strings.ToUpper(title[:1])+title[1:]))
	for i, r := range l.results {
		top := 9 + i*rowHeight
		name, server := product(r.Store)
		fmt.Fprintf(b, `    <text y="%d">%s</text>`, top+13, html.EscapeString(name))
		rate, measured := r.Medians[l.metric]
		if !measured || !r.complete() {
			fmt.Fprintf(b, `<text class="note" x="%d" y="%d">failed</text>`+"\n", nameWidth, top+13)
			continue
		}
		class := "other"
		if server == "" {
			class = "base"
		}
		s := spreads(r.Rounds)[l.metric]
		fmt.Fprintf(b, `<rect class="%s" x="%d" y="%d" width="%.1f" height="16"/>`, class, nameWidth, top, pixels(rate))
		fmt.Fprintf(b, `<path d="M%.1f %dH%.1f"/>`, nameWidth+pixels(s.Min), top+8, nameWidth+pixels(s.Max))
		fmt.Fprintf(b, `<text x="%.1f" y="%d">%s</text>`+"\n", nameWidth+pixels(s.Max)+5, top+13, thousands(rate))
	}
	if memory := l.settings.memoryIn(l.mode); memory != "" {
		fmt.Fprintf(b, `    <text class="note" y="%d" font-size="11">%s for each dynamo node</text>`+"\n", 16+len(l.results)*rowHeight, html.EscapeString(memory))
	}
	b.WriteString("  </g>\n")
}
