package fork

import (
	"errors"

	"dynamo/node/model/causal"
)

// Resolver is the keyspace's merge function and its abilities.
type Resolver struct {
	Merge causal.MergeFunc
	// Update, if not nil, runs an operation on a value, which is a tombstone if the key has none. Its refusal is a Rejection.
	Update func(causal.Value, causal.Request) (causal.Value, error)
	// TracedMerge, if not nil, returns a Merge that can ask where its arguments come from; see origin.go.
	TracedMerge func(Tracer) causal.MergeFunc
	// WantsDeleted means that the resolver receives tombstones in all merges. MergesDeletes means
	// that it receives them in merges that have an ancestor.
	WantsDeleted, MergesDeletes bool
	// IgnoresAncestor means that the resolver only does two-way merges, which need no history.
	IgnoresAncestor bool
	// Merge3 means that a merge without an ancestor keeps only the newest value.
	Merge3 bool
	// RequiresBase means that values from before exact merges stay unmerged; see frozen/legacy.go. NeedsBase means that a merge
	// without an ancestor can lose changes. It is also set where an earlier release has shown such merges.
	RequiresBase, NeedsBase bool
	// AddsSinceMs, if not 0, is the time since which writes with the flag [causal.Adds] have been made for this resolver.
	AddsSinceMs uint64
	// Unverified means that the resolver is not known to be lawful.
	Unverified bool
	// Refuses, if not nil, reports whether a client could not write a value. An error fails the merge.
	Refuses func(causal.Value) (bool, error)
	// Validates means that the resolver has a validate function, which the result of its own operation can fail.
	Validates bool
	// Replaced, if not nil, returns the resolvers that were active before this one, latest first. They
	// only recompute values that clients read at that time.
	Replaced func() []Resolver
}

// State is a value and the dots of the versions that it covers.
type State struct {
	Value causal.Value
	Seen  causal.Dots
	// ClearedMs is causal.Change.ClearedMs.
	ClearedMs uint64
	// Label names the merged versions, for explain.
	Label causal.Dots
}

// State returns the state that v has stored.
func (v Version) State() State { return State{v.Value, v.Seen, v.Change().ClearedMs, v.Label} }

// With returns the state after v has been merged into s, giving value.
func (s State) With(v Version, value causal.Value) State {
	return State{value, s.Seen.Union(v.Seen), s.ClearedMs, s.Label.Union(v.Label)}
}

// Merger has what all merges of one object share: its versions, the resolver, and what they have found out. It is not safe for
// concurrent use.
type Merger struct {
	History
	// Whole is the object with all its siblings.
	Whole    causal.Object
	Resolver Resolver
	// MergeHeads returns the value of some siblings, by the rules of their storage format. Bases need it.
	MergeHeads func([]Version) (State, error)
	// Rebuilt caches the bases that had to be merged.
	Rebuilt map[causal.Dot]rebuiltBase
	// Sent are the values of a client that are being merged, although no version has them.
	Sent []causal.Value
	// KeepsPrefix makes a merge in time order leave an intermediate value in prefix, if that is worth storing.
	KeepsPrefix bool
	Prefix      *State
	// Pause, if not nil, tells a long replay when to stop; see unfinished.
	Pause func() bool
	// Inexact is the reason why a merge was not exact, or empty.
	Inexact string
	// MissingAncestor is the reason why siblings were merged without their ancestor, or not at all.
	MissingAncestor causal.MissingAncestor
}

// Unfinished is the error of a replay that was paused. Its state has whole writes and all that they
// had seen, so it can be stored as a checkpoint from which the next merge continues.
type Unfinished struct {
	State
	// IsPrefix means that the state is a prefix of the time order, and may lack writes of every sibling.
	IsPrefix bool
}

// Error returns the message of ErrLong.
func (*Unfinished) Error() string { return ErrLong.Error() }

// ReleaseIfMany bounds the memory for the versions that have been added since len(r.added) was n.
func (r *Merger) ReleaseIfMany(n, limit int) {
	if held := r.Added[n:]; len(held) > limit || ValueBytes(held) > 4*SmallPageBytes {
		r.Release(n)
		clear(r.Rebuilt)
	}
}

// ValueBytes returns the total size of the values.
func ValueBytes(versions []Version) (n int) {
	for _, v := range versions {
		n += len(v.Bytes)
	}
	return n
}

