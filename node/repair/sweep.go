package repair

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	"dynamo/node/cluster"
	"dynamo/node/problem"
	"dynamo/node/ring"
	"dynamo/node/store"
	"dynamo/node/wire"
)

// meeting is the comparison with one other node in a sweep.
type meeting struct {
	node string
	// differ are the trees of which the other node holds something else.
	differ []wire.Tree
	// Invariant: broken is set once the other node can no longer be asked; err is all that went wrong.
	mu struct {
		sync.Mutex
		err    error
		broken bool
	}
}

// fail takes note of an error. What is wrong with one tree does not keep the others from being repaired.
func (m *meeting) fail(err error) {
	_, answered := errors.AsType[*problem.Error](err)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mu.err = errors.Join(m.mu.err, err)
	m.mu.broken = m.mu.broken || !answered && !errors.Is(err, errOneTree)
}

func (m *meeting) result() (err error, broken bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mu.err, m.mu.broken
}

// sweep compares all trees once with every replica that can be reached, and reports whether those were all, and all that this
// node holds is with them now. It ends early when v is outdated: nobody waits for what it would find.
func (r *Repairer) sweep(v *cluster.View) (whole bool) {
	whole = true
	var all []*meeting
	for _, m := range v.Holders() {
		switch {
		case m.ID == r.o.Self:
		case r.o.Members.Reachable(m.ID):
			all = append(all, &meeting{node: m.ID})
		default:
			whole = false
		}
	}
	r.meet(all, func(node string) []store.TreeID { return r.shared(v, node) }, func() bool { return r.o.View().Rings() != v.Rings() })
	for _, m := range all {
		err, _ := m.result()
		if err == nil {
			r.doubt.met[m.node] = true
			r.refill.fetched.Store(m.node, true)
			continue
		}
		whole = false
		if r.ctx.Err() == nil && !errors.Is(err, errMoved) {
			r.exchanges.add(func(s *ExchangeStats) { s.Failed++ })
			r.o.Logger.Debug("exchange broke off", "with", m.node, "err", err)
		}
	}
	if whole {
		now := r.o.Now()
		r.exchanges.add(func(s *ExchangeStats) { s.Clean = now })
	}
	return whole && r.ctx.Err() == nil
}

// meet compares trees with those of other nodes, and makes equal what differs. All nodes are asked for their roots at once. A tree
// that differs from those of several nodes is exchanged with one after the other, so that nothing is fetched twice.
func (r *Repairer) meet(all []*meeting, shared func(node string) []store.TreeID, moved func() bool) {
	_ = atOnce(treesAtOnce, all, func(m *meeting) error { // errors stay with their meeting
		if err := r.compareWith(m, shared(m.node)); err != nil {
			m.fail(err)
		}
		return nil
	})
	differing := make(map[wire.Tree][]*meeting)
	var trees []wire.Tree
	for _, m := range all {
		for _, t := range m.differ {
			if differing[t] == nil {
				trees = append(trees, t)
			}
			differing[t] = append(differing[t], m)
		}
	}
	if len(trees) > 0 {
		// The other nodes have found the same trees. If all began with the first one, each object would be on its way several times.
		first := r.o.Draw(uint64(len(trees)))
		trees = slices.Concat(trees[first:], trees[:first])
	}
	_ = atOnce(treesAtOnce, trees, func(t wire.Tree) error {
		for _, m := range differing[t] {
			_, broken := m.result()
			switch {
			case broken:
			case r.ctx.Err() != nil:
				m.fail(r.ctx.Err())
			case moved():
				m.fail(errMoved)
			default:
				if err := r.exchange(m.node, t); err != nil {
					m.fail(err)
				}
			}
		}
		return nil
	})
}

// shared returns the trees that this node and another should hold alike, and that have keys here: the side
// which has something begins, but for a node that is unsure of what it lacks. A node that holds copies which
// are not its own - the ring has changed, or another node saw it otherwise - offers them to all primaries.
func (r *Repairer) shared(v *cluster.View, other string) []store.TreeID {
	var out []store.TreeID
	fetchAll := r.Unsure() || r.refill.lacks(other) && v.ChangedDisk(r.o.Self)
	for _, ks := range v.Stored() {
		for p := range v.Ring.Q() {
			owners := v.Owners(ring.Partition(p), ks)
			id := store.TreeID{Partition: ring.Partition(p), Keyspace: ks.ID()}
			if !slices.Contains(owners, other) {
				continue
			}
			root, sound := r.o.Trees.TreeRoot(id)
			if !root.IsZero() || !sound || (slices.Contains(owners, r.o.Self) && fetchAll) {
				out = append(out, id)
			}
		}
	}
	return out
}

// compareWith compares the roots of trees with those of another node.
func (r *Repairer) compareWith(with *meeting, ids []store.TreeID) error {
	var first error
	for chunk := range slices.Chunk(ids, rootsAtOnce) {
		m := &wire.TreeCompare{}
		for _, id := range chunk {
			if root, sound := r.o.Trees.TreeRoot(id); sound {
				m.Roots = append(m.Roots, wire.TreeRoot{Tree: wire.Tree{Partition: id.Partition, KeyspaceID: id.Keyspace}, Digest: root})
			}
		}
		unready := len(chunk) - len(m.Roots)
		if err := r.throttle.Wait(r.ctx, len(m.Roots)*40); err != nil {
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
			first = errors.Join(first, errUnready)
		}
	}
	return first
}
