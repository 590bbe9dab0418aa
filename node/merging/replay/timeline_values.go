package replay

import (
	"slices"

	"dynamo/internal/delta"
	"dynamo/node/base/recent"
	"dynamo/node/merging/replay/internal/fork"
	"dynamo/node/model/causal"
)

// The version log has a large value as a delta, so it can hold far more versions than fit into memory. A
// Timeline therefore keeps only their outlines, which suffice to find the cut and the causal order, and
// reads a value when a merge or a listing needs it.
//
// Invariants:
//   - A version leaves the Timeline only through withValues, so no caller takes an outline for an empty
//     value.
//   - A value that cannot be read counts as a missing version.
//
// For example, a key of 300 KB has had 100,000 edits since noon. Its value at noon takes 100,000 outlines
// and one value. A redo since noon reads all values, but holds only the latest of them.

// maxCachedValueBytes bounds each of the two generations of a valueCache. Only a redo may have less. Other
// requests are charged for each read of the log, so a smaller cache could make them fail.
const maxCachedValueBytes = 32 << 20

// OutlineLog is a Log that can find versions without building their values.
type OutlineLog interface {
	// Outlines is like Log.Versions, but may return a version as the result of causal.Version.Outline.
	Outlines(dots causal.Dots) (whole, outlines []causal.Version)
}

// readOutlines reads from the log the versions with these dots, and adds them to the Timeline.
func (t *Timeline) readOutlines(dots causal.Dots) (out []version) {
	var whole, outlines []causal.Version
	if log, ok := t.r.Log.(OutlineLog); ok {
		whole, outlines = log.Outlines(dots)
	} else {
		whole = t.r.Log.Versions(dots)
	}
	add := func(logged causal.Version) {
		v := fork.NewVersion(&logged)
		v.Seen = t.r.WithoutPruned(v.Seen, v.Label)
		t.add(v)
		out = append(out, v)
	}
	for _, v := range whole {
		if len(v.Bytes) < delta.MinBytes || v.Label.Exceeds(1) {
			add(v)
			continue
		}
		t.values.add(v)
		outlines = append(outlines, v.Outline())
	}
	for _, v := range outlines {
		t.outlined[v.Dot()] = true
		add(v)
	}
	return out
}

func (t *Timeline) isOutline(v version) bool { return !v.Collapsed() && t.outlined[v.Dot()] }

// withValues returns the versions with their values. It leaves out those whose value no log has.
func (t *Timeline) withValues(versions []version) (out []version) {
	read := t.readValues(versions)
	for _, v := range versions {
		if t.isOutline(v) {
			whole, ok := read[v.Dot()]
			if !ok {
				t.unreadable = t.unreadable.Union(v.Label)
				continue
			}
			v.Version = whole
		}
		out = append(out, v)
	}
	return out
}

// withValue is withValues for one version.
func (t *Timeline) withValue(v version) (version, bool) {
	whole := t.withValues([]version{v})
	if len(whole) == 0 {
		return version{}, false
	}
	return whole[0], true
}

// readValues returns the whole versions for the outlines among versions, as far as they are found.
func (t *Timeline) readValues(versions []version) map[causal.Dot]*causal.Version {
	found := make(map[causal.Dot]*causal.Version)
	var wanted []causal.Dot
	for _, v := range versions {
		if !t.isOutline(v) {
			continue
		}
		if whole, _ := t.values.versions.Get(v.Dot()); whole != nil {
			found[v.Dot()] = whole
		} else {
			wanted = append(wanted, v.Dot())
		}
	}
	if len(wanted) == 0 {
		return found
	}
	for _, whole := range t.r.Log.Versions(causal.DotsOf(wanted...)) {
		// Another node may have a collapsed version under the same dot.
		if !whole.Label.Exceeds(1) {
			found[whole.Dot()] = t.values.add(whole)
		}
	}
	return found
}

// readAhead caches the values of the first versions, and returns their number, which is at least 1. To
// read neighbors together is much cheaper, because they share most of their chain of deltas.
func (t *Timeline) readAhead(versions []version) int {
	generationBytes := int(t.values.versions.MaxBytes / 2)
	fitting := generationBytes / max(t.values.largest, t.r.Source.ValueBytes(), 1)
	n := min(max(fitting, 1), causal.MaxChainLength, len(versions))
	t.readValues(versions[:n])
	return n
}

// valueCache has the whole versions that were added most recently.
type valueCache struct {
	versions recent.Cache[causal.Dot, *causal.Version]
	// largest is the size of the largest version so far.
	largest int
}

func (c *valueCache) add(v causal.Version) *causal.Version {
	size := len(v.Bytes) + v.Change().BaseBytes()
	c.versions.Put(v.Dot(), &v, size)
	c.largest = max(c.largest, size)
	return &v
}

// replacements has the versions that a redo uses in place of stored ones. A nil map has none.
type replacements map[causal.Dot]replacement

// replacement keeps a large value as a delta from the stored one, from which it usually differs little.
type replacement struct {
	// version has no value if delta is set.
	version causal.Version
	delta   []byte
}

// set replaces the version stored by v, and returns about the memory that this takes.
func (r replacements) set(stored version, v causal.Version) int {
	if packed, ok := v.History.Packed(&v.Value); ok {
		v.History = new(*v.History)
		v.History.Change = packed
	}
	difference, ok := delta.Append(nil, stored.Bytes, v.Bytes)
	if ok {
		v.Bytes = nil
	}
	r[stored.Dot()] = replacement{v, slices.Clip(difference)}
	return len(v.Bytes) + len(difference) + v.History.BaseBytes() + versionOverhead
}

// apply returns the replacement of a version that has its value, or else that version.
func (r replacements) apply(stored version) (causal.Version, error) {
	other, ok := r[stored.Dot()]
	if !ok {
		return *stored.Version, nil
	}
	if other.delta == nil {
		return other.version, nil
	}
	var err error
	other.version.Bytes, err = delta.Apply(stored.Bytes, other.delta)
	return other.version, err
}
