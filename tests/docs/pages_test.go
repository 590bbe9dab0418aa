package docs

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"dynamo/internal/assert"
)

const root = "../.."

func read(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(root, name))
	assert.OK(t, err)
	return string(b)
}

// walk calls f for each file with the given suffix. It skips build output and data directories.
func walk(t *testing.T, suffix string, f func(name string)) {
	t.Helper()
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		name, relErr := filepath.Rel(root, path)
		switch {
		case err != nil || relErr != nil:
			return fmt.Errorf("%s: %w", path, err)
		case d.IsDir() && slices.Contains([]string{".git", "bin", "dist", "data", "dynamo-data", "node_modules"}, d.Name()):
			return filepath.SkipDir
		case !d.IsDir() && strings.HasSuffix(name, suffix):
			f(filepath.ToSlash(name))
		}
		return nil
	})
	assert.OK(t, err)
}

var (
	codeBlock = regexp.MustCompile("(?ms)^ *```.*?^ *```$")
	heading   = regexp.MustCompile(`(?m)^#+ (.*)$`)
	target    = regexp.MustCompile(`\]\(([^)\s]+)\)|(?:src|srcset|href)="([^"]+)"`)
	linked    = regexp.MustCompile(`\[([^\]]*)\]\([^)]*\)`)
	notAnchor = regexp.MustCompile(`[^\p{L}\p{N}_ -]`)
)

// anchors returns the link anchors of a page's headings.
func anchors(page string) map[string]bool {
	out := make(map[string]bool)
	for _, h := range heading.FindAllStringSubmatch(codeBlock.ReplaceAllString(page, ""), -1) {
		text := notAnchor.ReplaceAllString(linked.ReplaceAllString(h[1], "$1"), "")
		out[strings.ReplaceAll(strings.ToLower(strings.TrimSpace(text)), " ", "-")] = true
	}
	return out
}

// brokenLinks returns the links of a page whose targets do not exist.
func brokenLinks(t *testing.T, name, page string) (wrong []string) {
	t.Helper()
	for _, m := range target.FindAllStringSubmatch(codeBlock.ReplaceAllString(page, ""), -1) {
		to := m[1] + m[2]
		if strings.Contains(to, ":") { // external link
			continue
		}
		file, anchor, _ := strings.Cut(to, "#")
		other := name
		if file != "" {
			other = filepath.Join(filepath.Dir(name), file)
		}
		if _, err := os.Stat(filepath.Join(root, other)); err != nil || (anchor != "" && !anchors(read(t, other))[anchor]) {
			wrong = append(wrong, to)
		}
	}
	return wrong
}

func TestLinks(t *testing.T) {
	pages := 0
	walk(t, ".md", func(name string) {
		pages++
		for _, target := range brokenLinks(t, name, read(t, name)) {
			t.Errorf("%s links to %s, which does not exist", name, target)
		}
	})
	if pages < 20 {
		t.Errorf("found %d pages, want at least 20", pages)
	}
	page := "# A `b`: c\n[x](#a-b-c) [x](#a) [x](README.md) [x](none.md)\n"
	if !anchors(page)["a-b-c"] || !slices.Equal(brokenLinks(t, "README.md", page), []string{"#a-b-c", "#a", "none.md"}) { // README.md has no such headings
		t.Errorf("page %q: got broken links %q, want all except README.md", page, brokenLinks(t, "README.md", page))
	}
}

// TestKeysInDocs checks that every key of the cluster file is documented.
func TestKeysInDocs(t *testing.T) {
	page, keys := read(t, "docs/reference/configuration.md"), 0
	for _, known := range regexp.MustCompile(`d\.mapping\([^{}]*\[\]string\{([^}]*)\}`).FindAllStringSubmatch(read(t, "node/config/parse.go"), -1) {
		for _, key := range regexp.MustCompile(`\w+`).FindAllString(known[1], -1) {
			keys++
			if !regexp.MustCompile("(?m)^\\| [^|]*`" + key + "`").MatchString(page) {
				t.Errorf("docs/reference/configuration.md lacks the key %s", key)
			}
		}
	}
	if keys < 25 {
		t.Errorf("found %d keys, want at least 25", keys)
	}
}

