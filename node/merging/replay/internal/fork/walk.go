package fork

import (
	"errors"
	"fmt"
	"slices"

	"dynamo/node/model/causal"
)

// A replay reads versions in pages. The first page has one version of each actor. Pages then grow up
// to maxPageVersions of each actor, as long as their values total less than smallPageBytes.
const (
	MaxPageVersions = 64
	SmallPageBytes  = 4 << 20
)

// MaxHeldVersions bounds the versions that a search keeps in memory.
const MaxHeldVersions = 4 * MaxPageVersions

// MinDotsForPrefix is the length from which a merge keeps its value at half of the way. While several queues store
// overlapping writes, none of their checkpoints is a prefix, so each merge would otherwise go further back than the last.
const MinDotsForPrefix = 16

// Walk is the progress of a replay, which applies the writes of a history to a state one by one.
//
// Invariant: after each write, the state has exactly the writes of its dots, and with each write all that it had seen. A write
// whose id the state already has is a retry, and adds only its dot. So a replay can stop after any write, and continue from
// a stored checkpoint.
type Walk struct {
	Merger *Merger
	State  State
	Todo   causal.Dots
	// writes has at least the writes among indexed, and may have some that the state lacks.
	writes  *writeIndex
	indexed causal.Dots
	// SinceMs returns the time of the first write to replay.
	SinceMs func() uint64
	// Sides, if not nil, are the sides of a fork whose writes are all applied in time order.
	Sides []Version
	// parents has the latest version of each actor.
	parents []Version
	// Retries counts the writes that were skipped as further attempts.
	Retries int
}

// NewWalk begins to apply to s the writes of the history seen that it lacks.
func (r *Merger) NewWalk(s State, seen causal.Dots) Walk {
	todo := seen.Minus(s.Seen)
	return Walk{Merger: r, State: s, Todo: todo, SinceMs: r.StartOf(todo), writes: &r.index.writes}
}

// NewForkWalk begins to apply to s the writes of some sides that it lacks.
func (r *Merger) NewForkWalk(s State, sides []Version) Walk {
	all, _ := UnionAndIntersection(sides)
	p := r.NewWalk(s, all)
	p.Sides = sides
	p.writes = &writeIndex{} // an index of its own has only the contexts of the writes so far
	return p
}

// InTimeOrder calls visit for each remaining version. It must advance the walk past that version, or fail.
func (p *Walk) InTimeOrder(visit func(Version) error) error {
	r := p.Merger
	if err := r.CheckLong(p.Todo); err != nil {
		return err
	}
	added := len(r.Added) // versions that are fetched from here on may be released
	streams := newStreams(&r.History, p.Todo)
	defer func(log Log) { r.Log = log }(r.Log)
	r.Log = streamLog{r.Log, slices.Clone(streams.actors)}
	for !p.Todo.Empty() {
		w, err := streams.next(p.Todo)
		if err == nil {
			err = visit(w)
		}
		if err != nil {
			return err
		}
		r.ReleaseIfMany(added, maxHeldBesideStreams)
	}
	return nil
}

// Advance records that w has been applied, giving value.
func (p *Walk) Advance(w Version, value causal.Value) {
	// Only the change of w has been applied, not those that its writer had seen.
	p.State = State{value, p.State.Seen.Union(w.Label), p.State.ClearedMs, p.State.Label.Union(w.Label)}
	p.Todo = p.Todo.Minus(w.Label)
}

// indexAll indexes those writes among dots that have not been indexed yet.
func (p *Walk) indexAll(dots causal.Dots) error {
	unsearched := dots.Minus(p.indexed)
	if unsearched.Empty() {
		return nil
	}
	if err := p.writes.searched.extend(&p.Merger.History, unsearched, p.SinceMs, p.writes.add); err != nil {
		return err
	}
	p.indexed = p.indexed.Union(unsearched)
	return nil
}

// AttemptsOf returns the other attempts of the write w in the history seen. Its writer cannot have seen one.
func (p *Walk) AttemptsOf(w Version, seen causal.Dots) (causal.Dots, error) {
	unseen := seen.Minus(w.Seen)
	if err := p.indexAll(unseen); err != nil {
		return nil, err
	}
	summary := w.Summary()
	attempts := p.writes.dotsOf(summary.ID).Intersect(unseen)
	if p.Sides != nil {
		p.markIfContextIsReused(w)
		p.Merger.NoteDelete(summary)
	}
	p.writes.add(summary)
	p.indexed = p.indexed.Union(w.Label)
	return attempts, nil
}

