package node

import (
	"context"
	"encoding/json"
	"fmt"

	"dynamo/node/census"
	"dynamo/node/cluster"
	"dynamo/node/config"
	"dynamo/node/replica"
	"dynamo/node/schema"
	"dynamo/node/wire"
)

// reportCensus handles a Census message by returning this node's key counts.
func (n *Node) reportCensus() (wire.Message, error) {
	counts, _, err := n.counter.Count(keyspaceExists(n.state.View()))
	if err != nil {
		return nil, fmt.Errorf("count keys: %w", err)
	}
	b, err := json.Marshal(census.ReportOf(counts))
	return &wire.CensusReply{Report: b}, err
}

// keyspaceExists returns a filter that excludes dropped keyspaces.
func keyspaceExists(v *cluster.View) func(keyspace uint64) bool {
	return func(keyspace uint64) bool {
		_, ok := v.KeyspaceByID(keyspace)
		return ok
	}
}

// Census implements api.Cluster.
func (c clusterInfo) Census(ctx context.Context) map[string]schema.KeyspaceCounts {
	v := c.n.state.View()
	var ids []string
	for _, m := range v.Members {
		ids = append(ids, m.ID)
	}
	sums, ok := census.Collect(ctx, c.n.transport, ids)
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

// conflicts exports the number of keys with siblings. Only the first reachable owner of a partition
// counts it, so the sum over all nodes includes each key once. Nothing is exported until the
// initial count is complete.
func (c collector) conflicts(m sink) {
	if !c.n.isReady() {
		return
	}
	v := c.n.state.View()
	counts, complete := c.n.counter.Conflicts(keyspaceExists(v))
	if !complete {
		return
	}
	sums := make(map[uint64]uint64)
	for id, n := range counts {
		ks, _ := v.KeyspaceByID(id.Keyspace)
		if ks.Conflict == config.PolicyLWW {
			continue
		}
		for _, owner := range v.Owners(id.Partition, ks) {
			if owner == c.n.o.ID {
				sums[id.Keyspace] += n
				break
			}
			if c.n.state.Reachable(owner) {
				break
			}
		}
	}
	for _, ks := range v.Keyspaces() {
		merged := "false"
		if p := replica.PolicyOf(v, ks); ks.Conflict == config.PolicyResolver && c.n.merger.Loaded(p.Module) && c.n.merger.Quarantined(p) == nil {
			merged = "true"
		}
		m.gauge("conflicts", "Keys with siblings, each counted by one node; merged says whether this node has a resolver for them.",
			float64(sums[ks.ID()]), "keyspace", ks.Name, "merged", merged)
	}
}
