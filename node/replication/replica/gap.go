package replica

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"dynamo/node/model/causal"
	"dynamo/node/storage/store"
)

// An object has only its latest versions. A replica that has missed many writes therefore learns of
// their dots without getting the versions, which leaves a gap in its version log. The first object of a
// key is no exception, so new disks and new owners get the history by the same path. Package repair
// fills the gaps from other nodes.
//
// Example: n3 has a:1, and is cut off while a:2 to a:100 are written. It then gets an object that has a:100
// and the latest of its past versions, say a:97 to a:99. The gap is a:2 to a:96. It is stored atomically
// with the object, so a crash cannot lose it.

// openGap sets after.Missed if an update of the object before has skipped versions.
func openGap(ref store.Ref, before causal.Object, after *store.Record) {
	o := after.Object
	if ref.HintFor != "" || !(after.Logged || o.HasHistory()) {
		return
	}
	// A past version that is still encoded was stored before, so it is not among these dots.
	missed := causal.Basis{Context: o.Context}.All().Unseen(before.Context)
	for _, received := range [][]causal.Version{o.Versions, o.Past, after.Evicted} {
		for i := 0; i < len(received) && !missed.Empty(); i++ {
			if len(before.Context) == 0 && received[i].MayHaveDocument() {
				continue // a new replica fetches the change document
			}
			// Unlike the result of causal.DotsOf, this set stays on the stack.
			d := received[i].Dot()
			missed = missed.Minus(causal.Dots{{Actor: d.Actor, From: d.Counter, To: d.Counter}})
		}
	}
	if !missed.Empty() {
		after.Missed = missed.Intersect(liveHistory(o, after.Logged))
	}
}

// liveHistory returns the dots that the unexpired siblings of o have seen. logsReplaced is true under
// lww with ancestors, where the context stands for the history.
func liveHistory(o causal.Object, logsReplaced bool) causal.Dots {
	if logsReplaced {
		o = o.Traced()
	}
	var dots causal.Dots
	for _, v := range o.WithoutMarkers().Versions {
		if v.History != nil {
			dots = dots.Union(v.History.Seen.All())
		}
	}
	return dots
}

func (r *Replica) logsReplaced(keyspace uint64) bool {
	ks, _ := r.opts.View().StoredByID(keyspace)
	return retentionOf(ks) == keepLastAndLog
}

// MissingVersions returns the dots of a gap that are still worth fetching: the key's history has them,
// and neither its object nor the version log does. It adds those of the object's change documents.
func (r *Replica) MissingVersions(gap store.Gap) (causal.Dots, error) {
	rec, err := r.opts.Store.Get(gap.Ref)
	if errors.Is(err, store.ErrCorrupt) {
		return nil, nil // the repair of the record opens a new gap
	}
	if err != nil {
		return nil, fmt.Errorf("read own copy: %w", err)
	}
	missing := gap.Dots.Intersect(liveHistory(rec.Object, r.logsReplaced(gap.Ref.Keyspace)))
	if missing.Empty() {
		return nil, nil
	}
	missing = missing.Union(causal.DocumentDots(rec.Object.All()))
	var held []causal.Dot
	for v := range rec.Object.All() {
		held = append(held, v.Dot())
	}
	err = r.opts.Store.History(gap.Ref.Keyspace, missing, func(d causal.Dot, _ []byte) bool {
		held = append(held, d)
		return true
	})
	if err != nil {
		return nil, fmt.Errorf("read version log: %w", err)
	}
	return missing.Minus(causal.DotsOf(held...)), nil
}

// ReopenGaps opens a gap for the whole history of each replica. It does not wait for a sync.
func (r *Replica) ReopenGaps(ctx context.Context, refs []store.Ref) error {
	mutations := make([]store.Mutation, len(refs))
	for i, ref := range refs {
		logsReplaced := r.logsReplaced(ref.Keyspace)
		mutations[i] = store.Mutation{Ref: ref, Update: func(rec store.Record) (store.Record, error) {
			rec.Missed = liveHistory(rec.Object, logsReplaced)
			return rec, nil
		}}
	}
	return r.updateIntact(ctx, mutations)
}

// Fill has versions of a replica from the log of another node.
type Fill struct {
	Ref      store.Ref
	Versions []causal.Version
	// Packed are stored as they are. Their sources are newer, so the replica has them or fetches them too.
	Packed []causal.PackedEntry
}

// Add decodes a log entry, which may be packed, and adds it to the fill.
func (f *Fill) Add(entry []byte) error {
	if causal.IsPackedEntry(entry) {
		packed, err := causal.DecodePackedEntry(entry)
		if err == nil {
			f.Packed = append(f.Packed, packed)
		}
		return err
	}
	v, err := causal.DecodeLogEntry(entry)
	if err == nil {
		f.Versions = append(f.Versions, v)
	}
	return err
}

// Without returns the fill without the versions that match.
func (f Fill) Without(matches func(causal.Version) bool) Fill {
	f.Versions = slices.DeleteFunc(slices.Clone(f.Versions), matches)
	f.Packed = slices.DeleteFunc(slices.Clone(f.Packed), func(e causal.PackedEntry) bool { return matches(e.Outline) })
	return f
}

// All iterates over the versions, and over the outlines of the packed ones.
func (f *Fill) All() iter.Seq[*causal.Version] {
	versions := slices.Clone(f.Versions)
	for i := range f.Packed {
		versions = append(versions, f.Packed[i].Outline)
	}
	return causal.Object{Versions: versions}.All()
}

// Len returns the number of versions.
func (f *Fill) Len() int { return len(f.Versions) + len(f.Packed) }

// Bytes returns about the size of the values and deltas.
func (f *Fill) Bytes() int {
	size := causal.Object{Versions: f.Versions}.ValueBytes()
	for i := range f.Packed {
		size += len(f.Packed[i].Encoded)
	}
	return size
}

// FillGaps appends versions to the version log. It skips those that have expired or been purged since
// they were fetched. It does not wait for a sync.
func (r *Replica) FillGaps(ctx context.Context, fills []Fill) error {
	mutations, size := make([]store.Mutation, len(fills)), 0
	for i, fill := range fills {
		size += fill.Bytes() + recordBytes
		logsReplaced := r.logsReplaced(fill.Ref.Keyspace)
		mutations[i] = store.Mutation{Ref: fill.Ref, Update: func(rec store.Record) (store.Record, error) {
			live := causal.WithDocuments(liveHistory(rec.Object, logsReplaced))
			kept := fill.Without(func(v causal.Version) bool { return !v.Label.SubsetOf(live) })
			rec.Evicted, rec.Packed = kept.Versions, kept.Packed
			return rec, nil
		}}
	}
	if err := r.checkRoom(size); err != nil {
		return err
	}
	return r.updateIntact(ctx, mutations)
}

// updateIntact is like applyBuffered, but ignores corrupt records, whose repair opens a gap.
func (r *Replica) updateIntact(ctx context.Context, mutations []store.Mutation) error {
	r.opts.Store.Apply(ctx, mutations, store.Buffered, nil)
	for i := range mutations {
		if err := mutations[i].Err; err != nil && !errors.Is(err, store.ErrCorrupt) {
			return err
		}
	}
	return nil
}
