package repair

import (
	"dynamo/node/cluster"
	"dynamo/node/model/merkle"
	"dynamo/node/model/ring"
	"dynamo/node/model/wire"
	"dynamo/node/storage/store"
)

// This file estimates the amount of local data, for the plan and the progress of a membership change.

// sizeSamples is the number of objects sampled to estimate the average size. The keyspaces share it equally, but each
// gets at least one sample, because their values can differ in size by orders of magnitude.
const sizeSamples = 64

// countObjects returns the number of local objects per partition and their estimated average size.
func (r *Repairer) countObjects(v *cluster.View) (all []wire.PartitionCopies, averageBytes uint64) {
	perPartition := make(map[ring.Partition]uint64)
	perKeyspace := make(map[uint64]uint64)
	trees := make(map[uint64][]store.TreeID)
	for _, id := range r.opts.Trees.Trees() {
		root, _ := r.opts.Trees.TreeRoot(id)
		if _, known := v.StoredByID(id.Keyspace); !known || root.Count == 0 {
			continue
		}
		perPartition[id.Partition] += root.Count
		perKeyspace[id.Keyspace] += root.Count
		trees[id.Keyspace] = append(trees[id.Keyspace], id)
	}
	for p := range ring.Partition(v.Ring.Q()) {
		if n := perPartition[p]; n > 0 {
			all = append(all, wire.PartitionCopies{Partition: p, Copies: n})
		}
	}
	var objects, bytes uint64
	for keyspace, count := range perKeyspace {
		objects += count
		bytes += count * r.sampleObjectBytes(trees[keyspace], max(sizeSamples/len(trees), 1))
	}
	return all, bytes / max(objects, 1)
}

// sampleObjectBytes returns the average size of the first objects in the trees of one keyspace. Trees are ordered by
// hash, so that is a random sample. It returns 0 after a read error, which other readers report.
func (r *Repairer) sampleObjectBytes(trees []store.TreeID, samples int) uint64 {
	var keys [][]byte
	for _, id := range trees {
		err := r.opts.Trees.Entries(id, 0, merkle.Positions, nil, func(e store.Entry) bool {
			keys = append(keys, e.Key)
			return len(keys) < samples
		})
		if err != nil {
			return 0
		}
		if len(keys) >= samples {
			break
		}
	}
	reply, err := r.opts.Copies.Objects(&wire.ObjectsGet{KeyspaceID: trees[0].Keyspace, Keys: keys})
	if err != nil || len(reply.Entries) == 0 {
		return 0
	}
	bytes := 0
	for _, e := range reply.Entries {
		bytes += len(e.Key) + len(e.Object)
	}
	return uint64(bytes / len(reply.Entries))
}
