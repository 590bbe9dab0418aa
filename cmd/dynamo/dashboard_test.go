package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

var (
	samplePattern   = regexp.MustCompile(`(?m)^(\w+)(?:\{(.*)\})? \S+$`)
	selectorPattern = regexp.MustCompile(`(\w+)\{([^}]*)\}`)
	labelPattern    = regexp.MustCompile(`(\w+)(?:=|!=|=~|!~)"`)
	groupingPattern = regexp.MustCompile(`by \(([^)]*)\)`)
	legendPattern   = regexp.MustCompile(`\{\{(\w+)\}\}`)
)

// panelQuery is one query of a panel.
type panelQuery struct {
	Expr   string `json:"expr"`
	Legend string `json:"legendFormat"`
}

// TestDashboard checks the Grafana queries against real metrics. To make all series appear, a member
// is down with pending hints, and a resolver has failed.
func TestDashboard(t *testing.T) {
	b, err := os.ReadFile("../../configs/grafana.json")
	assert.OK(t, err)
	var dashboard struct {
		Panels []struct {
			Title   string       `json:"title"`
			Targets []panelQuery `json:"targets"`
		} `json:"panels"`
	}
	assert.OK(t, json.Unmarshal(b, &dashboard))
	p := newProcesses(t, 4)
	// Unmerged keys are counted after a tenth of settle_after.
	p.setLimits(map[string]string{"settle_after": "1m", "context_lifetime": "30s"})
	p.Start()
	p.WaitReady()
	testcluster.Eventually(t, "replicas are compared", func() error {
		return checkQuery(panelQuery{Expr: "dynamo_exchange_clean_timestamp_seconds{}"}, p.metricLabels("n1"))
	})
	p.Put("n1", "carts", "broken", "no cart", client.CallOptions{})
	p.Put("n2", "carts", "broken", "none either", client.CallOptions{})
	p.Get("n3", "carts", "broken", client.CallOptions{})
	p.Node("n4").Kill()
	for i := range 20 {
		p.Put("n1", "notes", fmt.Sprint("hinted-", i), "v", client.CallOptions{})
	}
	queries := 0
	testcluster.Eventually(t, "every query of the dashboard has its metrics", func() error {
		exposed := p.metricLabels("n1", "n2", "n3")
		var missing []error
		queries = 0
		for _, panel := range dashboard.Panels {
			for _, q := range panel.Targets {
				queries++
				if err := checkQuery(q, exposed); err != nil {
					missing = append(missing, fmt.Errorf("%s: %s: %w", panel.Title, q.Expr, err))
				}
			}
		}
		return errors.Join(missing...)
	})
	if queries < 30 {
		t.Errorf("only %d queries found in the dashboard", queries)
	}
}

// metricLabels returns the label names of each metric, including those that Prometheus adds.
func (p *processes) metricLabels(ids ...string) map[string][]string {
	p.t.Helper()
	out := map[string][]string{}
	for _, id := range ids {
		status, body := p.httpGet(id, "/metrics")
		if status != http.StatusOK {
			p.t.Fatalf("metrics of %s: %d", id, status)
		}
		for _, m := range samplePattern.FindAllStringSubmatch(body, -1) {
			labels := []string{"job", "instance"}
			for _, l := range labelPattern.FindAllStringSubmatch(m[2], -1) {
				labels = append(labels, l[1])
			}
			out[m[1]] = labels
		}
	}
	return out
}

// checkQuery checks that all metrics and labels in a query and its legend exist.
func checkQuery(q panelQuery, exposed map[string][]string) error {
	metrics := selectorPattern.FindAllStringSubmatch(q.Expr, -1)
	if len(metrics) == 0 {
		return errors.New("no metric in the query")
	}
	var groups []string
	for _, g := range groupingPattern.FindAllStringSubmatch(q.Expr, -1) {
		groups = append(groups, strings.Split(strings.ReplaceAll(g[1], " ", ""), ",")...)
	}
	aggregated := strings.Contains(q.Expr, "sum") || strings.Contains(q.Expr, "max")
	for _, name := range legendPattern.FindAllStringSubmatch(q.Legend, -1) {
		if aggregated && !slices.Contains(groups, name[1]) {
			return fmt.Errorf("the legend names %s, which the query does not group by", name[1])
		}
		groups = append(groups, name[1])
	}
	for _, m := range metrics {
		has, ok := exposed[m[1]]
		if !ok {
			return fmt.Errorf("no node exposes %s", m[1])
		}
		wanted := slices.Clone(groups)
		for _, l := range labelPattern.FindAllStringSubmatch(m[2], -1) {
			wanted = append(wanted, l[1])
		}
		for _, l := range wanted {
			if !slices.Contains(has, l) {
				return fmt.Errorf("%s has no label %s", m[1], l)
			}
		}
	}
	return nil
}

func TestCheckQueryRejectsInvalidQueries(t *testing.T) {
	exposed := map[string][]string{"up": {"job", "instance"}}
	for _, q := range []panelQuery{
		{"sum (down{})", ""}, {"up", ""}, {`up{zone="a"}`, ""}, {"sum by (zone) (up{})", ""}, {"up{}", "{{zone}}"}, {"sum (up{})", "{{job}}"},
	} {
		if checkQuery(q, exposed) == nil {
			t.Errorf("invalid query %+v was accepted", q)
		}
	}
	if err := checkQuery(panelQuery{`sum by (job) (up{instance=~"a"})`, "{{job}}"}, exposed); err != nil {
		t.Error(err)
	}
}
