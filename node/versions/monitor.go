package versions

import (
	"context"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/conflict"
	"dynamo/node/jobs"
	"dynamo/node/merkle"
	"dynamo/node/replica"
	"dynamo/node/ring"
	"dynamo/node/store"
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
)

// Watch periodically checks the active resolvers on real conflicts, because samples cover only the
// cases that the author thought of. It returns when ctx is done.
func (r *Resolvers) Watch(ctx context.Context, l *Laws, j *jobs.Job) {
	t, again := time.NewTicker(monitorInterval), time.NewTicker(RetestEvery)
	defer t.Stop()
	defer again.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-again.C:
			j.Work(func() {
				for _, ks := range l.settings.View().Keyspaces() {
					r.Retest(ctx, ks.Name)
					r.publishViolation(ctx, ks.Name)
				}
			})
			continue
		case <-l.quarantined:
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
		if p := replica.PolicyOf(v, ks); p.Lawful && l.settings.Merger.Quarantined(p) == nil {
			l.monitorKeyspace(ctx, v, ks)
		}
	}
}

// monitorKeyspace checks the active version on local conflicts and quarantines it if it breaks a
// law.
func (l *Laws) monitorKeyspace(ctx context.Context, v *cluster.View, ks cluster.Keyspace) {
	p := replica.PolicyOf(v, ks)
	conflicts := l.liveConflicts(v, ks)
	if len(conflicts) == 0 || !l.settings.Merger.Loaded(p.Module) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 2*monitorBudget)
	defer cancel()
	m, err := l.settings.Merger.Load(ctx, p.Module)
	if err != nil {
		return // merges report this error
	}
	if r := l.checkConflicts(ctx, ks, m, conflicts); r.Outcome == laws.Unlawful {
		l.quarantine(p, m, r)
	}
}

// checkConflicts tests a module on each key's unmodified siblings and stops at the first violation.
func (l *Laws) checkConflicts(ctx context.Context, ks cluster.Keyspace, m *resolver.Module, conflicts []conflicted) laws.Report {
	out := laws.Report{Outcome: laws.Untested}
	for _, c := range conflicts {
		o := laws.Options{Budget: monitorBudget / monitorKeys, Rounds: monitorRounds, Seed: l.settings.Draw(1 << 63), Verbatim: true, Quick: true, ContentTypes: c.types}
		if l.settings.Rounds > 0 {
			o.Rounds = l.settings.Rounds
		}
		out = out.And(laws.CheckModule(ctx, m, ks.Name, c.key, ks.MaxValueBytes, c.values, o))
		if out.Outcome == laws.Unlawful {
			break
		}
	}
	return out
}

// conflicted is a key, and the values of its siblings with their content types.
type conflicted struct {
	key    []byte
	values [][]byte
	types  []string
}

// liveConflicts returns the values of a few keys with siblings that this node holds.
func (l *Laws) liveConflicts(v *cluster.View, ks cluster.Keyspace) (out []conflicted) {
	for _, held := range l.Conflicts(v, ks) {
		c := conflicted{key: held.Key}
		for _, version := range held.Versions {
			if !version.Deleted {
				c.values, c.types = append(c.values, version.Bytes), append(c.types, version.ContentType)
			}
		}
		if len(c.values) > 1 {
			out = append(out, c)
		}
	}
	return out
}

// Conflicts returns a few local keys that have siblings, starting at a random partition.
func (l *Laws) Conflicts(v *cluster.View, ks cluster.Keyspace) []conflict.Conflicted {
	var keys []store.Ref
	q := v.Ring.Q()
	from := int(l.settings.Draw(uint64(q)))
	for i := 0; i < q && len(keys) < monitorKeys; i++ {
		id := store.TreeID{Partition: ring.Partition((from + i) % q), Keyspace: ks.ID()}
		if root, _ := l.settings.Disk.TreeRoot(id); root.IsZero() {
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
	var out []conflict.Conflicted
	for _, ref := range keys {
		if rec, err := l.settings.Disk.Get(ref); err == nil { // errors are ignored, as above
			out = append(out, conflict.Conflicted{Key: ref.Key, Versions: rec.Object.WithoutMarkers().Versions})
		}
	}
	return out
}
