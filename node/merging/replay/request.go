package replay

import (
	"cmp"

	"dynamo/node/merging/replay/internal/fork"
	"dynamo/node/model/causal"
)

// A key is a value with its deadline and its metadata. machine.apply applies a request to all three, in the key's queue and
// in the replay of a fork:
//
//   - A deadline that has passed, and a delete without a context, clear the key: they remove all writes before them.
//   - Any other reset removes the writes that its client has seen; see resets.go.
//   - An operation runs on the value so far.
//   - A put and a change document are the change from what their client had.
//   - A request that sets the deadline or the metadata overwrites it, and any other keeps it; see attributes.go.
//
// Where one machine would have refused a request, its client already has a success. It then counts as what it has changed, and
// the value is marked.

// stateOf returns the state that the key has with the history of v.
func stateOf(v version) State {
	s := v.State()
	if v.HasChange() && fork.DeletesAll(v.Summary()) {
		s.ClearedMs = v.TimeMs // a version of storage format 8 does not say so
	}
	return s
}

// stateAt returns s as a request with the time ms finds it.
func stateAt(s State, ms uint64) State {
	if s.Value.HasExpiredAt(ms) {
		// A write can have a later time than the deadline that it sets.
		s.ClearedMs, s.Value = max(s.Value.ExpiresMs, s.Value.TimeMs+1), s.Value.Tombstone()
	}
	// After the clocks have jumped ahead and returned, the earlier time would remove all later writes.
	s.ClearedMs = min(s.ClearedMs, ms)
	return s
}

// apply returns the value and ClearedMs that s has after the write w, which is no retry.
func (m *machine) apply(s State, w version) (_ State, err error) {
	if !m.continuesRun(s, w) {
		if m.run.rejection != nil {
			return s, m.run.rejection
		}
		m.run = run{}
	}
	if w.Expired { // on a replica that had missed its successor
		value, err := m.Merger.RecoverValue(w.Seen)
		if err != nil {
			return s, err
		}
		value.ExpiresMs, value.OwnTTL = w.ExpiresMs, w.OwnTTL
		w.Version = new(*w.Version)
		w.Value = value
	}
	deletesOnlySeen := w.Deleted && w.IsReset() && !w.Clears()
	if deletesOnlySeen && s.Value.HasExpiredAt(w.TimeMs) && !s.Seen.SubsetOf(w.Seen) {
		// The value stays expired, and does not become a tombstone. Another side may have renewed it, which saves the writes that
		// w has not seen, and the tombstones of deletes are never merged.
		s.Value.TimeMs = fork.ResultTimeMs(w.TimeMs, s.Value.TimeMs)
		return s, nil
	}
	s = stateAt(s, w.TimeMs)
	if w.Clears() {
		s.ClearedMs = w.TimeMs
	}
	s.Value, err = fork.AsNewer(s, w, m.valueAfter)
	return s, err
}

// valueAfter returns the value of s after w, with its attributes.
func (m *machine) valueAfter(s State, w version) (value causal.Value, err error) {
	switch {
	case w.Clears():
		return w.Value, nil
	case w.Kind() == causal.KindNoContext && s.Value.Deleted:
		value = w.Value
	case w.Summary().Creates():
		value, err = m.ApplyCreation(s, w, s.ClearedMs)
	case w.Kind() == causal.KindNoContext:
		value, err = m.Merger.ApplyBlind(s, w)
	case w.IsReset():
		return m.reset(s, w)
	default:
		value, err = m.change(s, w)
	}
	return attributesAfter(m.Merger, value, s.Value, w), err
}

// change returns the content of s after a put, an operation or a change document.
func (m *machine) change(s State, w version) (causal.Value, error) {
	r := m.Merger
	base, err := m.Base(w)
	if err != nil {
		return causal.Value{}, err
	}
	isGone := !base.Deleted && base.TimeMs < s.ClearedMs
	if request, found := w.Request(); found {
		if request.NeedsValue && (isGone || s.Value.Deleted) {
			r.AddMark(InexactDelete)
		}
		return m.runOperation(base, s, w, request)
	}
	if isGone {
		r.AddMark(InexactDelete)
	}
	followsLostDelete := r.MayFollowLostDelete(w.Change().Flags)
	if followsLostDelete { // w may make up for a lost delete that s has applied
		r.Inexact = cmp.Or(r.MarkSeenBy(w), r.Inexact)
	}

	if m.run.length == 0 {
		m.run.base, m.run.before = base, s.Value
	}
	m.run.last, m.run.length, m.run.rejection = w.Seen, m.run.length+1, nil
	base, s.Value = m.run.base, m.run.before
	// Sides that differ only by retries have no conflict, and must not depend on the resolver.
	if m.Retries > 0 && !followsLostDelete && base.SameContent(&s.Value) && !w.MayHaveDocument() {
		return w.Value, nil
	}
	value, err := r.MergeChange(base, s, w)
	if fork.IsRejection(err) && m.Sides != nil {
		m.run.rejection = err
		return s.Value, nil
	}
	return value, err
}

// runOperation returns the content of s after the operation of w, which has first run on base.
func (m *machine) runOperation(base causal.Value, s State, w version, request causal.Request) (causal.Value, error) {
	r := m.Merger
	if base.SameContent(&s.Value) {
		return w.Value, nil
	}
	if r.Resolver.Update != nil {
		if isMergePatch(request.ContentType) && !base.Deleted && !s.Value.Deleted && overwritesEditedText(request.Bytes, base.Bytes, s.Value.Bytes) {
			merged, err := r.MergeThreeWay(base, s, w)
			if err != nil {
				return causal.Value{}, err
			}
			request.Bytes = withMergedTexts(request.Bytes, s.Value.Bytes, merged.Bytes)
		}
		if r.Resolver.Unverified {
			r.AddMark(InexactUnverified)
		}
		if value, err := r.Resolver.Update(s.Value, request); !fork.IsRejection(err) {
			return value, err
		}
	}
	r.AddMark(InexactRefused)
	return r.MergeThreeWay(base, s, w)
}

// A form saves each keystroke with the context of its last response. Its user has not seen what other clients have stored
// meanwhile, so a value that the form passes through must not take that away:
//
//	a:1 = 12 ─┬─ a:2 = 7
//	          └─ a:3 = 1 ── a:4 = 13     One by one, a rule that stops at zero gives 0, and then 12. As one change, 8.
//
// So such puts are one change of the value, as long as no other write lies between them.
type run struct {
	// base is the base of the first put, and before the value to which it was applied.
	base, before causal.Value
	// last is the history of the last put.
	last   causal.Dots
	length int
	// rejection, if not nil, is the resolver's error for the change so far, which the next put may correct.
	rejection error
}

// continuesRun reports whether w is the next put of the current run. s is the state before it.
func (m *machine) continuesRun(s State, w version) bool {
	isNext := m.run.length > 0 && w.Change().Flags.Has(causal.ContinuesRun) && w.Seen.Minus(w.Label).Equal(m.run.last)
	return isNext && !w.IsReset() && !s.Value.HasExpiredAt(w.TimeMs)
}

// mayStopBefore reports whether the state before w may be stored. A later merge that started there would split a run, which
// is worth it only for a long one.
func (m *machine) mayStopBefore(w version) bool {
	return m.run.rejection == nil && (m.run.length > fork.LongDots || !m.continuesRun(m.State, w))
}
