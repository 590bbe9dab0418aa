package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"
)

const kindRetention = "retention"

// Retention is a node's report of the limits under which history has been removed by age. It outlives its node.
type Retention struct {
	// SettleAfter is the limit with which the node runs.
	SettleAfter time.Duration `json:"settle_after_ns"`
	// Shortest is the shortest limit among the members that store data, as the node has last seen it.
	Shortest time.Duration `json:"shortest_ns"`
	// RemovedBeforeMs is the cluster's time up to which history may have been removed under an earlier, shorter
	// limit, or 0.
	RemovedBeforeMs int64 `json:"removed_before_ms,omitempty"`
	// AllReport means that all members had a report. From then on, a member without one is new, and not a node of a
	// release that makes none.
	AllReport bool `json:"all_report,omitempty"`
}

// Retentions returns the reports of all nodes, by node.
func (v *View) Retentions() map[string]Retention {
	reports := make(map[string]Retention)
	for key, r := range v.doc.records {
		if node, ok := strings.CutPrefix(key, kindRetention+"/"); ok {
			var report Retention
			if json.Unmarshal(r.body, &report) == nil {
				reports[node] = report
			}
		}
	}
	return reports
}

// ReportRetention replaces this node's report, and sends it to the reachable members.
func (s *State) ReportRetention(ctx context.Context, report Retention) error {
	_, err := s.applyAndBroadcast(ctx, func(c *change) error { return c.put(kindRetention+"/"+c.self, report) })
	if err != nil {
		return fmt.Errorf("report the retention of history: %w", err)
	}
	return nil
}

// InferSettleAfter returns the settle_after under which nodes that make no report have removed history. That is own,
// the caller's limit, unless two clean epochs are closer than the eighth of own that this limit gives (epoch.go).
// Without such evidence, an upgrade with unchanged limits must not refuse the contexts and cursors of clients.
//
// With it, the result is a lower bound. The node that began the latest epoch has dropped those that were older than three
// quarters of its limit. In a healthy cluster, the remaining ones prove five sixths of it.
func (v *View) InferSettleAfter(own time.Duration) time.Duration {
	var epochs []cleanEpoch
	_ = json.Unmarshal(v.doc.records[kindEpoch].body, &epochs) // without a list, nothing is proven
	hasFirstEpoch := v.Epoch() == 0 || slices.ContainsFunc(epochs, func(e cleanEpoch) bool { return e.Number == 1 })
	if hasFirstEpoch && v.Horizon() == 0 {
		return own
	}
	between := func(i, j int) time.Duration {
		return time.Duration(epochs[j].BeganMs-epochs[i].BeganMs) * time.Millisecond
	}
	for i := range len(epochs) - 1 {
		if between(i, i+1) < own/8-time.Millisecond { // the times are rounded
			return min(own, max(between(0, len(epochs)-1), 0)/3*4)
		}
	}
	return own
}
