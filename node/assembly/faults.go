package assembly

import (
	"encoding/hex"
	"errors"
	"log/slog"
	"slices"

	"dynamo/node/base/excerpt"
	"dynamo/node/cluster"
	"dynamo/node/model/merkle"
	"dynamo/node/model/ring"
	"dynamo/node/problem"
	"dynamo/node/schema"
	"dynamo/node/storage/store"
)

// faultInjector implements api.Faults, the /v1/debug routes with which tests create network partitions
// and compare replicas. All fields are required.
type faultInjector struct {
	Self     string
	View     func() *cluster.View
	TreeRoot func(store.TreeID) (root merkle.Digest, sound bool)
	// Networks holds the peer transport and gossip. Cut skips those without a Block method.
	Networks []any
	Logger   *slog.Logger
}

// blocker is a transport or gossip that supports fault injection.
type blocker interface{ Block(nodes []string) }

// Cut blocks all traffic to and from the given nodes. It replaces the previous list.
func (f faultInjector) Cut(nodes []string) error {
	for _, id := range nodes {
		if _, ok := f.View().Member(id); !ok {
			return &problem.Error{Code: problem.BadRequest, Detail: excerpt.Sprintf("node %q is not a member of the cluster", id)}
		}
	}
	done := false
	for _, part := range f.Networks {
		if b, ok := part.(blocker); ok {
			b.Block(nodes)
			done = true
		}
	}
	if !done {
		return errors.New("this node's network cannot be cut")
	}
	f.Logger.Warn("fault injection: cut", "from", nodes)
	return nil
}

// Partitions summarizes the partitions for which this node is a primary.
func (f faultInjector) Partitions() []schema.PartitionCopy {
	out := []schema.PartitionCopy{}
	v := f.View()
	for _, ks := range v.Keyspaces() {
		for p := range v.Ring.Q() {
			if !slices.Contains(v.Owners(ring.Partition(p), ks), f.Self) {
				continue
			}
			root, sound := f.TreeRoot(store.TreeID{Partition: ring.Partition(p), Keyspace: ks.ID()})
			out = append(out, schema.PartitionCopy{
				Partition: uint32(p), Keyspace: ks.Name, Count: root.Count, Sum: hex.EncodeToString(root.Sum[:]), Sound: sound,
			})
		}
	}
	return out
}
