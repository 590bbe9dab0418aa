package keyspacecmd_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"dynamo/cmd/dynamo/internal/clitest"
)

func TestSwitchToLWW(t *testing.T) {
	const (
		merged    = `{"keys":2}`
		mixed     = `{"keys":2,"unmerged":1}`
		unmerged  = `{"keys":1,"unmerged":1,"stored":1}`
		outOfTime = `{"stored":9,"incomplete":true}`
	)
	for name, c := range map[string]struct {
		flags []string
		// refusals are the counts in the responses, of which the next one is a success.
		refusals, wantRemedies []string
		wantCode               int
		wantText               string
	}{
		"no siblings":       {wantRemedies: []string{""}},
		"merged siblings":   {refusals: []string{merged}, wantRemedies: []string{"", "merge"}, wantText: "merged values of 2 keys"},
		"many siblings":     {refusals: []string{merged, outOfTime}, wantRemedies: []string{"", "merge", "merge"}},
		"no progress":       {refusals: []string{merged, merged}, wantRemedies: []string{"", "merge"}, wantCode: 1},
		"unmerged siblings": {refusals: []string{mixed, unmerged}, wantRemedies: []string{"", "merge"}, wantCode: 2, wantText: "--yes"},
		"confirmed": {
			flags: []string{"--yes"}, refusals: []string{mixed, unmerged}, wantRemedies: []string{"", "merge", "drop"}, wantText: "siblings of 1 key are not merged",
		},
	} {
		var remedies []string
		node := clitest.NewFakeNode(t, map[string]http.HandlerFunc{
			"GET /v1/keyspaces/ks": clitest.RespondWith(clitest.KeyspaceJSON),
			"PUT /v1/keyspaces/ks": func(w http.ResponseWriter, r *http.Request) {
				if remedies = append(remedies, r.URL.Query().Get("siblings")); len(remedies) > len(c.refusals) {
					fmt.Fprint(w, clitest.KeyspaceJSON)
					return
				}
				w.Header().Set("Content-Type", "application/problem+json")
				w.WriteHeader(http.StatusConflict)
				fmt.Fprintf(w, `{"status":409,"code":"conflict","conflicts":%s}`, c.refusals[len(remedies)-1])
			},
		})
		code, _, errs := node.Run(t, append([]string{"keyspace", "update", "ks", "--conflict", "lww"}, c.flags...)...)
		if code != c.wantCode || !strings.Contains(errs, c.wantText) || !slices.Equal(remedies, c.wantRemedies) {
			t.Errorf("%s: got exit code %d after %q, and %s", name, code, remedies, errs)
		}
	}
}