var metricName = regexp.MustCompile(`\bdynamo_[a-z0-9_]+`)

// metricNames returns the names of all metrics, from the tables that are generated from the code.
func metricNames(t *testing.T) []string {
	t.Helper()
	var names []string
	for _, row := range regexp.MustCompile("(?m)^\\| `(\\w+)").FindAllStringSubmatch(read(t, "docs/reference/metrics.md"), -1) {
		names = append(names, row[1])
	}
	if len(names) < 50 {
		t.Fatalf("found %d metrics, want at least 50", len(names))
	}
	return names
}

// TestMetricsInDocs checks that the metrics that the manual names exist.
func TestMetricsInDocs(t *testing.T) {
	exposed := metricNames(t)
	// The resolver ABI, the Python package and the names of archives have the same prefix.
	notMetric := regexp.MustCompile(`^dynamo_(\w+_v\d|alloc|merge3|wants_deleted|ignores_ancestor|client|\d+)$`)
	for _, page := range manualPages(t) {
		for _, name := range metricName.FindAllString(read(t, page), -1) {
			histogram := strings.TrimSuffix(name, "_bucket")
			if !slices.Contains(exposed, histogram) && !notMetric.MatchString(name) {
				t.Errorf("%s names %s, which no node exposes", page, name)
			}
		}
	}
}

// TestAlerts checks that the metrics and the runbook of each alert in configs/alerts.yaml exist.
func TestAlerts(t *testing.T) {
	rules := read(t, "configs/alerts.yaml")
	alerts := regexp.MustCompile(`(?m)- alert: (\w+)\n +expr: (.*)\n(?: +.*\n)*? +runbook: (\S+)$`).FindAllStringSubmatch(rules, -1)
	if len(alerts) == 0 || len(alerts) != strings.Count(rules, "alert:") {
		t.Fatalf("configs/alerts.yaml: %d alerts have an expression and a runbook, want all", len(alerts))
	}
	exposed := metricNames(t)
	for _, a := range alerts {
		for _, name := range metricName.FindAllString(a[2], -1) {
			if !slices.Contains(exposed, name) {
				t.Errorf("%s: no node exposes %s", a[1], name)
			}
		}
		if !exists(t, a[3]) {
			t.Errorf("%s: the runbook does not exist: %s", a[1], a[3])
		}
	}
}

// TestMessagesInDocs checks that the messages quoted in docs/troubleshooting.md occur in the source
// code.
func TestMessagesInDocs(t *testing.T) {
	var sources strings.Builder
	walk(t, ".go", func(name string) {
		if (strings.HasPrefix(name, "node/") || strings.HasPrefix(name, "resolver/")) && !strings.HasSuffix(name, "_test.go") {
			sources.WriteString(read(t, name))
		}
	})
	texts := regexp.MustCompile(`"\s*\+\s*"|%\w`).ReplaceAllString(sources.String(), "")
	messages := 0
	for _, row := range regexp.MustCompile(`(?m)^\| ([^|]*) \|`).FindAllStringSubmatch(read(t, "docs/troubleshooting.md"), -1) {
		for _, m := range regexp.MustCompile("`([^`]*)`").FindAllStringSubmatch(row[1], -1) {
			if !strings.Contains(m[1], " ") {
				continue // a code or a metric
			}
			messages++
			if !strings.Contains(texts, m[1]) {
				t.Errorf("docs/troubleshooting.md quotes %q, which is not in the source code", m[1])
			}
		}
	}
	if messages < 20 {
		t.Errorf("found %d messages, want at least 20", messages)
	}
}
