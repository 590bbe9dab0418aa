package repair

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"

	"dynamo/node/base/concurrent"
	"dynamo/node/cluster"
	"dynamo/node/model/ring"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/storage/store"
)

// A sweep is one pass of anti-entropy. It compares the roots of this node's trees with every reachable
// member, and exchanges the trees that differ (exchange.go).
//
// Invariant: if a sweep meets no error and no corrupt record with a peer, that peer has all that this node had
// at the start, in the trees that the peer owns. This node has the peer's data too, except in trees that are
// empty here. It compares those only while it may have lost data, and otherwise leaves them to the peer's sweep.
//
// Example: n3 returns from a network partition. Its sweep finds that a tree differs from both n1 and n2, and
// exchanges it with n1 first. After that it usually equals n2's tree as well, and the second exchange transfers
// no objects.

// peerComparison is the state of a sweep for one peer.
type peerComparison struct {
	node string
	// differ lists the trees whose roots differ.
	differ []wire.Tree
	mu     struct {
		sync.Mutex
		// err is the first error. sendErr is the first one that has kept data from the peer which a move needs there,
		// and fetchErr the first one that may have kept data from this node. They differ only beside a full disk.
		err, sendErr, fetchErr error
		// broken means that the peer has stopped responding, so that its other trees are skipped.
		broken bool
		// failedTrees are the trees whose exchange has failed.
		failedTrees []store.TreeID
		// failedAll means that any tree may still differ, not only those in failedTrees.
		failedAll bool
	}
}

// fail records an error, which concerns the given trees or, without any, all of them. An error in one
// tree does not stop the repair of the others.
func (c *peerComparison) fail(err error, trees ...store.TreeID) {
	c.failOneWay(err, err, err, trees...)
}

// failOneWay is like fail, with the results of exchangeOneWay.
func (c *peerComparison) failOneWay(err, sendErr, fetchErr error, trees ...store.TreeID) {
	_, answered := errors.AsType[*problem.Error](err)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.err = cmp.Or(c.mu.err, err)
	c.mu.sendErr = cmp.Or(c.mu.sendErr, sendErr)
	c.mu.fetchErr = cmp.Or(c.mu.fetchErr, fetchErr)
	c.mu.broken = c.mu.broken || (!answered && !errors.Is(err, errTreeFailed))
	c.mu.failedTrees = append(c.mu.failedTrees, trees...)
	c.mu.failedAll = c.mu.failedAll || c.mu.broken || len(trees) == 0
}

func (c *peerComparison) result() (err error, broken bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.err, c.mu.broken
}

// sweep synchronizes all trees with every reachable replica. It returns nil if it is complete: all replicas were
// reachable and now have this node's data, except for the full disks that fulldisk.go permits. It stops early if the
// active rings change.
func (r *Repairer) sweep(v *cluster.View) (obstacle error) {
	began := r.opts.Now()
	r.corruptPeers.Clear()
	var comparisons []*peerComparison
	var peers []string
	for _, member := range v.Holders() {
		switch {
		case member.ID == r.opts.Self:
		case r.opts.Members.Reachable(member.ID) && !r.recovery.isSilent(member.ID):
			comparisons = append(comparisons, &peerComparison{node: member.ID})
			peers = append(peers, member.ID)
		default:
			obstacle = fmt.Errorf("it cannot reach %s", member.ID)
		}
	}

	// Lost votes must be copied before the objects; see votecopy.go.
	votesCopied, interrupted := r.recoverVotes(v, peers)
	if interrupted {
		return errors.New("a member has failed while its votes were copied")
	}
	shared := func(node string) []store.TreeID { return r.sharedTrees(v, node) }
	ringsChanged := func() bool { return r.opts.View().Rings() != v.Rings() }
	r.syncPeers(v, comparisons, shared, ringsChanged)
	if obstacle == nil {
		r.recordPass(began, comparisons)
	}

	// fetched collects the peers from which every key was fetched.
	var fetched []string
	allEqual := true
	for _, c := range comparisons {
		if err, _ := c.result(); err != nil {
			allEqual = false
			if r.ctx.Err() == nil && !errors.Is(err, errRingsChanged) {
				r.exchanges.add(func(s *ExchangeStats) { s.Failed++ })
				r.opts.Logger.Debug("anti-entropy exchange failed", "peer", c.node, "err", err)
			}
		}
		// Transfers and refills wait until a corrupt record is restored or marked as lost.
		// Otherwise the receiver would report its key as absent.
		_, corrupt := r.corruptPeers.Load(c.node)
		if corrupt {
			obstacle = fmt.Errorf("a record that it shares with %s is corrupt", c.node)
		}
		if c.mu.sendErr != nil {
			obstacle = fmt.Errorf("its exchange with %s has failed: %w", c.node, c.mu.sendErr)
		}
		if c.mu.fetchErr != nil {
			continue
		}
		if slices.Contains(votesCopied, c.node) && r.recoverReceipts(v, c.node) {
			r.recovery.noteSynced(c.node)
		}
		if !corrupt {
			fetched = append(fetched, c.node)
		}
	}
	r.votes.noteFetched(fetched)
	r.advanceRefill(fetched)
	r.advanceFirstSweep(comparisons)
	if obstacle != nil {
		return obstacle
	}
	if allEqual {
		now := r.opts.Now()
		r.exchanges.add(func(s *ExchangeStats) { s.Clean = now })
	}
	return cmp.Or(r.moveVotes(v), r.ctx.Err())
}

