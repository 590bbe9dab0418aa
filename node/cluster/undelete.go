package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
)

// Any node may purge the trash on its own, even behind a network partition. A keyspace that was
// undeleted at the same time would have an empty replica, so an undelete has two phases:
//
//  1. A node writes stateRestoring. No node that has stored this state starts a purge.
//  2. A node exchanges metadata with every member. Each of them has then either stored the state, or
//     reported an earlier purge, which overrides it. If the state still holds, the node writes
//     stateRestored.
//
// Every node retries the second phase, so an undelete survives the failure of the node that began it.
//
// Members that are unreachable at the start are left out, and count as lost disks. If one of them has
// purged the keyspace meanwhile, stateRestored overrides that, and anti-entropy refills the member.

// confirmTimeout bounds the exchange of metadata with all members.
const confirmTimeout = 5 * time.Second

func errRestoring(name string) error {
	return refuse(ErrConflict, "keyspace %s is being undeleted, which finishes once all members are reachable", name)
}

// Undelete brings a generation back from the trash, or the most recently dropped one if generation
// is 0. Unless acceptLoss is set, it refuses if acknowledged writes may have been lost with disks
// since the drop. Errors wrap ErrUnknown, ErrConflict and ErrUnreachable.
func (s *State) Undelete(ctx context.Context, name string, generation uint64, acceptLoss bool) (*View, error) {
	if s.FreshOrExcluded() {
		return nil, ErrNotParticipating
	}
	_, unreachable := s.syncAll(ctx, nil)
	absent := slices.Sorted(maps.Keys(unreachable))
	_, err := s.apply(func(c *change) error {
		d, err := c.old.checkUndelete(name, generation, acceptLoss)
		if err != nil {
			return err
		}
		generation = d.Generation
		if d.state == stateRestoring {
			return nil
		}
		d.Absent = absent
		missing := slices.Compact(slices.Sorted(slices.Values(append(c.old.lostSince(d), absent...))))
		if len(missing) >= d.writeQuorum() && !acceptLoss {
			return refuse(ErrUnreachable, "too few members can confirm that they have not purged keyspace %s (w=%d); unavailable: %s; "+
				"start them and retry, or use --accept-data-loss", name, d.writeQuorum(), strings.Join(absent, ", "))
		}
		return c.putDrop(d, stateRestoring)
	})
	if err != nil {
		return nil, err
	}
	if err := s.FinishUndeletes(ctx); err != nil {
		return nil, refuse(ErrUnreachable, "%v: %v", errRestoring(name), err)
	}
	v := s.View()
	if k, ok := v.Keyspace(name); ok && k.Generation == generation {
		// Send the result again, because the usual broadcast skips a member that has only just come
		// back. A member that misses this message too answers 503 until the next exchange.
		_, _ = s.syncAll(ctx, absent)
		return v, nil
	}
	_, err = v.checkUndelete(name, generation, acceptLoss)
	return nil, cmp.Or(err, refuse(ErrConflict, "keyspace %s was changed by another request; retry", name))
}

// checkUndelete returns the record to restore, or the reason why the keyspace cannot come back.
func (v *View) checkUndelete(name string, generation uint64, acceptLoss bool) (drop, error) {
	if _, used := v.Keyspace(name); used {
		return drop{}, refuse(ErrConflict, "keyspace %s already exists; to undelete an earlier one, delete it and select the earlier one with --generation", name)
	}
	d, err := v.findInTrash(name, generation)
	if err != nil || d.state == stateRestoring {
		return d, err
	}
	if v.Restoring(name) {
		return d, errRestoring(name)
	}
	k := d.Options.keyspace()
	if nodes := v.NumStayingOwners(); k.N > nodes {
		return d, refuse(ErrConflict, "keyspace %s has n=%d, but the cluster has %d nodes: add nodes with \"dynamo cluster join\" first", name, k.N, nodes)
	}
	copies := d.writeQuorum()
	if lost := v.lostSince(d); len(lost) >= copies && !acceptLoss {
		return d, refuse(ErrConflict, "keyspace %s (w=%d) may be incomplete, because these nodes were removed or got a new disk after the drop: %s; "+
			"use --accept-data-loss to undelete the remaining data", name, copies, strings.Join(lost, ", "))
	}
	return d, nil
}

// writeQuorum returns the minimum number of disks that stored each acknowledged write of the
// dropped keyspace. If N was changing, it is the smaller of the old and the new W.
func (d drop) writeQuorum() int {
	k := d.Options.keyspace()
	if k.LocalW {
		return 1 // a zone may have a single replica
	}
	return min(k.W, d.Options.W)
}

