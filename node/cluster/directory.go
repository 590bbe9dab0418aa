package cluster

import (
	"slices"

	"dynamo/node/ring"
)

// KeyspaceName finds the name of a keyspace by its id; false for one that was purged, or that this node has not heard of.
func (s *State) KeyspaceName(id uint64) (string, bool) {
	ks, ok := s.View().StoredByID(id)
	return ks.Name, ok
}

// KeyspaceDropped tells a keyspace that is gone from one that this node has not heard of.
func (s *State) KeyspaceDropped(id uint64) bool { return slices.Contains(s.View().PurgedIDs(), id) }

// Placed reports whether a node is a member with partitions.
func (s *State) Placed(node string) bool {
	v := s.View()
	_, ok := v.Member(node)
	return ok && v.Placed(node)
}

// Primaries are the nodes that ought to hold a key, none if its keyspace was purged.
func (s *State) Primaries(keyspace string, id uint64, key []byte) []string {
	v := s.View()
	ks, ok := v.StoredByID(id)
	if !ok {
		return nil
	}
	return v.Owners(v.Ring.Partition(ring.Hash(keyspace, key)), ks)
}
