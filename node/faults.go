package node

import (
	"encoding/hex"
	"errors"
	"slices"

	"dynamo/node/ring"
	"dynamo/node/schema"
	"dynamo/node/store"
)

// faults implements fault injection.
type faults struct{ n *Node }

// Cut blocks all traffic to and from the given nodes. It replaces the previous list.
func (f faults) Cut(nodes []string) error {
	for _, id := range nodes {
		if _, ok := f.n.state.View().Member(id); !ok {
			return errors.New("there is no member " + id)
		}
	}
	done := false
	for _, part := range []any{f.n.transport.Transport, f.n.gossip} {
		if b, ok := part.(blocker); ok {
			b.Block(nodes)
			done = true
		}
	}
	if !done {
		return errors.New("this node's network cannot be cut")
	}
	f.n.log.Warn("fault injection: cut", "from", nodes)
	return nil
}

// Partitions summarizes the partitions for which this node is a primary.
func (f faults) Partitions() []schema.PartitionCopy {
	out := []schema.PartitionCopy{}
	v := f.n.state.View()
	for _, ks := range v.Keyspaces() {
		for p := range v.Ring.Q() {
			if !slices.Contains(v.Owners(ring.Partition(p), ks), f.n.o.ID) {
				continue
			}
			root, sound := f.n.store.TreeRoot(store.TreeID{Partition: ring.Partition(p), Keyspace: ks.ID()})
			out = append(out, schema.PartitionCopy{
				Partition: uint32(p), Keyspace: ks.Name, Count: root.Count, Sum: hex.EncodeToString(root.Sum[:]), Sound: sound,
			})
		}
	}
	return out
}

// Partitions returns the same data as GET /v1/debug/partitions.
func (n *Node) Partitions() []schema.PartitionCopy { return faults{n}.Partitions() }
