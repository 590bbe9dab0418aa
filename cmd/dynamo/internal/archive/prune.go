package archive

import (
	"context"
	"fmt"
	"path"
	"slices"
	"time"
)

// Retention selects the points to keep. A point stays if either field selects it.
type Retention struct {
	// Last is the number of most recent complete points to keep.
	Last   int
	Within time.Duration
}

// PrunePlan lists what Prune deletes.
type PrunePlan struct {
	Points []string `json:"points"`
	Bytes  int64    `json:"bytes"`
	// files are in the order of deletion.
	files []string
}

// keptChains returns the ids of the chains that must not be pruned. These are the chains with a
// point that r selects, with the last finished point (which the next backup extends), with a backup
// that may still be running, or with the newest complete point of any keyspace.
func (a *Archive) keptChains(r Retention, now time.Time) map[string]bool {
	kept, covered := make(map[string]bool), make(map[string]bool)
	last := a.lastFinished()
	for _, p := range slices.Backward(a.points) {
		if p.Manifest == nil {
			continue
		}
		keep := p == last || p.resumable(now) || p.Finished && r.Within > 0 && now.Sub(p.Manifest.Time) <= r.Within
		if p.Complete() {
			keep = keep || r.Last > 0
			r.Last--
			for _, k := range p.Manifest.Keyspaces {
				name := p.Manifest.Cluster + "/" + k.Name
				keep, covered[name] = keep || !covered[name], true
			}
		}
		if keep {
			kept[p.Manifest.Chain] = true
		}
	}
	return kept
}

// PlanPrune selects the chains in which no point is to be kept, and the leftovers of an earlier prune.
func (a *Archive) PlanPrune(r Retention, now time.Time) PrunePlan {
	kept := a.keptChains(r, now)
	// needed holds the directories that kept points refer to.
	needed := make(map[string]bool)
	plan := PrunePlan{Points: []string{}}
	var started, manifests, packs []string
	for _, p := range slices.Backward(a.points) {
		if m := p.Manifest; m != nil && kept[m.Chain] {
			needed[m.Parent] = true
			for _, pack := range m.Packs {
				needed[path.Base(path.Dir(pack.name()))] = true
			}
			continue
		}
		if chainUnknown := p.Manifest == nil && p.Err != nil; chainUnknown || needed[p.ID] {
			continue
		}
		plan.Points = append(plan.Points, p.ID)
		for _, name := range p.files {
			switch plan.Bytes += a.sizes[name]; path.Base(name) {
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
	plan.files = slices.Concat(started, manifests, packs)
	return plan
}

// Prune deletes the files of a plan.
func (a *Archive) Prune(ctx context.Context, plan PrunePlan) error {
	for _, name := range plan.files {
		if err := a.storage.Delete(ctx, name); err != nil {
			return fmt.Errorf("delete %s: %w", name, err)
		}
	}
	return nil
}
