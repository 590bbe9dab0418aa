package lwwswitch

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	"dynamo/node/base/concurrent"
	"dynamo/node/cluster/peer"
	"dynamo/node/model/causal"
	"dynamo/node/model/merkle"
	"dynamo/node/model/ring"
	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator"
)

// pageKeys is the number of keys that a survey lists at a time.
const pageKeys = 256

// survey calls visit once for each key that may have siblings. Its cost follows the number of those keys.
//
// Without writes, it misses none, because it looks in the order in which repair moves a version: a hint becomes a
// replica that differs from the others, and their join has the siblings.
func (s *switching) survey(ctx context.Context, visit func(keys [][]byte) error) error {
	if i := slices.IndexFunc(s.members(), s.reading.Peers().Unreachable); i >= 0 {
		return errNoAnswer(s.members()[i])
	}
	if err := s.checkHints(ctx); err != nil {
		return err
	}
	differing := make(map[string]bool)
	if err := s.compareReplicas(ctx, differing); err != nil {
		return err
	}
	var keys [][]byte
	for _, key := range slices.Sorted(maps.Keys(differing)) {
		keys = append(keys, []byte(key))
	}
	if err := visit(keys); err != nil {
		return err
	}
	for after := []byte(nil); ; {
		page, err := s.reading.Scan(ctx, coordinator.ScanRequest{After: after, Limit: pageKeys, Siblings: true, All: true})
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case err != nil:
			return err
		case len(page.Unanswered) > 0:
			return errNoAnswer(page.Unanswered[0])
		}
		keys = nil
		for _, k := range page.Keys {
			if !differing[string(k.Key)] {
				keys = append(keys, k.Key)
			}
		}
		if err := visit(keys); err != nil || page.End == nil {
			return err
		}
		after = page.End
	}
}

// checkHints fails if a member has copies that a read of the primaries would not find.
func (s *switching) checkHints(ctx context.Context) error {
	v, ks := s.reading.View(), s.reading.Keyspace()
	replies, err := broadcast[*wire.RootsReply](ctx, s, &wire.Roots{KeyspaceID: ks.ID()})
	if err != nil {
		return err
	}
	for _, member := range s.members() {
		isMisplaced := func(root wire.TreeRoot) bool {
			return int(root.Partition) >= v.Ring.Q() || !slices.Contains(v.Owners(root.Partition, ks), member)
		}
		if replies[member].HasHints || slices.ContainsFunc(replies[member].Roots, isMisplaced) {
			return fmt.Errorf("%w: %s has hints or replicas to hand over", errUnsettled, member)
		}
	}
	return nil
}

// compareReplicas adds the keys on which the owners disagree to differing.
func (s *switching) compareReplicas(ctx context.Context, differing map[string]bool) error {
	v, ks := s.reading.View(), s.reading.Keyspace()
	replies, err := broadcast[*wire.RootsReply](ctx, s, &wire.Roots{KeyspaceID: ks.ID()})
	if err != nil {
		return err
	}
	roots := make(map[string]map[ring.Partition]merkle.Digest)
	for _, member := range s.members() {
		if replies[member].IsUnsound {
			return fmt.Errorf("%w: %s is rebuilding its hash trees", errUnsettled, member)
		}
		roots[member] = make(map[ring.Partition]merkle.Digest)
		for _, root := range replies[member].Roots {
			roots[member][root.Partition] = root.Digest
		}
	}
	var pairs []treePair
	for p := range ring.Partition(v.Ring.Q()) {
		owners := v.Owners(p, ks)
		for _, other := range owners {
			if roots[other][p] != roots[owners[0]][p] {
				pairs = append(pairs, treePair{wire.Tree{Partition: p, KeyspaceID: ks.ID()}, []string{owners[0], other}})
			}
		}
	}
	var mu sync.Mutex
	return concurrent.TryEach(pairs, parallelCalls, func(pair treePair) error {
		keys, err := s.differingKeys(ctx, pair)
		mu.Lock()
		defer mu.Unlock()
		for _, key := range keys {
			differing[key] = true
		}
		return err
	})
}

// treePair names a tree on two of its owners.
type treePair struct {
	tree   wire.Tree
	owners []string
}

// differingKeys returns the keys of which the second owner has a copy that the first lacks.
func (s *switching) differingKeys(ctx context.Context, pair treePair) (keys []string, err error) {
	branches := peer.Broadcast[*wire.TreeDigestsReply](ctx, s.Transport, pair.owners, &wire.TreeDigests{Tree: pair.tree, Branch: -1})
	for _, r := range branches {
		if r.Err != nil {
			return nil, errNoAnswer(r.Node)
		}
	}
	for _, branch := range merkle.Differ(branches[0].Reply.Digests, branches[1].Reply.Digests) {
		var hashes [2]map[string]causal.Hash
		for i, owner := range pair.owners {
			if hashes[i], err = s.hashesOf(ctx, owner, pair.tree, branch); err != nil {
				return nil, err
			}
		}
		for key, hash := range hashes[1] {
			if hashes[0][key] != hash {
				keys = append(keys, key)
			}
		}
	}
	return keys, nil
}

// hashesOf returns the keys in one branch of an owner's tree, with the hashes of their objects.
func (s *switching) hashesOf(ctx context.Context, owner string, tree wire.Tree, branch int) (map[string]causal.Hash, error) {
	hashes := make(map[string]causal.Hash)
	m := &wire.TreeKeys{Tree: tree, From: merkle.Position(branch * merkle.Leaves), To: merkle.Position((branch + 1) * merkle.Leaves)}
	for {
		page, err := peer.Call[*wire.TreeKeysReply](ctx, s.Transport, owner, m)
		if err != nil {
			return nil, errNoAnswer(owner)
		}
		for _, k := range page.Keys {
			hashes[string(k.Key)] = k.Hash
		}
		if !page.More || len(page.Keys) == 0 {
			return hashes, nil
		}
		last := bytes.Clone(page.Keys[len(page.Keys)-1].Key)
		m = &wire.TreeKeys{Tree: tree, From: merkle.PositionOf(last), To: m.To, After: last}
	}
}
