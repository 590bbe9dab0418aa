package resolvers

import (
	"context"
	"time"

	"dynamo/node/base/jobs"
	"dynamo/node/cluster"
	"dynamo/node/merging/conflict"
	"dynamo/node/model/causal"
	"dynamo/node/model/merkle"
	"dynamo/node/model/ring"
	"dynamo/node/replication/replica"
	"dynamo/node/storage/store"
	"dynamo/resolver"
	"dynamo/resolver/laws"
)

const (
	// Every monitorInterval, up to monitorKeys conflicts per keyspace are checked within
	// monitorBudget.
	monitorInterval = time.Minute
	monitorBudget   = 500 * time.Millisecond
	monitorKeys     = 8
	// monitorRounds limits the check of one conflict, whose values have few combinations.
	monitorRounds = 16
	// wakePause follows work that requests have asked for, because each request may ask again.
	wakePause = 250 * time.Millisecond
)

// Watch periodically checks the active resolvers on real conflicts, because samples cover only the
// cases that the author thought of. It also renews old engines. It returns when ctx is done.
func (r *Resolvers) Watch(ctx context.Context, l *Laws, j *jobs.Job) {
	t, again := time.NewTicker(monitorInterval), time.NewTicker(RetestEvery)
	defer t.Stop()
	defer again.Stop()
	renew := func() {
		if l.settings.Ready() { // a starting node may have outdated metadata, and renews in BindInitial
			r.renewEngines(ctx)
		}
	}
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.renewals.wanted:
			j.Work(renew)
			jobs.Pause(ctx, wakePause)
			continue
		case <-l.hasConflict:
			j.Work(func() {
				for _, ks := range l.settings.View().Keyspaces() {
					if _, ok := l.conflicted.LoadAndDelete(ks.Name); ok {
						r.retest(ctx, ks.Name, true)
					}
				}
			})
			jobs.Pause(ctx, wakePause)
			continue
		case <-again.C:
			j.Work(func() {
				renew()
				for _, ks := range l.settings.View().Keyspaces() {
					r.Retest(ctx, ks.Name)
					r.publishViolation(ctx, ks.Name)
				}
			})
			continue
		case <-l.violated:
			j.Work(func() {
				for _, ks := range l.settings.View().Keyspaces() {
					r.publishViolation(ctx, ks.Name)
				}
			})
			continue
		case <-t.C:
		}
		j.Work(func() { l.monitorAll(ctx) })
	}
}

func (l *Laws) monitorAll(ctx context.Context) {
	v := l.settings.View()
	for _, ks := range v.Keyspaces() {
		p := replica.PolicyOf(v, ks)
		merger := l.settings.Merger
		isInUse := merger.Loaded(p.Module) && merger.Quarantined(p) == nil
		switch {
		case !isInUse || merger.HasKeyViolation(p): // after a key violation, each merge is checked anyway
		case merger.Exact(p) && (p.Lawful || !p.Waived):
			l.monitorExactMerges(ctx, v, ks)
		case p.Lawful:
			l.monitorKeyspace(ctx, v, ks)
		}
	}
}

// monitorExactMerges merges local conflicts as a read does, and checks each call of the resolver.
func (l *Laws) monitorExactMerges(ctx context.Context, v *cluster.View, ks cluster.Keyspace) {
	p := replica.PolicyOf(v, ks)
	p.CheckMerges = true
	p.Brief = true
	conflicts := l.storedConflicts(v, ks)
	ctx, cancel := context.WithTimeout(ctx, 2*monitorBudget)
	defer cancel()
	for _, c := range conflicts {
		if ctx.Err() != nil {
			return
		}
		o := p.Shown(c.object, uint64(l.settings.Now().UnixMilli()))
		if l.settings.Merger.Merge(ctx, conflict.PathMonitor, p, c.key, o).Code == conflict.CodeUnlawful {
			l.violated.Notify()
			return
		}
	}
}

// monitorKeyspace checks the active version on local conflicts, and stops at the first violation.
func (l *Laws) monitorKeyspace(ctx context.Context, v *cluster.View, ks cluster.Keyspace) {
	p := replica.PolicyOf(v, ks)
	conflicts := valuesOfConflicts(l.Conflicts(v, ks))
	if len(conflicts) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 2*monitorBudget)
	defer cancel()
	m, err := l.settings.Merger.Load(ctx, p.Module)
	if err != nil {
		return // merges report this error
	}
	for _, c := range conflicts {
		if r := l.checkConflict(ctx, p, m, c); r.Outcome == laws.Unlawful {
			l.handleViolation(ctx, p, m, c.key, r)
			return
		}
	}
}

// checkConflict tests a module on the unmodified siblings of a key.
func (l *Laws) checkConflict(ctx context.Context, p conflict.Policy, m *resolver.Module, c keyValues) laws.Report {
	o := laws.Options{Budget: monitorBudget / monitorKeys, Rounds: monitorRounds, Seed: l.settings.Draw(1 << 63), Verbatim: true, Quick: true}
	if l.settings.Rounds > 0 {
		o.Rounds = l.settings.Rounds
	}
	return checkValues(ctx, m, p, c, o)
}

// Conflicts returns a few local keys that have siblings, starting at a random partition.
func (l *Laws) Conflicts(v *cluster.View, ks cluster.Keyspace) []conflict.Conflicted {
	var out []conflict.Conflicted
	for _, c := range l.storedConflicts(v, ks) {
		out = append(out, conflict.Conflicted{Key: c.key, Versions: c.object.WithoutMarkers().Versions})
	}
	return out
}

type storedConflict struct {
	key    []byte
	object causal.Object
}

func (l *Laws) storedConflicts(v *cluster.View, ks cluster.Keyspace) (out []storedConflict) {
	var keys []store.Ref
	q := v.Ring.Q()
	from := int(l.settings.Draw(uint64(q)))
	for i := 0; i < q && len(keys) < monitorKeys; i++ {
		id := store.TreeID{Partition: ring.Partition((from + i) % q), Keyspace: ks.ID()}
		if !l.mayHaveConflicts(id) {
			continue
		}
		err := l.settings.Disk.Entries(id, 0, merkle.Positions, nil, func(e store.Entry) bool {
			if e.Flags&store.EntrySiblings != 0 {
				keys = append(keys, store.Ref{Partition: id.Partition, Keyspace: id.Keyspace, Key: e.Key})
			}
			return len(keys) < monitorKeys
		})
		if err != nil {
			return nil // storage errors are reported and repaired elsewhere
		}
	}
	for _, ref := range keys {
		if rec, err := l.settings.Disk.Get(ref); err == nil { // errors are ignored, as above
			out = append(out, storedConflict{ref.Key, rec.Object})
		}
	}
	return out
}

// mayHaveConflicts reports whether it is worth reading the index of a tree, which has an entry for each key.
func (l *Laws) mayHaveConflicts(id store.TreeID) bool {
	if root, _ := l.settings.Disk.TreeRoot(id); root.IsZero() {
		return false
	}
	if l.settings.KeyCounts == nil {
		return true
	}
	counts, known := l.settings.KeyCounts(id)
	return !known || counts.Conflicts > 0
}
