package repair

import (
	"slices"

	"dynamo/internal/slicesx"
	"dynamo/node/cluster"
	"dynamo/node/model/ring"
	"dynamo/node/model/wire"
)

// A refill ends when the node has fetched from all other owners, even if their disks are new too.
// Suppose that n1, n2 and n3 get empty disks in quick succession. Each then fetches nothing from the
// others, and all count as filled. The first to finish can tell, because every other owner of the
// partition is still being filled. It reports the partition in the cluster metadata.

// surveySources asks the members that a sweep has fetched from whether their own disks are filled, and updates
// p.Unfilled. It returns the members for which the answer is known. The others do not count as fetched yet.
func (r *Repairer) surveySources(v *cluster.View, p *refillProgress, fetched []string) []string {
	var known []string
	for _, id := range fetched {
		if slices.Contains(p.Fetched, id) && p.Unfilled[id] == nil {
			continue // an earlier sweep has found it filled
		}
		reply, err := call[*wire.SurveyReply](r, id, &wire.Survey{})
		switch {
		case err == nil && len(reply.Unfetched) == 0:
			delete(p.Unfilled, id)
		case err != nil:
			continue
		case !v.ChangedDisk(id) && reply.Recovering:
			continue // it may not know yet whether its disk is its first
		case p.Unfilled[id] == nil:
			p.Unfilled[id] = reply.Unfetched
		default:
			// The list only shrinks. If the member has lost another disk since, this node still has what it fetched
			// from the previous one.
			p.Unfilled[id] = slicesx.Filter(reply.Unfetched, func(o string) bool { return slices.Contains(p.Unfilled[id], o) })
			if len(p.Unfilled[id]) == 0 {
				delete(p.Unfilled, id)
			}
		}
		known = append(known, id)
	}
	return known
}

// unfilledPartitions returns the partitions of self whose refill ends between two states of its
// progress, and for which no source was filled.
func unfilledPartitions(v *cluster.View, self string, before, after *refillProgress) (u cluster.Unfilled) {
	for _, ks := range v.Stored() {
		for p := range ring.Partition(v.Ring.Q()) {
			owners := v.Established(p, ks).Owners
			sources := sourcesAmong(v, self, owners)
			fetchedLastSource := slices.ContainsFunc(sources, before.lacks) && !slices.ContainsFunc(sources, after.lacks)
			endsWithoutSources := len(sources) == 0 && !after.Active && !after.LossReported
			ends := fetchedLastSource || endsWithoutSources
			// A source is filled if it had fetched from all owners of this partition.
			filled := func(source string) bool {
				return !slices.ContainsFunc(after.Unfilled[source], func(id string) bool { return slices.Contains(owners, id) })
			}
			if slices.Contains(owners, self) && ends && !slices.ContainsFunc(sources, filled) {
				u.Partitions = append(u.Partitions, p)
				if !slices.Contains(u.Keyspaces, ks.ID()) {
					u.Keyspaces = append(u.Keyspaces, ks.ID())
				}
			}
		}
	}
	return u
}

// reportLostKeys records the partitions that a damaged disk can fetch from no other owner. It reports whether it has
// succeeded.
func (r *Repairer) reportLostKeys(v *cluster.View) bool {
	var u cluster.Unfilled
	for _, ks := range v.Stored() {
		for p := range ring.Partition(v.Ring.Q()) {
			owners := v.Established(p, ks).Owners
			if slices.Contains(owners, r.opts.Self) && len(sourcesAmong(v, r.opts.Self, owners)) == 0 {
				u.Partitions = append(u.Partitions, p)
				if !slices.Contains(u.Keyspaces, ks.ID()) {
					u.Keyspaces = append(u.Keyspaces, ks.ID())
				}
			}
		}
	}
	if len(u.Partitions) == 0 {
		return true
	}
	err := r.opts.Members.ReportLostKeys(r.ctx, u)
	if err != nil {
		r.opts.Logger.Warn("failed to report lost keys", "err", err)
	}
	return err == nil
}
