package reporting

import (
	"fmt"
	"slices"
	"strings"

	"dynamo/node/schema"
)

// WaitsFor returns what must happen before the member n is synced, as far as the reports of the
// members show. Members without a report are ignored.
func WaitsFor(n schema.NodeHealth, members []schema.NodeHealth) []string {
	if n.HealthReport == nil {
		return nil
	}
	var out []string
	switch {
	case !n.Ready:
		out = append(out, "it is not ready: "+n.Reason)
	case len(n.FillingFrom) > 0:
		out = append(out, "it is being filled from "+strings.Join(n.FillingFrom, ", "))
	case n.Recovering:
		out = append(out, "it is catching up with the other members")
	case n.FetchingHistory:
		out = append(out, fmt.Sprintf("it is fetching earlier versions of its keys (%d)", n.HistoryGaps))
	case n.FetchingModules:
		out = append(out, fmt.Sprintf("it is fetching resolver versions (%d)", n.MissingModules))
	}
	for _, m := range members {
		if m.HealthReport == nil || m.ID == n.ID {
			continue
		}
		if m.Ready && slices.Contains(m.Unreachable, n.ID) {
			out = append(out, CannotReach(m.ID))
		}
		for _, h := range m.Hints {
			if h.For == n.ID && h.Count > 0 {
				out = append(out, fmt.Sprintf("%s has hints for it (%d)", m.ID, h.Count))
			}
		}
	}
	return out
}

// CannotReach is the entry of [WaitsFor] for a member that does not reach the node.
func CannotReach(member string) string { return member + " cannot reach it" }
