package repair

import (
	"errors"
	"slices"

	"dynamo/node/cluster"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/storage/store"
)

// A full disk refuses the writes that it has missed, so its exchanges fail. That must not block what would make
// room: a membership change, the deletion of replicas that have moved, or the refill of a larger disk.
//
// Invariant: an owner that gains a partition gets all its data before the old ring is retired. It takes the place of
// an owner that goes, so each write stays on at least as many owners as before, whatever the staying owners lack.
//
// Example: n1 and n2 have acknowledged a write that the full n3 has refused. The partition moves from n1 to n4. Once
// n4 has the write, two of the new owners have it, and every read quorum includes one of them.

// fullDiskError means that a node has refused data for lack of space.
type fullDiskError struct{ node string }

// Error implements error.
func (e *fullDiskError) Error() string { return "the disk of " + e.node + " is full" }

// Unwrap returns errTreeFailed, because the node may still take the deletes of other trees.
func (*fullDiskError) Unwrap() error { return errTreeFailed }

// onDiskOf converts the error of a write to a node into a *fullDiskError, if it has that cause.
func onDiskOf(node string, err error) error {
	e, answered := errors.AsType[*problem.Error](err)
	if errors.Is(err, store.ErrDiskFull) || (answered && e.Code == problem.DiskFull) {
		return &fullDiskError{node}
	}
	return err
}

// fullNode returns the node whose full disk has caused err, or "".
func fullNode(err error) string {
	if full, ok := errors.AsType[*fullDiskError](err); ok {
		return full.node
	}
	return ""
}

// mustBeFilled reports whether a node needs all data of a tree before the current move can end.
func mustBeFilled(v *cluster.View, node string, id store.TreeID) bool {
	ks, _ := v.StoredByID(id.Keyspace)
	position := slices.Index(v.Ring.PreferenceList(id.Partition), node)
	if position < 0 || position >= ks.N {
		return false
	}
	// While N changes, owners do not replace each other one by one, and the quorums change too.
	return ks.Resizing() || !slices.Contains(v.Established(id.Partition, ks).Owners, node)
}

// exchangeOneWay continues an exchange that a full disk has ended with err. It copies from the full disk to the
// other one, but only if a move, a refill or a restart waits for that. Otherwise each sweep would list all
// differing keys.
func (r *Repairer) exchangeOneWay(v *cluster.View, node string, t wire.Tree, err error) (sendErr, fetchErr error) {
	peerIsFull := fullNode(err) == node
	switch {
	case !mustBeFilled(v, node, store.TreeID{Partition: t.Partition, Keyspace: t.KeyspaceID}):
	case peerIsFull:
		sendErr = err
	default:
		sendErr = r.compareTree(node, t, r.pushKeys)
	}
	if peerIsFull && (r.hasBacklog() || !r.HasSwept()) {
		return sendErr, r.compareTree(node, t, r.fetchKeys)
	}
	return sendErr, err
}

// maxLackingOwners returns how many full owners may lack a replica that a former owner deletes. The others must be a
// write quorum and a majority, because the deleted replica may have counted toward W.
func maxLackingOwners(ks cluster.Keyspace) int {
	if ks.Resizing() {
		return 0
	}
	return ks.N - max(ks.W, ks.N/2+1)
}