// Restoring reports whether a keyspace of this name is being undeleted.
func (v *View) Restoring(name string) bool {
	return slices.ContainsFunc(v.trash, func(t Trashed) bool { return t.Restoring && t.Name == name })
}

// FinishUndeletes runs the second phase of all undeletes that have begun.
func (s *State) FinishUndeletes(ctx context.Context) error {
	for _, t := range s.View().trash {
		if !t.Restoring {
			continue
		}
		d, _ := s.View().findDrop(t.Name, t.Generation)
		confirmed, failed := s.syncAll(ctx, d.Absent)
		if len(failed) > 0 {
			id := slices.Min(slices.Collect(maps.Keys(failed)))
			return fmt.Errorf("node %s is unavailable: %w", id, failed[id])
		}
		if err := s.applyIfNeeded(ctx, func(c *change) error { return c.restore(t, confirmed) }); err != nil {
			return err
		}
	}
	return nil
}

// restore completes the undelete of t. confirmed is the view that the members have confirmed
// storing; restore fails if a node has joined since that view.
func (c *change) restore(t Trashed, confirmed *View) error {
	d, _ := c.old.findDrop(t.Name, t.Generation)
	if d.number != t.Drop || d.state != stateRestoring {
		return nil
	}
	for _, m := range c.old.Members {
		if was, ok := confirmed.Member(m.ID); !ok || was.Life != m.Life {
			return fmt.Errorf("node %s has just joined", m.ID)
		}
	}
	if _, used := c.old.Keyspace(d.Name); used {
		d.number++ // back to the trash
		return c.putDrop(d, stateTrashed)
	}
	if err := c.put(keyspaceKey(d.Name), d.Options); err != nil {
		return err
	}
	if d.Active != nil {
		if err := c.put(activeKey(d.Name), d.Active); err != nil {
			return err
		}
	}
	return c.putDrop(d, stateRestored)
}

// syncAll sends the current view to its members, except skip, and joins their metadata. It returns that
// view, and the errors of the members that may not have stored it.
func (s *State) syncAll(ctx context.Context, skip []string) (*View, map[string]error) {
	v, state := s.shareableView()
	if state == nil {
		return v, map[string]error{s.opts.Self: ErrNotParticipating}
	}
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	errs := make([]error, len(v.Members))
	var wg sync.WaitGroup
	for i, m := range v.Members {
		if m.ID == s.opts.Self || s.opts.Exchange == nil || slices.Contains(skip, m.ID) {
			continue
		}
		wg.Go(func() { errs[i] = s.syncWith(ctx, m.ID, v) })
	}
	wg.Wait()
	failed := make(map[string]error)
	for i, err := range errs {
		if err != nil {
			failed[v.Members[i].ID] = err
		}
	}
	return v, failed
}

func (s *State) syncWith(ctx context.Context, node string, v *View) error {
	digest, theirs, err := s.opts.Exchange(ctx, node, v.Digest, v.encoded)
	switch {
	case err != nil || digest == v.Digest:
		return err
	case len(theirs) == 0:
		return errors.New("it has not joined the cluster")
	}
	return s.joinEncoded(theirs)
}

func lostKey(id string) string { return kindLost + "/" + id }

// recordLoss notes that a member is removed without transferring its data.
func (c *change) recordLoss(id string) {
	c.raiseVersion(lostKey(id), c.old.doc.records[lostKey(id)].version+1)
}

// diskLosses counts how often each node has changed its disk or was removed with data on it.
func (v *View) diskLosses() map[string]uint64 {
	losses := make(map[string]uint64)
	for _, m := range slices.Concat(v.Members, v.Former) {
		if n := v.doc.records[lostKey(m.ID)].version; n > 0 {
			losses[m.ID] = n
		}
	}
	type life struct {
		node   string
		number uint64
	}
	seen := make(map[life]bool)
	for _, i := range v.identities {
		l := life{i.Node, i.Life}
		if seen[l] {
			losses[i.Node]++
		}
		seen[l] = true
	}
	return losses
}

// lostSince returns the nodes that have lost a disk since a drop.
func (v *View) lostSince(d drop) []string {
	losses := v.diskLosses()
	maps.DeleteFunc(losses, func(id string, n uint64) bool { return n <= d.Losses[id] })
	return slices.Sorted(maps.Keys(losses))
}