// SkipRetry counts the write w, of which the state has other attempts, and marks the merge if it only looks like them.
func (p *Walk) SkipRetry(w Version, attempts causal.Dots) {
	p.Retries++
	// The attempts of an operation may differ, so their values would tell nothing.
	isOperation := HasOperations(p.Merger.Whole) && mayBeOperation(w.Kind())
	attempt, _ := attempts.Min()
	if !isOperation && p.Retries <= causal.MaxMerges && !HaveMet(p.Sides, causal.DotsOf(attempt, w.Dot())) {
		p.Merger.MarkIfAttemptsDiffer(InexactReused, attempt, w.Dot())
	}
}

// DropRepeatedMark undoes a mark that the write w has caused, if one side has made the same merge before. That side has the
// mark unless a client has ended it. inexact is the mark from before w.
func (p *Walk) DropRepeatedMark(w Version, inexact string) {
	if p.Merger.Inexact != inexact && IsLasting(p.Merger.Inexact) && HaveMet(p.Sides, p.State.Seen.Union(w.Label)) {
		p.Merger.Inexact = inexact
	}
}

// markIfContextIsReused marks the merge if w meets a different write with its context, and no client was told.
func (p *Walk) markIfContextIsReused(w Version) {
	other, found := p.writes.withContextOf(w.Summary().ID)
	if found && IsUnreportedReuse(w.Summary(), other) && !HaveMet(p.Sides, causal.DotsOf(other.Dot, w.Dot())) {
		p.Merger.AddMark(InexactReused)
	}
}

// Remember notes v as the latest version of its actor, which is the likely base of the next one.
func (p *Walk) Remember(v Version) {
	if v.Version == nil || !v.hasWholeValue() {
		return
	}
	actor := v.Dot().Actor
	p.parents = append(slices.DeleteFunc(p.parents, func(w Version) bool { return w.Dot().Actor == actor }), v)
}

// Base is like Replayer.base, but needs no lookup for a write that follows a remembered version.
func (p *Walk) Base(w Version) (causal.Value, error) {
	if w.Kind() == causal.KindWrite {
		if parent, found := p.parentOf(w); found {
			return parent.Value, nil
		}
	}
	return p.Merger.Base(w)
}

// CheckFork returns the reason why the writes among todo cannot be applied in time order, as far as their summaries tell,
// and the dots that it has checked. For a long fork those are only the first, because the replay reads all of them anyway.
// done are the other dots that only some sides have.
func (r *Merger) CheckFork(todo, done causal.Dots) (checked causal.Dots, _ error) {
	count, hasChange, hasResolution := 0, false, false
	onlyAdds := r.Resolver.AddsSinceMs != 0 && todo.Exceeds(LongDots)
	noteChange := func(s causal.Summary) {
		hasChange = hasChange || s.Kind != causal.KindNoContext || s.Creates()
		onlyAdds = onlyAdds && s.Adds()
	}
	check := func(s causal.Summary) {
		count++
		noteChange(s)
		hasResolution = hasResolution || (s.Kind == causal.KindResolution && s.Flags.Has(causal.InTimeOrder))
	}
	if err := r.CheckLong(todo); err != nil {
		return nil, err
	}
	checked = Earliest(todo, LongDots)
	err := r.ScanWrites(checked, check)
	if err == nil && (!hasChange || onlyAdds) {
		checked, err = todo, r.ScanWrites(todo.Minus(checked), check)
	}
	switch {
	case err != nil:
		return nil, err
	case hasResolution:
		return nil, ErrResolution
	case count > 0 && !hasChange && r.ScanWrites(done, noteChange) == nil && !hasChange:
		return checked, ErrOnlyBlind
	case onlyAdds && r.ScanWrites(done, noteChange) == nil && onlyAdds && r.StartOf(todo.Union(done))() >= r.Resolver.AddsSinceMs:
		return nil, ErrOtherOrder
	}
	return checked, nil
}

// parentOf returns the remembered version that has exactly the history before w.
func (p *Walk) parentOf(w Version) (_ Version, found bool) {
	before := w.Seen.Minus(w.Label)
	for _, parent := range p.parents {
		if parent.Seen.Equal(before) {
			return parent, true
		}
	}
	return Version{}, false
}

// Reasons why a fork is not replayed in time order.
var (
	// ErrOtherOrder means that a fork has no changes whose order could matter.
	ErrOtherOrder = errors.New("the order of the fork does not matter")
	// ErrOnlyBlind is errOtherOrder for a fork in which no writer has read anything, so that one merge unites the sides.
	ErrOnlyBlind = fmt.Errorf("%w: no write has a context", ErrOtherOrder)
	// ErrResolution means that a fork has a resolution, whose client has read no single value.
	ErrResolution = noBaseError{errors.New("a client has resolved siblings")}
)
