package ring

import "dynamo/internal/keyhash"

// Hash returns the position of a key on the 64-bit ring; see [keyhash.Hash].
func Hash(keyspace string, key []byte) uint64 { return keyhash.Hash(keyspace, key) }

// PartitionOf is [Ring.Partition] for any ring of q partitions.
func PartitionOf(hash uint64, q int) Partition { return Partition(keyhash.Partition(hash, q)) }
