package replay

import (
	"errors"
	"slices"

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
func (r *Replayer) mergeLegacy(heads []version, cause error) (State, error) {
	var old, changed []version
	for _, v := range heads {
		if hasNoID(v) {
			old = append(old, v)
		} else {
			changed = append(changed, v)
		}
	}
	s := old[0].state()
	for _, v := range old[1:] {
		value, err := r.add(s, v)
		if errors.Is(err, ErrHistory) {
			value, err = r.mergeUntraced(s, v, err)
		}
		if err != nil {
			return State{}, err
		}
		s = s.with(v, value)
	}

	// A sibling without a history may have seen anything, so the state cannot become a checkpoint yet.
	defer r.withoutPause()()
	untraced := slices.ContainsFunc(old, func(v version) bool { return v.History == nil })
	for _, v := range changed {
		value, err := r.addChanges(s, v, untraced, cause)
		if untraced && errors.Is(err, errNoBase) && !r.Unreachable(err) {
			value, err = r.mergeUntraced(s, v, cause)
		}
		if err != nil {
			return State{}, err
		}
		s = s.with(v, value)
	}
	return s, nil
}

// hasUnrelatedOldValues reports whether two different values without an id have no history in common. Nothing tells whether
// their clients found no value, or sent no context to overwrite one, so they are no changes from nothing.
func hasUnrelatedOldValues(heads []version) bool {
	isOldValue := func(v version) bool { return hasNoID(v) && !v.Deleted }
	return slices.ContainsFunc(heads, func(a version) bool {
		return isOldValue(a) && slices.ContainsFunc(heads, func(b version) bool {
			return isOldValue(b) && a.seen.Intersect(b.seen).Empty() && !a.SameContent(&b.Value)
		})
	})
}

// mergeUntraced merges two values whose ancestor is missing for the given reason, and marks the result.
func (r *Replayer) mergeUntraced(s State, v version, reason error) (causal.Value, error) {
	isSameWrite := s.Value.SameContent(&v.Value) && s.Value.TimeMs == v.TimeMs
	refuses := r.resolver.RequiresBase || (r.resolver.NeedsBase && v.isInTimeOrder()) // no earlier release has shown v
	if refuses && !s.Value.Deleted && !v.Deleted && !isSameWrite {
		return causal.Value{}, reason
	}
	r.Inexact = InexactLegacy
	r.MissingAncestor = r.missingReason(reason)
	return r.mergeTwoWay(s, v)
}

// addChanges merges the old versions of v's side into s, and then replays that side's exact writes.
// untraced says that s includes a sibling without a history.
func (r *Replayer) addChanges(s State, v version, untraced bool, cause error) (causal.Value, error) {
	var withoutID, changes []causal.Dot
	err := r.scanAvailable(v.seen, func(w causal.Summary) {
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
		if part.seen.SubsetOf(s.Seen) {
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
		s = s.with(part, value)
	}
	return r.replay(s, v.seen)
}

// oldParts returns the values on which the exact writes of a side build: the base of the first of these
// changes, which stands for old versions that may be gone, and each actor's latest version without an id.
func (r *Replayer) oldParts(withoutID, changes causal.Dots) ([]version, error) {
	candidates, err := r.versions(earliest(changes, 1))
	if err != nil {
		return nil, err
	}
	parts, err := r.versions(latest(withoutID, 1))
	if err != nil {
		return nil, err
	}
	first := slices.MinFunc(candidates, causalOrder)
	before := first.seen.Minus(first.Label)
	if before.Empty() {
		return parts, nil
	}
	base, err := r.base(first)
	if err != nil {
		return nil, err
	}
	return append(parts, version{&causal.Version{Value: base, Label: first.Label}, before}), nil
}
