package reporting

import (
	"context"
	"encoding/json"
	"time"

	"dynamo/node/cluster/peer"
	"dynamo/node/model/ring"
	"dynamo/node/model/wire"
	"dynamo/node/schema"
	"dynamo/node/storage/store"
)

// countsTimeout bounds how long CollectCounts waits for a member.
const countsTimeout = time.Second

// CountReport holds a node's counts by keyspace and partition. Other releases read it, so fields may be
// added but must not change their meaning.
type CountReport struct {
	Keyspaces map[uint64][]CountPart `json:"keyspaces"`
}

// CountPart holds a node's counts for one partition of a keyspace.
type CountPart struct {
	Partition ring.Partition `json:"partition"`
	schema.KeyspaceCounts
}

// CountReportOf converts local counts to a CountReport, omitting empty trees.
func CountReportOf(counts map[store.TreeID]schema.KeyspaceCounts) CountReport {
	r := CountReport{Keyspaces: make(map[uint64][]CountPart)}
	for id, c := range counts {
		if c != (schema.KeyspaceCounts{}) {
			r.Keyspaces[id.Keyspace] = append(r.Keyspaces[id.Keyspace], CountPart{id.Partition, c})
		}
	}
	return r
}

// CollectCounts requests the members' reports concurrently and sums them by keyspace. It takes the
// maximum over the replicas of each partition, so a partition is missing only if none of its
// replicas responds. ok is false if no member responded.
func CollectCounts(ctx context.Context, t peer.Transport, members []string) (sums map[uint64]schema.KeyspaceCounts, ok bool) {
	ctx, cancel := context.WithTimeout(ctx, countsTimeout)
	defer cancel()
	parts := make(map[store.TreeID]schema.KeyspaceCounts)
	for _, res := range peer.Broadcast[*wire.CensusReply](ctx, t, members, &wire.Census{}) {
		var r CountReport
		if res.Err != nil || json.Unmarshal(res.Reply.Report, &r) != nil {
			continue // the member is down
		}
		ok = true
		for keyspace, held := range r.Keyspaces {
			for _, p := range held {
				id := store.TreeID{Partition: p.Partition, Keyspace: keyspace}
				c := parts[id]
				c.TakeMax(p.KeyspaceCounts)
				parts[id] = c
			}
		}
	}
	sums = make(map[uint64]schema.KeyspaceCounts)
	for id, c := range parts {
		sum := sums[id.Keyspace]
		sum.Add(c)
		sums[id.Keyspace] = sum
	}
	return sums, ok
}
