package assembly

import (
	"context"
	"slices"

	"dynamo/node/api"
	"dynamo/node/cluster"
	"dynamo/node/cluster/keyspaces"
	"dynamo/node/model/merkle"
	"dynamo/node/model/ring"
	"dynamo/node/replication/membership"
	"dynamo/node/schema"
	"dynamo/node/services/feed"
	"dynamo/node/services/lwwswitch"
	"dynamo/node/services/resolvers"
	"dynamo/node/storage/store"
)

// Requests returns the parts of the node that read and write keys.
func (n *Node) Requests() *Requests { return n.requests }

// Resolvers returns the service that administers resolvers.
func (n *Node) Resolvers() *resolvers.Resolvers { return n.resolvers }

// Keyspaces returns the service that administers keyspaces.
func (n *Node) Keyspaces() *keyspaces.Keyspaces {
	k := n.uncheckedKeyspaces()
	k.Checker = n.resolvers
	k.Switcher = n.lwwSwitcher()
	return k
}

func (n *Node) lwwSwitcher() *lwwswitch.Switcher {
	limits := n.opts.Cluster.Limits
	return &lwwswitch.Switcher{
		Coordinator: n.coordinator, Transport: n.transport, RequestTimeout: limits.RequestTimeout, MaxTimeout: limits.MaxTimeout, RandN: n.randN,
	}
}

// uncheckedKeyspaces is like Keyspaces, but does not check options against the active resolver and the stored
// values. A restore replaces the resolver of an empty keyspace.
func (n *Node) uncheckedKeyspaces() *keyspaces.Keyspaces {
	return keyspaces.New(catalog{n.state, n.mover}, n.opts.Cluster)
}

// catalog adds changes of N, which transfer data, to the cluster metadata.
type catalog struct {
	*cluster.State
	mover *membership.Mover
}

// ResizeKeyspace implements keyspaces.Catalog.
func (c catalog) ResizeKeyspace(ctx context.Context, name string, edit func(*cluster.View, *cluster.Keyspace) error) (*cluster.View, error) {
	return c.mover.ResizeKeyspace(ctx, name, edit)
}

// DropKeyspace moves a keyspace to the trash.
func (n *Node) DropKeyspace(ctx context.Context, name string) error {
	return n.Keyspaces().DropKeyspace(ctx, name)
}

// Cluster returns this node's view of the cluster.
func (n *Node) Cluster() api.Cluster { return n.status }

// Metadata returns this node's copy of the cluster metadata.
func (n *Node) Metadata() *cluster.State { return n.state }

// Membership returns the service that adds, removes and replaces members.
func (n *Node) Membership() *membership.Mover { return n.mover }

// Backups returns the service behind the backup routes, for programs that serve the API themselves.
func (n *Node) Backups() api.Backups { return n.backup }

// Feed returns the value for api.Options.Feed, for programs that run their own HTTP server for a node.
func (n *Node) Feed() *feed.Feed { return n.feed }

// View returns this node's copy of the cluster metadata.
func (n *Node) View() *cluster.View { return n.state.View() }

// Keys returns the number of keys on this node, including tombstones.
func (n *Node) Keys() uint64 { return uint64(n.store.Stats().Keys) }

// Hints returns the number of hints that this node holds for other nodes.
func (n *Node) Hints() int64 { return n.store.Stats().Hints }

// MissesWrites reports whether the disk is full, or has just been, so that other nodes may hold writes for it.
func (n *Node) MissesWrites() bool { return n.store.MissesWrites() }

// Recovering reports whether the node is catching up after an unclean shutdown, or is filling a new disk.
func (n *Node) Recovering() bool {
	lacks := n.repairer.Backlog()
	return lacks.Recovering() || lacks.Refilling() || lacks.CopyingVotes(n.state.Responding)
}

// Misplaced reports whether id names a partition of a stored keyspace that this node does not own.
func (n *Node) Misplaced(id store.TreeID) bool {
	v := n.state.View()
	ks, ok := v.StoredByID(id.Keyspace)
	return ok && !slices.Contains(v.Owners(id.Partition, ks), n.opts.ID)
}

// GCEpochs returns the garbage collection epoch of this node's disk, and the oldest epoch that
// the node accepts from a snapshot.
func (n *Node) GCEpochs() (current, oldest uint64) {
	v := n.state.View()
	return v.Epoch(), v.Horizon()
}

// Partitions returns the same data as GET /v1/debug/partitions.
func (n *Node) Partitions() []schema.PartitionCopy { return n.newFaultInjector().Partitions() }

// StoreStats returns the statistics of the node's store.
func (n *Node) StoreStats() store.Stats { return n.store.Stats() }

// HistoryStats returns the statistics of the node's version log.
func (n *Node) HistoryStats() store.HistoryStats { return n.store.HistoryStats() }

// Disk returns a read-only view of the node's store.
func (n *Node) Disk() Disk { return n.store }

// Disk is a read-only view of a node's store. It is valid until the node is closed.
type Disk interface {
	Identity() store.Identity
	// CleanBoot reports whether the disk is known to be unchanged since a graceful shutdown.
	CleanBoot() bool
	Trees() []store.TreeID
	TreeRoot(id store.TreeID) (root merkle.Digest, sound bool)
	Scan(p ring.Partition, keyspace uint64, prefix, after []byte, fn func(key []byte, r store.Record) bool) error
	ScanHints(forNode string, fn func(store.Hint) bool) error
	HintStats() map[string]store.HintStat
}

// TriggerAntiEntropy starts the next anti-entropy pass at once.
func (n *Node) TriggerAntiEntropy() { n.repairer.TriggerAntiEntropy() }
