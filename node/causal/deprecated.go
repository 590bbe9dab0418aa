package causal

// Lack is the former name of MissingAncestor.
//
// Deprecated: Use [MissingAncestor].
type Lack = MissingAncestor

// LackNone is the former name of MissingNone.
//
// Deprecated: Use [MissingNone].
const LackNone = MissingNone

// LackUntraced is the former name of MissingUntraced.
//
// Deprecated: Use [MissingUntraced].
const LackUntraced = MissingUntraced

// LackForgotten is the former name of MissingEvicted.
//
// Deprecated: Use [MissingEvicted].
const LackForgotten = MissingEvicted

// LackAway is the former name of MissingUnreachable.
//
// Deprecated: Use [MissingUnreachable].
const LackAway = MissingUnreachable

// LackCostly is the former name of MissingTooCostly.
//
// Deprecated: Use [MissingTooCostly].
const LackCostly = MissingTooCostly

// Lacks is the former name of MissingReasons.
//
// Deprecated: Use [MissingReasons].
const Lacks = MissingReasons

// Merging is the former name of MergeFunc.
//
// Deprecated: Use [MergeFunc].
type Merging = MergeFunc

// Known is the former name of ContainsDots.
//
// Deprecated: Use [Object.ContainsDots].
func (o Object) Known(b Basis) bool { return o.ContainsDots(b) }

// Alone is the former name of SoleVersion.
//
// Deprecated: Use [Object.SoleVersion].
func (o Object) Alone() (d Dot, replaced Dots, ok bool) { return o.SoleVersion() }

// PutRemembered is the former name of PutWithHistory.
//
// Deprecated: Use [Object.PutWithHistory].
func (o Object) PutRemembered(seen Basis, own Actor, v Value) (Object, Dot) {
	return o.PutWithHistory(seen, own, v)
}

// Remembers is the former name of HasHistory.
//
// Deprecated: Use [Object.HasHistory].
func (o Object) Remembers() bool { return o.HasHistory() }

// Bare is the former name of WithoutPast.
//
// Deprecated: Use [Object.WithoutPast].
func (o Object) Bare() Object { return o.WithoutPast() }

// Forget is the former name of WithoutHistory.
//
// Deprecated: Use [Object.WithoutHistory].
func (o Object) Forget() Object { return o.WithoutHistory() }

// Alike is the former name of EqualIgnoringTimes.
//
// Deprecated: Use [Value.EqualIgnoringTimes].
func (v *Value) Alike(w *Value) bool { return v.EqualIgnoringTimes(w) }
