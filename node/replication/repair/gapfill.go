package repair

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	"dynamo/node/cluster"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/replication/replica"
	"dynamo/node/storage/store"
)

// gapCost is the overhead of one gap or one logged version for the throttle, expressed in bytes.
const gapCost = objectCost / 4

// gapSearch fills the gaps of one tree from the other members.
type gapSearch struct {
	r    *Repairer
	tree store.TreeID
	// failed is the set of members that have failed in this pass. They are not asked again, because each
	// attempt may take until its timeout.
	failed *sync.Map

	keyspace cluster.Keyspace
	// result collects the members for which gaps stay open.
	result waitingTree
}

// wantedVersions is a gap during its search.
type wantedVersions struct {
	gap store.Gap
	// missing are the dots that no member has supplied so far.
	missing causal.Dots
}

// sourceError is the failure of another member, which does not keep the search from asking the next.
type sourceError struct{ error }

// run visits all gaps of the tree.
func (s *gapSearch) run() error {
	r := s.r
	ks, stored := r.opts.View().StoredByID(s.tree.Keyspace)
	if !stored && !r.opts.Members.KeyspaceDropped(s.tree.Keyspace) {
		return nil // the keyspace's metadata may still arrive
	}
	s.keyspace = ks
	var after []byte
	for {
		gaps, err := r.opts.Gaps.Gaps(s.tree, after, gapsPerPage)
		if err != nil || len(gaps) == 0 {
			return err
		}
		if err := r.throttle.Wait(r.ctx, len(gaps)*gapCost); err != nil {
			return err
		}
		page := make([]wantedVersions, len(gaps))
		for i, gap := range gaps {
			page[i].gap = gap
			if !stored {
				continue // the gaps of a purged keyspace close without a search
			}
			if page[i].missing, err = r.opts.History.MissingVersions(gap); err != nil {
				return err
			}
		}
		if err := s.fillPage(page); err != nil {
			return err
		}
		after = gaps[len(gaps)-1].Ref.Key
	}
}

// fillPage asks one member after the other for the missing versions, and narrows the gaps.
func (s *gapSearch) fillPage(page []wantedVersions) error {
	r := s.r
	var unreachable, failed []string
	for _, node := range s.sources() {
		if len(stillMissing(page)) == 0 {
			break
		}
		if !r.opts.Members.Reachable(node) {
			unreachable = append(unreachable, node)
			continue
		}
		if _, hasFailed := s.failed.Load(node); hasFailed {
			failed = append(failed, node)
			continue
		}
		err := s.fetchFrom(node, stillMissing(page))
		_, isSourceError := errors.AsType[sourceError](err)
		switch {
		case isSourceError:
			r.opts.Logger.Debug("failed to fetch missed versions", "peer", node, "err", err)
			s.failed.Store(node, true)
			failed = append(failed, node)
		case errors.Is(err, store.ErrDiskFull):
			return s.dropPage(page)
		case err != nil:
			return err
		}
	}
	if len(unreachable) == 0 && len(failed) == 0 {
		for i := range page {
			page[i].missing = nil // every member has answered, so no node has the remaining versions
		}
	}
	if len(stillMissing(page)) > 0 {
		s.result.unreachable = addMembers(s.result.unreachable, unreachable...)
		s.result.failed = addMembers(s.result.failed, failed...)
	}
	// A closed gap permits the removal of the source's disk, so the versions must be durable first.
	err := r.opts.Gaps.Flush(r.ctx)
	if errors.Is(err, store.ErrDiskFull) {
		return s.dropPage(page)
	}
	if err != nil {
		return err
	}
	for _, wanted := range page {
		closed, err := r.opts.Gaps.NarrowGap(wanted.gap.Ref, wanted.gap.Dots.Minus(wanted.missing))
		if err != nil {
			return err
		}
		if closed {
			r.gaps.filled.Add(1)
		}
	}
	return nil
}

// dropPage closes gaps without filling them, because the disk is full. Open gaps would block the membership change
// that makes room. It marks the log as lost, so that the gaps are opened again once there is space.
func (s *gapSearch) dropPage(page []wantedVersions) error {
	if err := s.r.opts.Gaps.MarkLogLost(); err != nil {
		return err
	}
	for _, wanted := range page {
		closed, err := s.r.opts.Gaps.NarrowGap(wanted.gap.Ref, wanted.gap.Dots)
		if err != nil {
			return err
		}
		if closed {
			s.r.gaps.dropped.Add(1)
		}
	}
	return nil
}

