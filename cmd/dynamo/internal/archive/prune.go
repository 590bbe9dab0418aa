package archive

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"time"

	"dynamo/internal/slicesx"
)

// Retention selects the points to keep. A point stays if Last or Within selects it.
type Retention struct {
	// Last is the number of most recent complete points to keep for each cluster and keyspace.
	Last   int
	Within time.Duration
	// DropCluster, if set, is a value of Point.Cluster. No point of that cluster is kept. If it is the
	// only field that is set, all other points are.
	DropCluster string
}

// PrunePlan lists what Prune deletes.
type PrunePlan struct {
	Points []string `json:"points"`
	Bytes  int64    `json:"bytes"`
	// Cutoff is the start of the time that Retention.Within selects, or zero.
	Cutoff time.Time `json:"cutoff,omitzero"`

	now time.Time
	// kept has the ids of the chains that stay.
	kept map[string]bool
	// started and rest are the files, in the order of deletion.
	started, rest []string
}

// keptChains returns the ids of the chains that must not be pruned. These are the chains with a
// point that r selects, with a backup that may still be running, with the last finished point of a
// cluster (which its next backup extends), or with the newest complete point of one of its keyspaces.
// An incomplete point stays if a complete one would, but does not take its place.
func (a *Archive) keptChains(r Retention, now time.Time) map[string]bool {
	type clusterKeyspace struct{ cluster, keyspace string }
	kept, hasLast, newer := make(map[string]bool), make(map[string]bool), make(map[clusterKeyspace]int)
	keepAll := r.Last == 0 && r.Within == 0
	for _, p := range slices.Backward(a.points) {
		m := p.Manifest
		if m == nil || (r.DropCluster != "" && p.Cluster == r.DropCluster) {
			continue
		}
		isLatest := !hasLast[p.Cluster]
		isRecent := r.Within > 0 && now.Sub(m.Time) <= r.Within
		retained := p.Finished && (isLatest || isRecent)
		keep := keepAll || p.resumable(now) || retained
		hasLast[p.Cluster] = hasLast[p.Cluster] || p.Finished
		for _, k := range m.Keyspaces {
			id := (clusterKeyspace{p.Cluster, k.Name})
			if p.Finished && p.Err == nil && m.Covers(k.Name) {
				keep = keep || newer[id] < max(r.Last, 1)
				if m.HasAllWrites(k.Name) {
					newer[id]++
				}
			}
		}
		if keep {
			kept[m.Chain] = true
		}
	}
	return kept
}

// PlanPrune selects the chains in which no point is to be kept, and the leftovers of an earlier prune.
func (a *Archive) PlanPrune(r Retention, now time.Time) *PrunePlan {
	plan := &PrunePlan{now: now, kept: a.keptChains(r, now)}
	if r.Within > 0 {
		plan.Cutoff = now.Add(-r.Within).UTC().Truncate(time.Second)
	}
	a.selectFiles(plan)
	return plan
}

// isStarting reports whether a backup may be storing the point's first file.
func (p *Point) isStarting(now time.Time) bool {
	return now.Sub(p.idTime()) < resumeWindow && slicesx.All(p.files, func(name string) bool { return path.Ext(name) == ".tmp" })
}

// selectFiles sets the points and files of a plan to those that plan.kept does not need.
func (a *Archive) selectFiles(plan *PrunePlan) {
	// needed holds the directories that kept points refer to.
	needed := make(map[string]bool)
	plan.Points, plan.Bytes = []string{}, 0
	var started, manifests, packs []string
	for _, p := range slices.Backward(a.points) {
		if m := p.Manifest; m != nil && plan.kept[m.Chain] {
			needed[m.Parent] = true
			for _, pack := range m.Packs {
				needed[path.Base(path.Dir(pack.name()))] = true
			}
			continue
		}
		if chainUnknown := p.Manifest == nil && p.Err != nil; chainUnknown || needed[p.ID] || p.isStarting(plan.now) {
			continue
		}
		plan.Points = append(plan.Points, p.ID)
		for _, name := range p.files {
			plan.Bytes += a.sizes[name]
			switch path.Base(name) {
			case startedFile:
				started = append(started, name)
			case manifestFile:
				manifests = append(manifests, name)
			default:
				packs = append(packs, name)
			}
		}
	}
	// This order makes it safe to interrupt a prune. The "started" files go first, so that no
	// half-deleted point looks like a running backup. The manifests follow, newest first, so that
	// every remaining manifest still has its parent and its packs.
	slices.Reverse(started)
	plan.started, plan.rest = started, slices.Concat(manifests, packs)
}

// Prune deletes the files of a plan. It first removes from the plan the chains that a backup has
// begun to extend since the location was listed.
//
// There is no lock. Prune deletes a chain's "started" files and then looks for new runs; a backup
// stores its own "started" file and later checks those of its chain. At least one of them sees the
// other's change, and gives way.
func (a *Archive) Prune(ctx context.Context, plan *PrunePlan) error {
	if err := a.deleteFiles(ctx, plan.started); err != nil || len(plan.Points) == 0 {
		return err
	}
	current := &Archive{storage: a.storage, decoder: a.decoder}
	if err := current.list(ctx); err != nil {
		return err
	}
	for _, p := range current.points {
		if known := a.byID[p.ID]; known != nil && known.Manifest != nil {
			continue
		}
		if err := current.describe(ctx, p); err != nil && !errors.Is(err, ErrDeleted) {
			return err
		}
		if p.Manifest != nil {
			plan.kept[p.Manifest.Chain] = true
		}
	}
	a.selectFiles(plan)
	return a.deleteFiles(ctx, plan.rest)
}

func (a *Archive) deleteFiles(ctx context.Context, names []string) error {
	for _, name := range names {
		if err := a.storage.Delete(ctx, name); err != nil {
			return fmt.Errorf("delete %s: %w", name, err)
		}
	}
	return nil
}