// syncPeers compares roots with all peers concurrently and exchanges the differing trees. Each tree
// is exchanged with one peer at a time, so that no object is fetched twice.
func (r *Repairer) syncPeers(v *cluster.View, all []*peerComparison, shared func(node string) []store.TreeID, ringsChanged func() bool) {
	_ = concurrent.TryEach(all, concurrentTrees, func(c *peerComparison) error { // errors are recorded in c
		if err := r.compareWith(c, shared(c.node)); err != nil {
			c.fail(err)
		}
		return nil
	})
	differing := make(map[wire.Tree][]*peerComparison)
	var trees []wire.Tree
	for _, c := range all {
		for _, t := range c.differ {
			if differing[t] == nil {
				trees = append(trees, t)
			}
			differing[t] = append(differing[t], c)
		}
	}
	if len(trees) > 0 {
		// Start at a random tree. The peers have found the same differences, and would transfer
		// each object several times if all used the same order.
		first := r.opts.Draw(uint64(len(trees)))
		trees = slices.Concat(trees[first:], trees[:first])
	}
	_ = concurrent.TryEach(trees, concurrentTrees, func(t wire.Tree) error {
		for _, c := range differing[t] {
			_, broken := c.result()
			switch {
			case broken:
			case r.ctx.Err() != nil:
				c.fail(r.ctx.Err())
			case ringsChanged():
				c.fail(errRingsChanged)
			default:
				r.syncTree(v, c, t)
			}
		}
		return nil
	})
}

// syncTree exchanges a tree with a peer, and records a failure.
func (r *Repairer) syncTree(v *cluster.View, c *peerComparison, t wire.Tree) {
	id := store.TreeID{Partition: t.Partition, Keyspace: t.KeyspaceID}
	switch err := r.exchange(c.node, t); {
	case fullNode(err) != "":
		sendErr, fetchErr := r.exchangeOneWay(v, c.node, t, err)
		c.failOneWay(err, sendErr, fetchErr, id)
	case err != nil:
		c.fail(err, id)
	}
}

// sharedTrees returns the trees that other owns and that are nonempty here, including trees that
// this node no longer owns. The side with data normally starts an exchange, but a node that has just
// started or is recovering also compares the empty trees that it owns.
func (r *Repairer) sharedTrees(v *cluster.View, other string) []store.TreeID {
	var out []store.TreeID
	lacks := r.Backlog()
	fetchAll := !r.HasSwept() || lacks.Recovering() || lacks.LostVotes() || slices.Contains(lacks.Unfilled(), other)
	for _, ks := range v.Stored() {
		for p := range v.Ring.Q() {
			owners := v.Owners(ring.Partition(p), ks)
			id := store.TreeID{Partition: ring.Partition(p), Keyspace: ks.ID()}
			if !slices.Contains(owners, other) {
				continue
			}
			root, sound := r.opts.Trees.TreeRoot(id)
			mayHaveData := !root.IsZero() || !sound
			if mayHaveData || (fetchAll && slices.Contains(owners, r.opts.Self)) {
				out = append(out, id)
			}
		}
	}
	return out
}

// rootCost is the approximate size of a root in a message, for the throttle.
const rootCost = 40

// compareWith compares the roots of trees with those of another node, and adds the differing trees to
// with.differ. It returns errUnready if either node could not compare some tree.
func (r *Repairer) compareWith(with *peerComparison, ids []store.TreeID) error {
	var unreadyErr error
	for chunk := range slices.Chunk(ids, rootsPerMessage) {
		m := &wire.TreeCompare{}
		for _, id := range chunk {
			if root, sound := r.opts.Trees.TreeRoot(id); sound {
				m.Roots = append(m.Roots, wire.TreeRoot{Tree: wire.Tree{Partition: id.Partition, KeyspaceID: id.Keyspace}, Digest: root})
			}
		}
		unready := len(chunk) - len(m.Roots)
		if err := r.throttle.Wait(r.ctx, len(m.Roots)*rootCost); err != nil {
			return err
		}
		reply, err := call[*wire.TreeCompareReply](r, with.node, m)
		if err != nil {
			return err
		}
		if len(reply.Verdicts) != len(m.Roots) {
			return fmt.Errorf("repair: %d verdicts on %d trees", len(reply.Verdicts), len(m.Roots))
		}
		differ := 0
		for i, verdict := range reply.Verdicts {
			switch verdict {
			case wire.TreeDiffers:
				with.differ = append(with.differ, m.Roots[i].Tree)
				differ++
			case wire.TreeUnready:
				unready++
			}
		}
		r.exchanges.add(func(s *ExchangeStats) {
			s.Compared += uint64(len(m.Roots))
			s.Differed += uint64(differ)
			s.Unready += uint64(unready)
		})
		if unready > 0 {
			unreadyErr = errUnready
		}
	}
	return unreadyErr
}
