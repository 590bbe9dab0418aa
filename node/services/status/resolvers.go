package status

import (
	"cmp"
	"fmt"

	"dynamo/node/cluster"
	"dynamo/node/merging/conflict"
	"dynamo/node/replication/replica"
)

// resolverWarnings describes the resolvers that are quarantined on all nodes, or on this one.
func (s *Reporter) resolverWarnings(v *cluster.View) (out []string) {
	for _, ks := range v.Keyspaces() {
		p := replica.PolicyOf(v, ks)
		if p.Module == [32]byte{} {
			continue
		}
		switch q := s.Merger.Quarantined(p); {
		case q == nil:
		case q.Code == conflict.CodeUnlawful || p.Violation != "":
			out = append(out, fmt.Sprintf("the resolver of keyspace %s is quarantined, and readers get siblings: %s; "+
				"upload a corrected resolver, or roll back", ks.Name, cmp.Or(p.Violation, q.Reason)))
		default:
			// The reason may quote values, which not every token may read.
			out = append(out, fmt.Sprintf("the resolver of keyspace %s is quarantined on node %s because it failed too often (%s), and readers get siblings: "+
				"see \"dynamo resolver show %[1]s\"", ks.Name, s.Self, q.Code))
		}
	}
	return out
}
