package browser

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

// heaviestJS returns the cells in the first row of the table of the heaviest keyspaces.
const heaviestJS = `() => {
	const table = [...document.querySelectorAll('table')].find((t) => t.caption.textContent === 'Usage of keyspaces');
	return [...(table?.tBodies[0].rows[0].cells ?? [])].map((cell) => cell.textContent);
}`

// testUsage finds the busiest keyspace, and the one that is closest to its quota.
func (s *suite) testUsage(t *testing.T) {
	s.createKeyspace(t, "busy", `{"conflict":"lww"}`)
	s.createKeyspace(t, "limited", `{"conflict":"lww","max_bytes":1048576}`)
	s.put(t, "limited", "half", strings.Repeat("x", 1<<19), client.CallOptions{})

	p := open(t, s.browser, s.page())
	waitForFirstRow := func(keyspace string, column int, before func()) {
		t.Helper()
		testcluster.Eventually(t, keyspace+" in the first row", func() error {
			before()
			cells, err := evalJS[[]string](p, heaviestJS)
			if err != nil {
				return err
			}
			if len(cells) == 0 || cells[0] != keyspace || cells[column] == "–" || cells[column] == "0" {
				return fmt.Errorf("the first row is %q", cells)
			}
			return nil
		})
	}
	const requestsColumn, quotaColumn = 1, 8
	sortBy := element{"combobox", "Sort by"}
	p.choose(sortBy, "Requests")
	waitForFirstRow("busy", requestsColumn, func() { s.put(t, "busy", "k", "v", client.CallOptions{}) })
	p.choose(sortBy, "Quota")
	waitForFirstRow("limited", quotaColumn, func() {})
	p.waitForText("50 % of 1 MiB")

	p.visit(s.page("keyspaces"))
	p.waitForText("Fullest node", "50 % of 1 MiB", "Horizon", "25 h")
	p.checkLayout("keyspaces")
	for _, name := range []string{"busy", "limited"} {
		r := client.Request{Method: http.MethodDelete, Path: client.Path("keyspaces", name), Query: map[string][]string{"purge": {"true"}}}
		_, err := s.client.Do(t.Context(), r)
		assert.OK(t, err)
	}
}