// WithoutPause keeps replays from pausing until the returned function is called.
func (r *Merger) WithoutPause() (restore func()) {
	pause, keepsPrefix := r.Pause, r.KeepsPrefix
	r.Pause, r.KeepsPrefix = nil, false
	return func() { r.Pause, r.KeepsPrefix = pause, keepsPrefix }
}

// DiscardSince undoes what a failed merge has left in r. inexact is the mark from before it.
func (r *Merger) DiscardSince(inexact string) {
	r.Inexact, r.Prefix = inexact, nil
	clear(r.Rebuilt) // rebuilding a base sets its mark again
}

// Unreachable reports whether err is due to versions that may be on a node that did not answer.
func (r *Merger) Unreachable(err error) bool {
	return errors.Is(err, ErrNoRoom) || (errors.Is(err, ErrMissing) && r.Log.Incomplete())
}

// MissingReason returns the reason to report for an error that wraps ErrHistory.
func (r *Merger) MissingReason(err error) causal.MissingAncestor {
	switch {
	case errors.Is(err, ErrUntraced):
		return causal.MissingUntraced
	case r.Unreachable(err):
		return causal.MissingUnreachable
	case errors.Is(err, ErrTooCostly):
		return causal.MissingTooCostly
	}
	return causal.MissingEvicted
}

// Rejection is implemented by the errors of a resolver.
type Rejection interface {
	error
	// RejectsInput reports whether the resolver has chosen not to merge its arguments, as it would on any node.
	RejectsInput() bool
}

// IsRejection reports whether err is a [Rejection] of the input.
func IsRejection(err error) bool {
	rejection, ok := errors.AsType[Rejection](err)
	return ok && rejection.RejectsInput()
}

// MergeThreeWay merges two values that both descend from base, which is deleted if there was none.
func (r *Merger) MergeThreeWay(base causal.Value, a State, b Version) (causal.Value, error) {
	value, tombstone := a.Value, b.Value
	if value.Deleted {
		value, tombstone = tombstone, value
	}
	switch {
	case value.Deleted, tombstone.Deleted && base.Deleted:
		return value, nil
	case tombstone.Deleted && !r.Resolver.MergesDeletes:
		if value.SameContent(&base) {
			return tombstone, nil
		}
		r.Inexact = InexactDelete
		return value, nil
	case base.Deleted:
		return r.call(causal.Ancestor{Known: true}, a, b)
	}
	return r.call(causal.Ancestor{Known: true, Value: &base}, a, b)
}

// MergeTwoWay merges as a keyspace without ancestors does.
func (r *Merger) MergeTwoWay(a State, b Version) (causal.Value, error) {
	switch {
	case a.Value.SameContent(&b.Value):
		a.Value.TimeMs = max(a.Value.TimeMs, b.TimeMs)
		return a.Value, nil
	case a.Value.Deleted && !r.Resolver.WantsDeleted:
		return b.Value, nil
	case b.Deleted && !r.Resolver.WantsDeleted:
		return a.Value, nil
	}
	return r.call(causal.Ancestor{}, a, b)
}

func (r *Merger) call(base causal.Ancestor, a State, b Version) (causal.Value, error) {
	if r.Resolver.Unverified {
		r.AddMark(InexactUnverified)
	}
	merge := r.Resolver.Merge
	if r.Resolver.TracedMerge != nil {
		merge = r.Resolver.TracedMerge(r.tracer(base, a, b))
	}
	return merge(base, causal.Version{Value: a.Value, Label: a.Label}, causal.Version{Value: b.Value, Label: b.Label})
}

// MergeChange merges the change from base to w into s. For a change document it merges the client's own edit instead, as
// the key's queue would have done.
func (r *Merger) MergeChange(base causal.Value, s State, w Version) (causal.Value, error) {
	edit, found := w.Edit()
	// Before storage format 9, a change that wins over a delete keeps all that the key had.
	if !found || (s.Value.Deleted && !w.IsRequest()) {
		return r.MergeThreeWay(base, s, w)
	}
	edited := *w.Version
	edited.Bytes, edited.ContentType, edited.History = edit.Value.Bytes, edit.Value.ContentType, nil
	r.Sent = []causal.Value{edit.Base, edited.Value}
	value, err := r.MergeThreeWay(edit.Base, s, Version{&edited, w.Seen})
	r.Sent = nil
	if IsRejection(err) { // a later resolver may not read the client's old values
		return r.MergeThreeWay(base, s, w)
	}
	return value, err
}
