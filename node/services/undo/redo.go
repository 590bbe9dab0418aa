package undo

import (
	"context"
	"fmt"
	"strings"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/merging/conflict"
	"dynamo/node/merging/replay"
	"dynamo/node/model/causal"
	"dynamo/node/model/valuediff"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
)

// Redo repeats the merges of a key since a resolver version was activated, with the active version.
// If ctx ends first, the redo continues, and a repeated request waits for it.
func (s *Service) Redo(ctx context.Context, req coordinator.ReadRequest, version int, dryRun bool) (schema.Correction, error) {
	return s.RedoSince(ctx, req, version, time.Time{}, dryRun)
}

// RedoSince is like Redo, but leaves the merges before a time as they are. So it also works for a version that is
// older than the history. The zero time stands for all merges.
func (s *Service) RedoSince(ctx context.Context, req coordinator.ReadRequest, version int, since time.Time, dryRun bool) (schema.Correction, error) {
	view, ks, err := s.opts.Coordinator.HistoryKeyspace(req.Keyspace)
	if err != nil {
		return schema.Correction{}, err
	}
	active, _ := view.Active(ks.Name)
	id := jobID{keyspace: ks.ID(), key: string(req.Key), options: req.Options, epoch: active.Epoch, version: version, sinceMs: unixMs(since), dryRun: dryRun}
	id.options.RequestID = ""
	req.Keyspace, req.Key, req.RequestID = ks.Name, []byte(id.key), strings.Clone(req.RequestID) // the request's buffer is reused
	return s.redos.run(ctx, id, func(ctx context.Context) (schema.Correction, error) {
		return repeatIfOutdated(func() (schema.Correction, error) { return s.redo(ctx, req, version, since, dryRun) })
	})
}

func (s *Service) redo(ctx context.Context, req coordinator.ReadRequest, version int, since time.Time, dryRun bool) (out schema.Correction, err error) {
	k, err := s.opts.Coordinator.ReadForCorrection(ctx, req)
	if err != nil {
		return out, err
	}
	bindings := k.Bindings()
	switch {
	case version < 1 || version > len(bindings):
		return out, fail(problem.NotFound, "keyspace %s has no resolver version %d", req.Keyspace, version)
	case !s.opts.Merger.Exact(k.Policy) || !k.Policy.Lawful:
		return out, fail(problem.Conflict, "a redo needs an active resolver that merges with ancestors and has passed the law check")
	}
	current, err := k.Current(ctx)
	if err != nil {
		return out, err
	}
	// An earlier redo may cover merges from before the version. This one replaces it, so it must
	// repeat them too.
	earlier := newEarlierRedos(bindings, version)
	var r replay.Redone
	for version = 0; version != earlier.version; {
		version = earlier.version
		if r, err = s.recompute(ctx, k, req.Key, version, since, earlier.note); err != nil {
			return out, err
		}
	}
	out = schema.Correction{Outcome: schema.CorrectionUnchanged, Versions: r.Versions, Merges: r.Merges, UnknownBases: r.UnknownBases, Inexact: k.Inexact()}
	if out.Diff, out.DiffOmitted = valuediff.Diff(shownValue(current), r.Value); len(out.Diff) == 0 && len(current.Siblings) == 0 {
		return out, nil
	}
	// An earlier redo may have corrected merges from before that time, which this one would take back.
	if !since.IsZero() && earlier.generation > 0 {
		return out, fail(problem.Conflict, "the key has been redone since that time; pass a time after that redo, or none")
	}
	// The history lacks the redos from before an expiry or a purge, but their receipts may remain.
	for generation := earlier.generation + 1; generation <= coordinator.MaxRedos; generation++ {
		name := coordinator.Redo(bindings[version-1], generation)
		switch used, err := k.Includes(ctx, name); {
		case err != nil:
			return out, err
		case !used:
			return correct(ctx, k, current, r.Value, name, dryRun, out)
		}
	}
	return out, fail(problem.Conflict, "the key has been redone %d times, which is the limit", coordinator.MaxRedos)
}

