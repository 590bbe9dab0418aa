package cluster

import (
	"slices"

	"dynamo/node/model/ring"
)

// KeyspaceName returns the name for a keyspace ID, or false if the ID is unknown or purged.
func (s *State) KeyspaceName(id uint64) (string, bool) {
	ks, ok := s.View().StoredByID(id)
	return ks.Name, ok
}

// KeyspaceDropped reports whether a keyspace was purged. It returns false for an unknown ID.
func (s *State) KeyspaceDropped(id uint64) bool { return slices.Contains(s.View().PurgedIDs(), id) }

// Placed reports whether a node is a member with partitions.
func (s *State) Placed(node string) bool {
	v := s.View()
	_, ok := v.Member(node)
	return ok && v.Placed(node)
}

// Primaries returns the owners of a key, or nil if its keyspace was purged.
func (s *State) Primaries(keyspace string, id uint64, key []byte) []string {
	v := s.View()
	ks, ok := v.StoredByID(id)
	if !ok {
		return nil
	}
	return v.Owners(v.Ring.Partition(ring.Hash(keyspace, key)), ks)
}
