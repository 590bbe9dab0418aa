package frozen

import (
	"errors"
	"slices"

	"dynamo/node/merging/replay/internal/fork"
	"dynamo/node/model/causal"
)

// Versions from before a keyspace had exact merges have neither an id nor a base. If their ancestor is
// gone, they are merged without one, and the result is marked InexactLegacy, unless the resolver
// requires a base. Later changes on top of such a version still take effect exactly:
//
//	old: 5                 Two old siblings, with the rule "sum".
//	old: 7 → new: +3       The result is the merge of 5 and 7 without an ancestor, plus 3.

// mergeLegacy merges sorted heads that have no exact merge, and of which some have no id. cause is the
// error of the exact merge.
func (r *rules) mergeLegacy(heads []version, cause error) (State, error) {
	var old, changed []version
	for _, v := range heads {
		if fork.HasNoID(v) {
			old = append(old, v)
		} else {
			changed = append(changed, v)
		}
	}
	s := old[0].State()
	for _, v := range old[1:] {
		value, err := r.add(s, v)
		if errors.Is(err, fork.ErrHistory) {
			value, err = r.mergeUntraced(s, v, err)
		}
		if err != nil {
			return State{}, err
		}
		s = s.With(v, value)
	}

	// A sibling without a history may have seen anything, so the state cannot become a checkpoint yet.
	defer r.WithoutPause()()
	untraced := slices.ContainsFunc(old, func(v version) bool { return v.History == nil })
	for _, v := range changed {
		value, err := r.addChanges(s, v, untraced, cause)
		if untraced && errors.Is(err, fork.ErrNoBase) && !r.Unreachable(err) {
			value, err = r.mergeUntraced(s, v, cause)
		}
		if err != nil {
			return State{}, err
		}
		s = s.With(v, value)
	}
	return s, nil
}

// hasUnrelatedOldValues reports whether two different values without an id have no history in common. Nothing tells whether
// their clients found no value, or sent no context to overwrite one, so they are no changes from nothing.
func hasUnrelatedOldValues(heads []version) bool {
	isOldValue := func(v version) bool { return fork.HasNoID(v) && !v.Deleted }
	return slices.ContainsFunc(heads, func(a version) bool {
		return isOldValue(a) && slices.ContainsFunc(heads, func(b version) bool {
			return isOldValue(b) && a.Seen.Intersect(b.Seen).Empty() && !a.SameContent(&b.Value)
		})
	})
}

// mergeUntraced merges two values whose ancestor is missing for the given reason, and marks the result.
func (r *rules) mergeUntraced(s State, v version, reason error) (causal.Value, error) {
	isSameWrite := s.Value.SameContent(&v.Value) && s.Value.TimeMs == v.TimeMs
	refuses := r.Resolver.RequiresBase || (r.Resolver.NeedsBase && v.IsInTimeOrder()) // no earlier release has shown v
	if refuses && !s.Value.Deleted && !v.Deleted && !isSameWrite {
		return causal.Value{}, reason
	}
	r.Inexact = fork.InexactLegacy
	r.MissingAncestor = r.MissingReason(reason)
	return r.MergeTwoWay(s, v)
}

// addChanges merges the old versions of v's side into s, and then replays that side's exact writes.
// untraced says that s includes a sibling without a history.
func (r *rules) addChanges(s State, v version, untraced bool, cause error) (causal.Value, error) {
	var withoutID, changes []causal.Dot
	err := r.ScanAvailable(v.Seen, func(w causal.Summary) {
		if w.Derived {
			withoutID = append(withoutID, w.Dot)
		} else if !s.Seen.Contains(w.Dot) {
			changes = append(changes, w.Dot)
		}
	})
	if err != nil {
		return causal.Value{}, err
	}
	if len(changes) == 0 {
		return causal.Value{}, cause
	}
	oldParts, err := r.oldParts(causal.DotsOf(withoutID...).Minus(s.Seen), causal.DotsOf(changes...))
	if err != nil {
		return causal.Value{}, err
	}
	for _, part := range oldParts {
		if part.Seen.SubsetOf(s.Seen) {
			continue
		}
		if !untraced && len(withoutID) == 0 {
			// The part may stand for exact writes that are lost. A merge without an ancestor could drop them.
			return causal.Value{}, cause
		}
		value, err := r.mergeUntraced(s, part, cause)
		if err != nil {
			return causal.Value{}, err
		}
		s = s.With(part, value)
	}
	return r.replay(s, v.Seen)
}

// oldParts returns the values on which the exact writes of a side build: the base of the first of these
// changes, which stands for old versions that may be gone, and each actor's latest version without an id.
func (r *rules) oldParts(withoutID, changes causal.Dots) ([]version, error) {
	candidates, err := r.Versions(fork.Earliest(changes, 1))
	if err != nil {
		return nil, err
	}
	parts, err := r.Versions(fork.Latest(withoutID, 1))
	if err != nil {
		return nil, err
	}
	first := slices.MinFunc(candidates, fork.CausalOrder)
	before := first.Seen.Minus(first.Label)
	if before.Empty() {
		return parts, nil
	}
	base, err := r.Base(first)
	if err != nil {
		return nil, err
	}
	return append(parts, version{Version: &causal.Version{Value: base, Label: first.Label}, Seen: before}), nil
}