// recompute returns the value that the key would have if the active resolver had replaced a version and
// all later ones, or had done so at the time since, if that is later.
func (s *Service) recompute(ctx context.Context, k *coordinator.Snapshot, key []byte, version int, since time.Time, isRedo func(causal.WriteID) bool) (replay.Redone, error) {
	select {
	case s.replays <- struct{}{}:
		defer func() { <-s.replays }()
	case <-ctx.Done():
		return replay.Redone{}, clientError(ctx, k, ctx.Err())
	}
	bindings := k.Bindings()
	first := bindings[version-1]
	start, what := time.UnixMilli(int64(first.Time)), fmt.Sprintf("version %d was activated", version)
	if since.After(start) {
		start, what = since, "the time is"
	}
	if err := s.checkRetention(start, what); err != nil {
		return replay.Redone{}, err
	}
	o := replay.RedoOptions{
		SinceMs: unixMs(start.Add(-schema.RedoMargin)), IsCorrection: isRedo, IsTransient: conflict.IsTransient,
		Active:    causal.ResolverTag(k.Policy.Module[:]),
		IsSuspect: func(p causal.Provenance) bool { return p.Epoch >= first.Epoch && p.SHA256 != k.Policy.Module },
	}
	// The earlier versions must repeat their mistakes, but the active one must not make new ones.
	active, err := s.opts.Merger.CheckedResolver(ctx, k.Policy, key)
	if err != nil {
		return replay.Redone{}, clientError(ctx, k, err)
	}
	from := version - 1
	for from > 0 && bindings[from].Time > o.SinceMs {
		from--
	}
	resolvers := map[[32]byte]*replay.Resolver{k.Policy.Module: nil}
	for _, b := range bindings[from:] {
		if _, known := resolvers[b.SHA256]; !known {
			policy := k.Policy
			policy.Module, policy.Builtin = b.SHA256, b.Builtin
			r, err := s.opts.Merger.OfflineResolver(ctx, policy, key)
			if conflict.IsTransient(err) {
				return replay.Redone{}, clientError(ctx, k, fmt.Errorf("version %d: %w", b.Version, err))
			} else if err != nil {
				continue // a module that cannot be loaded has merged nothing
			}
			resolvers[b.SHA256] = &r
		}
		o.Activations = append(o.Activations, replay.Activation{TimeMs: b.Time, Resolver: resolvers[b.SHA256]})
	}
	o.CacheBytes = s.opts.RedoCacheBytes
	r, err := replay.New(k.Object, k.Log, active).Redo(o)
	if err == nil {
		err = ctx.Err() // failed lookups may have been taken for merges in another order
	}
	return r, clientError(ctx, k, err)
}

// redoID identifies a redo of one key.
type redoID struct{ version, generation int }

// earlierRedos recognizes the redos in a key's history by their write ids. The embedded redoID has the
// lowest resolver version from which the new redo or a noted one starts, and the highest generation among
// the noted ones. A generation is the number of a redo among those of its key, from 1 to MaxRedos.
type earlierRedos struct {
	redoID
	ids map[causal.WriteID]redoID
}

func newEarlierRedos(bindings []cluster.Binding, version int) *earlierRedos {
	e := &earlierRedos{redoID{version: version}, make(map[causal.WriteID]redoID)}
	for _, b := range bindings {
		for generation := 1; generation <= coordinator.MaxRedos; generation++ {
			for _, id := range coordinator.Redo(b, generation).IDs() {
				e.ids[id] = redoID{b.Version, generation}
			}
		}
	}
	return e
}

// note reports whether a write is a redo.
func (e *earlierRedos) note(id causal.WriteID) bool {
	found, ok := e.ids[id]
	if ok {
		e.version, e.generation = min(e.version, found.version), max(e.generation, found.generation)
	}
	return ok
}
