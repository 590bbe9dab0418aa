package reporting

import (
	"context"
	"encoding/json"
	"fmt"

	"dynamo/node/cluster"
	"dynamo/node/cluster/peer"
	"dynamo/node/config"
	"dynamo/node/model/wire"
	"dynamo/node/schema"
)

// Serve handles a Census message by returning this node's key counts.
func (c *Counter) Serve(v *cluster.View) (wire.Message, error) {
	counts, _, err := c.Count(keyspaceExists(v))
	if err != nil {
		return nil, fmt.Errorf("count keys: %w", err)
	}
	b, err := json.Marshal(CountReportOf(counts))
	return &wire.CensusReply{Report: b}, err
}

// keyspaceExists returns a filter that excludes dropped keyspaces.
func keyspaceExists(v *cluster.View) func(keyspace uint64) bool {
	return func(keyspace uint64) bool {
		_, ok := v.KeyspaceByID(keyspace)
		return ok
	}
}

// CollectCountsByName returns the cluster-wide counts by keyspace name, or nil if no member responded.
func CollectCountsByName(ctx context.Context, t peer.Transport, v *cluster.View) map[string]schema.KeyspaceCounts {
	var ids []string
	for _, m := range v.Members {
		ids = append(ids, m.ID)
	}
	sums, ok := CollectCounts(ctx, t, ids)
	if !ok {
		return nil
	}
	out := make(map[string]schema.KeyspaceCounts)
	for _, ks := range v.Keyspaces() {
		sum := sums[ks.ID()]
		if ks.Conflict == config.PolicyLWW {
			sum.Conflicts = 0 // only the newest version is visible, though others may be stored
		}
		out[ks.Name] = sum
	}
	return out
}

// OwnedConflicts returns the number of keys with siblings by keyspace ID, in the partitions whose
// first reachable owner is self. The sum over all nodes therefore includes each key once. complete
// is false until the initial count has finished.
func (c *Counter) OwnedConflicts(v *cluster.View, self string, reachable func(id string) bool) (sums map[uint64]uint64, complete bool) {
	counts, complete := c.Conflicts(keyspaceExists(v))
	if !complete {
		return nil, false
	}
	sums = make(map[uint64]uint64)
	for id, n := range counts {
		ks, _ := v.KeyspaceByID(id.Keyspace)
		if ks.Conflict == config.PolicyLWW {
			continue
		}
		for _, owner := range v.Owners(id.Partition, ks) {
			if owner == self {
				sums[id.Keyspace] += n
				break
			}
			if reachable(owner) {
				break
			}
		}
	}
	return sums, true
}
