package reporting

import (
	"fmt"
	"slices"

	"dynamo/node/cluster"
	"dynamo/node/model/ring"
	"dynamo/node/schema"
)

// Troubles has the reasons why members cannot be relied on, by member ID. It has no entry for a member
// that is up, filled and able to write.
type Troubles map[string][]string

// FindTroubles evaluates the reports of all members, for a cluster in which the member stopping is
// about to stop.
func FindTroubles(members []schema.NodeHealth, stopping string) Troubles {
	// It does not matter whom the stopping member can reach, but its hints do.
	members = slices.Clone(members)
	for i, m := range members {
		if m.ID == stopping && m.HealthReport != nil {
			report := *m.HealthReport
			report.Unreachable = nil
			members[i].HealthReport = &report
		}
	}
	troubles := make(Troubles)
	for _, m := range members {
		if m.ID == stopping {
			continue
		}
		if reasons := Obstacles(m, members); len(reasons) > 0 {
			troubles[m.ID] = reasons
		}
	}
	return troubles
}

// Obstacles returns why the member m is not up, synced and able to write.
func Obstacles(m schema.NodeHealth, members []schema.NodeHealth) []string {
	if m.HealthReport == nil {
		return []string{"it has not reported its health: " + m.Error}
	}
	reasons := WaitsFor(m, members)
	if m.Disk.DiskSpace != nil && m.Disk.Full {
		reasons = append(reasons, "its disk is full")
	}
	if m.Disk.Stalled != "" {
		reasons = append(reasons, "its writes are stalled: "+m.Disk.Stalled)
	}
	if m.Disk.CorruptPending > 0 {
		reasons = append(reasons, fmt.Sprintf("it is restoring corrupt records (%d)", m.Disk.CorruptPending))
	}
	return reasons
}

// Describe returns a line for each reason of the given members, ordered by member.
func (t Troubles) Describe(ids []string) []string {
	var lines []string
	for _, id := range slices.Compact(slices.Sorted(slices.Values(ids))) {
		for _, reason := range t[id] {
			lines = append(lines, id+": "+reason)
		}
	}
	return lines
}

// Shortfall returns why a keyspace would lack a quorum without the member stopping, or "". It also
// returns the troubled members that the quorum lacks.
func Shortfall(v *cluster.View, ks cluster.Keyspace, stopping string, troubles Troubles) (reason string, lacked []string) {
	usable := func(id string) bool {
		_, member := v.Member(id)
		return member && id != stopping && len(troubles[id]) == 0
	}
	for p := range ring.Partition(v.Ring.Q()) {
		quorums := v.Quorums(p, ks)
		if quorums == nil {
			quorums = []cluster.Quorum{v.Established(p, ks)}
		}
		// Fallback nodes count toward R and W.
		candidates, _ := v.PreferenceList(p, ks)
		for _, q := range quorums {
			nodes, need, noun := q.Owners, primariesNeeded(q), "primaries"
			if count(nodes, usable) >= need {
				nodes, need, noun = candidates, min(max(q.R, q.W), len(q.Owners)), "nodes"
			}
			left := count(nodes, usable)
			if left >= need {
				continue
			}
			if reason == "" {
				reason = fmt.Sprintf("without %s, keyspace %s has too few %s for some keys: it needs %d and has %d", stopping, ks.Name, noun, need, left)
			}
			for _, id := range nodes {
				if len(troubles[id]) > 0 && !slices.Contains(lacked, id) {
					lacked = append(lacked, id)
				}
			}
		}
	}
	return reason, lacked
}

// primariesNeeded returns the number of primaries that fallback nodes cannot replace.
func primariesNeeded(q cluster.Quorum) int {
	n := len(q.Owners)
	r, w := min(q.R, n), min(q.W, n)
	// A fallback node has no earlier writes. A read needs R primaries, or else enough of them to meet
	// every set of W.
	need := min(r, n-w+1)
	// Conditional writes need a majority in the keyspaces that vote; see needsVote of the coordinator.
	majority := n/2 + 1
	if n >= 3 && w >= majority {
		need = max(need, majority)
	}
	return need
}

func count(ids []string, match func(string) bool) int {
	n := 0
	for _, id := range ids {
		if match(id) {
			n++
		}
	}
	return n
}