func stillMissing(page []wantedVersions) []*wantedVersions {
	var out []*wantedVersions
	for i := range page {
		if !page[i].missing.Empty() {
			out = append(out, &page[i])
		}
	}
	return out
}

// sources returns all other members that may store data, beginning with the owners. A leaving member is
// among them until it is removed.
func (s *gapSearch) sources() []string {
	v := s.r.opts.View()
	holders := cluster.IDs(v.Holders())
	preferred, _ := v.PreferenceList(s.tree.Partition, s.keyspace)
	return slices.DeleteFunc(addMembers(slices.Clone(preferred), holders...), func(id string) bool {
		return id == s.r.opts.Self || !slices.Contains(holders, id)
	})
}

// fetchFrom stores all versions that a member has of the wanted ones.
func (s *gapSearch) fetchFrom(node string, wanted []*wantedVersions) error {
	r := s.r
	for len(wanted) > 0 {
		replies, err := s.ask(node, wanted)
		if err != nil {
			return sourceError{err}
		}
		var fills []replica.Fill
		var again []*wantedVersions
		cost := len(replies) * gapCost
		for i, reply := range replies {
			fill := s.accept(node, wanted[i], reply)
			if fill.Len() > 0 {
				fills = append(fills, fill)
			}
			// Change documents are asked for next. A gap does not name them, so none stays open for them.
			documents := causal.DocumentDots(fill.All()).Minus(reply.Dots)
			wanted[i].missing = wanted[i].missing.Union(documents)
			if (reply.More || !documents.Empty()) && !wanted[i].missing.Empty() {
				again = append(again, wanted[i])
			}
			cost += fill.Bytes() + fill.Len()*gapCost
		}
		if len(fills) > 0 {
			if err := r.opts.History.FillGaps(r.ctx, fills); err != nil {
				return fmt.Errorf("store missed versions: %w", err)
			}
		}
		if err := r.throttle.Wait(r.ctx, cost); err != nil {
			return err
		}
		// Continue with the keys that have more versions, and those that did not fit into the reply.
		wanted = append(again, wanted[len(replies):]...)
	}
	return nil
}

var errHistoryReply = errors.New("repair: the reply does not match the requested versions")

// ask returns a member's replies for the first of the wanted keys.
func (s *gapSearch) ask(node string, wanted []*wantedVersions) ([]wire.HistoryReply, error) {
	requests := make([]wire.History, len(wanted))
	for i, w := range wanted {
		target := wire.Target{Keyspace: s.keyspace.Name, KeyspaceID: s.tree.Keyspace, Key: w.gap.Ref.Key}
		requests[i] = wire.History{Target: target, Dots: w.missing, Values: true, Packed: true}
	}
	batch, err := call[*wire.HistoryBatchReply](s.r, node, &wire.HistoryBatch{Requests: requests})
	if err != nil {
		return nil, err
	}
	replies := batch.Replies
	if len(replies) == 0 || len(replies) > len(requests) {
		return nil, errHistoryReply
	}
	for i, reply := range replies {
		if !reply.Dots.SubsetOf(requests[i].Dots) {
			return nil, errHistoryReply
		}
	}
	return replies, nil
}

// accept returns the versions of a reply that belong into the log, and updates wanted.
func (s *gapSearch) accept(node string, wanted *wantedVersions, reply wire.HistoryReply) replica.Fill {
	fill := replica.Fill{Ref: wanted.gap.Ref}
	for _, entry := range reply.Entries {
		s.r.move.fetchedBytes.Add(int64(len(entry)))
		if err := fill.Add(entry); err != nil {
			s.r.opts.Logger.Error("failed to decode a logged version", "peer", node, "err", err)
		}
	}
	var erased causal.Dots
	for _, v := range fill.Versions { // a marker is never packed
		// Under lww, the history of a key that was written again includes its expired or purged values.
		// The owners have erased them, but a fallback may not have. Their marker says which they are.
		if v.Expired && replica.PolicyOf(s.r.opts.View(), s.keyspace).LogsReplaced {
			erased = erased.Union(v.History.Before(v.Label))
		}
	}
	wanted.missing = wanted.missing.Minus(reply.Dots).Minus(erased)
	return fill.Without(func(v causal.Version) bool { return erased.Contains(v.Dot()) })
}
