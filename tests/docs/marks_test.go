package docs

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"dynamo/node/schema"
)

// TestMarks compares the table of marks with the alert, the manual and the merges.
func TestMarks(t *testing.T) {
	var usual []string
	guarantees := read(t, "docs/guarantees.md")
	for _, m := range schema.Marks() {
		if m.IsUsual {
			usual = append(usual, m.Name)
		}
		if !strings.Contains(guarantees, "\n| `"+m.Name+"` |") {
			t.Errorf("the table of marks in docs/guarantees.md lacks %s", m.Name)
		}
	}
	slices.Sort(usual)
	selector := fmt.Sprintf("dynamo_inexact_merges_total{reason!~%q}", strings.Join(usual, "|"))
	if !strings.Contains(read(t, "configs/alerts.yaml"), selector) {
		t.Errorf("DynamoMergesInexact in configs/alerts.yaml must select %s", selector)
	}

	constant := regexp.MustCompile(`\b[iI]nexact[A-Z]\w* += "(.*)"`)
	walk(t, ".go", func(name string) {
		if !strings.HasPrefix(name, "node/") {
			return
		}
		for _, match := range constant.FindAllStringSubmatch(read(t, name), -1) {
			if _, ok := schema.FindMark(match[1]); !ok {
				t.Errorf("%s: add the mark %s to schema.Marks", name, match[1])
			}
		}
	})
}
