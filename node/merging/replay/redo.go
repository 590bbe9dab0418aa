package replay

import (
	"errors"
	"fmt"
	"iter"
	"math"
	"slices"

	"dynamo/node/merging/replay/internal/fork"
	"dynamo/node/model/causal"
)

// A merge becomes permanent in three ways: as a checkpoint, as the base of a write, or as the result of a
// change document (redo_documents.go). Redo visits the versions in causal order, repeats these merges
// with the active resolver, and moves each client's change from the value that it read to the value
// that it should have read:
//
//	stored   2 → four clients write 3 → merged as 3 → a client writes 4
//	redone   2 → four clients write 3 → merged as 6 → the same change gives 7
//
// Applying all changes in one sequence would be shorter, but wrong for versions from before storage format 8.
// Changes that do not commute would meet in another order than they did, and healthy keys would change.

const (
	// maxBatchVersions bounds the search for the first write of a batch.
	maxBatchVersions = 256
	// maxLateHeads bounds the siblings of which every subset is tried as late; see order.
	maxLateHeads = 4
	// activationSkewMs is how far the time of a write may be from a resolver's activation, and still
	// be on the other side of it.
	activationSkewMs = 3000
)

var errCollapsed = fmt.Errorf("%w: siblings were replaced by their merge, which cannot be redone", ErrHistory)

// Activation is the start of a resolver's period.
type Activation struct {
	TimeMs uint64
	// Resolver is nil for the active one. Activations of the same module share it.
	Resolver *Resolver
}

// RedoOptions configure Redo.
type RedoOptions struct {
	// SinceMs is a time before the first wrong merge.
	SinceMs uint64
	// Activations are those from SinceMs on and the last one before, oldest first. Their resolvers
	// only serve to find out what was merged, and in which order.
	Activations []Activation
	// Active identifies the active resolver.
	Active causal.ResolverTag
	// IsCorrection recognizes the results of earlier calls, which are not changes of clients.
	IsCorrection func(causal.WriteID) bool
	// IsSuspect reports whether a collapse by this resolver version would have to be redone.
	IsSuspect func(causal.Provenance) bool
	// IsTransient reports whether an error of a resolver says nothing about its inputs.
	IsTransient func(error) bool
	// CacheBytes, if not 0, is the size of the cache of large values. A smaller one needs more reads of the log.
	CacheBytes int64
}

// Redone is the result of Redo.
type Redone struct {
	Value causal.Value
	// Versions counts the versions that were read, and Merges the stored merges that the active
	// resolver does not reproduce.
	Versions, Merges int
	// UnknownBases counts the versions that rest on a merge whose result or order had to be guessed, or
	// whose change document is not known.
	UnknownBases int
}

type redo struct {
	*Timeline
	RedoOptions
	out Redone
	// resolvers are the distinct resolvers of the activations, starting with the active one.
	resolvers []*Resolver
	// fixed has the versions whose value or base is different now.
	fixed replacements
	// documents has the logged change documents of the versions that fix gets next.
	documents map[causal.Dot]*causal.Version
	// reused has the tags of the contexts with which clients have made several writes.
	reused map[causal.ContextTag]bool
}

// Redo returns the value that the key would have if r's resolver had made all merges since a time,
// and the clients had made the same changes. It fails if a version since that time is missing.
func (r *Replayer) Redo(o RedoOptions) (Redone, error) {
	d := redo{Timeline: r.newTimeline(o.SinceMs), RedoOptions: o, resolvers: []*Resolver{nil}, fixed: make(replacements)}
	if o.CacheBytes > 0 {
		d.values.versions.MaxBytes = o.CacheBytes
	}
	// One write from a slow clock would otherwise hide all wrong merges before it.
	if _, err := d.rewind(rewindOptions{within: r.Seen, limit: math.MaxUint64, distrustTimes: true}); err != nil {
		return Redone{}, err
	}
	// Garbage collection merges siblings long after they were written.
	if slices.ContainsFunc(d.collapsed, func(v version) bool { return !v.Expired && o.IsSuspect(v.Resolver) }) {
		return Redone{}, errCollapsed
	}
	for _, a := range slices.Backward(o.Activations) {
		if !slices.Contains(d.resolvers, a.Resolver) {
			d.resolvers = append(d.resolvers, a.Resolver)
		}
	}
	if err := d.fixLater(); err != nil {
		return Redone{}, err
	}
	value, err := d.merge(d.fixed, nil, r.Seen, order{})
	if !d.unreadable.SubsetOf(d.cut) {
		return Redone{}, fork.ErrMissing // the failed merge may have been taken for one in another order
	}
	d.out.Value = value
	d.out.Versions = len(d.later)
	return d.out, err
}

// fixLater calls fix for each version after the cut, in causal order.
func (d *redo) fixLater() error {
	d.findReusedContexts()
	cached := 0
	for i, v := range d.later {
		if i == cached {
			cached += d.readAhead(d.later[i:])
			d.readDocuments(d.later[i:cached])
		}
		whole, ok := d.withValue(v)
		if !ok {
			return fork.ErrMissing
		}
		if err := d.fix(whole); err != nil {
			return err
		}
	}
	return nil
}

// fix enters the corrected form of v into d.fixed. Its history has been corrected before.
func (d *redo) fix(v version) error {
	switch {
	case v.Expired:
		return fork.ErrValueExpired
	case v.History == nil:
		return fork.ErrUntraced
	case v.Kind() == causal.KindNoContext, v.Kind() == causal.KindDetached, v.IsBundle():
		return nil // its value does not rest on the value of its history
	}
	before := v.Seen.Minus(v.Label)
	read, right, err := d.valuesBefore(v, before)
	request, isOperation := v.Request()
	isCorrection := d.IsCorrection(v.Change().ID)
	revertedToMs, isRevert := fork.ParseRevertID(v.Change().ID)
	var merged causal.Value
	isMerged := false
	if err == nil && d.hasDocument(v) {
		merged, isMerged, err = d.redoDocument(v, read, right)
	}
	isIntact := right.SameContent(&read) && (!isMerged || merged.SameContent(&v.Value))
	if err != nil || (isIntact && !isCorrection && !isRevert) {
		return err
	}
	value := v.Value
	switch {
	case v.Kind() == causal.KindCheckpoint || isCorrection:
		value = right
	case v.Deleted && !isOperation: // a deleted key stays deleted
	case isMerged:
		value = merged
	case isRevert:
		if value, err = d.revertedValue(v, before, revertedToMs); err != nil {
			return err
		}
	case v.IsReset(): // a replacement does not depend on what its client had read
	case isOperation:
		m := machine{Walk: d.replayer(nil, d.r.Resolver).NewWalk(State{}, nil)}
		run := func(s State, v version) (causal.Value, error) { return m.runOperation(read, s, v, request) }
		if value, err = fork.AsNewer(State{Value: right}, v, run); err != nil {
			return err
		}
	default:
		move := func(s State, v version) (causal.Value, error) {
			return d.replayer(nil, d.r.Resolver).MergeThreeWay(read, s, v)
		}
		if value, err = fork.InTurn(State{Value: right}, v, move); err != nil {
			return err
		}
	}
	if !v.Deleted { // otherwise the value keeps the deadline of its siblings
		value = value.WithAttributesOf(*v.Version)
	}
	fixed, history := *v.Version, *v.History
	fixed.Value, fixed.History = value, &history
	fixed.TimeMs = v.TimeMs
	if v.Kind() != causal.KindCheckpoint {
		history.Change = causal.ChangeFrom(v.Summary().ID, right, fixed.Value).WithRequestOf(v.Change())
		history.Flags = v.Change().Flags
		if (history.Kind == causal.KindFromBase) != (v.Kind() == causal.KindFromBase) {
			history.Flags &^= causal.Adds // it would get its other meaning
		}
		if edit, found := v.Edit(); found {
			history.Change = history.WithEdit(edit, &fixed.Value)
		}
	}
	d.bytes += d.fixed.set(v, fixed)
	if d.bytes > 2*maxTimelineBytes {
		return errTooLarge
	}
	return nil
}

// revertedValue returns the value that the revert v should have written: the right value at its time. A
// revert is not a change that could be moved onto another value, because it has undone the damage too:
//
//	stored   10 → sales of 5 are merged as 13 → reverted to 10
//	moved    10 → sales of 5 are merged as 15 → the same change gives 12
func (d *redo) revertedValue(v version, before causal.Dots, toMs uint64) (causal.Value, error) {
	if toMs < d.ms {
		return v.Value, nil // no merge before that time was wrong
	}
	cut := d.cut.Intersect(before)
	for _, w := range d.later {
		if w.Kind().IsWrite() && w.TimeMs <= toMs && w.Label.SubsetOf(before) {
			cut = cut.Union(w.Seen)
		}
	}
	return d.merge(d.fixed, nil, d.withStoredMerges(cut, before), order{})
}

// valuesBefore returns the value that v took for its history, and the value that it should have taken.
func (d *redo) valuesBefore(v version, before causal.Dots) (read, right causal.Value, err error) {
	merge := func(replaced replacements, resolver *Resolver, dots causal.Dots, o order) (causal.Value, error) {
		value, err := d.merge(replaced, resolver, dots, o)
		if v.IsRequest() && v.Kind() == causal.KindFromNothing { // its history may have a value that had expired
			value = stateAt(State{Value: value}, v.TimeMs).Value
		}
		return value, err
	}
	read, stored := v.Base()
	if v.Kind() == causal.KindCheckpoint {
		read, stored = v.Value, true
	}
	if !stored && v.Kind() == causal.KindFromBase {
		return read, right, fork.ErrNoBase // a damaged base must not be guessed
	}
	if !stored {
		if read, err = d.guessBase(v, before); err == nil {
			right, err = merge(d.fixed, nil, before, order{})
		}
		return read, right, err
	}
	// Neither the resolver nor the order is stored. Look for a pair that gives the stored value.
	for o := range d.orders(v, before) {
		for _, resolver := range d.resolvers {
			got, err := merge(nil, resolver, before, o)
			if d.isFatal(err) {
				return read, right, err
			}
			if err == nil && got.SameContent(&read) {
				if resolver != nil {
					d.out.Merges++
				}
				right, err = merge(d.fixed, nil, before, o)
				return read, right, err
			}
		}
	}
	// The order is unknown, as for one step of a long replay. Keep the stored value if neither the
	// resolver nor the corrections make a difference.
	if right, err = merge(d.fixed, nil, before, order{}); err != nil {
		return read, right, err
	}
	for _, resolver := range d.resolvers {
		if got, err := merge(nil, resolver, before, order{}); err != nil || !got.SameContent(&right) {
			d.out.Merges++
			d.out.UnknownBases++
			return read, right, nil
		}
	}
	return read, read, nil
}

func (d *redo) isFatal(err error) bool {
	return err != nil && !errors.Is(err, ErrHistory) && d.IsTransient(err)
}

// guessBase returns the value that the client of w has read, although w does not store it. If that
// was a merge, it was made between the time of the newest sibling and that of w.
func (d *redo) guessBase(w version, before causal.Dots) (causal.Value, error) {
	heads, detached, err := d.replayer(nil, d.r.Resolver).headsOf(before)
	if heads = append(heads, detached...); err != nil || len(heads) < 2 {
		return d.merge(nil, nil, before, order{})
	}
	fromMs := slices.MaxFunc(heads, fork.CompareTimes).TimeMs
	var values []causal.Value // by the resolvers of that interval
	atWrite := 0
	known := w.Kind() != causal.KindResolution
	for i, a := range d.Activations {
		ended := i+1 < len(d.Activations) && d.Activations[i+1].TimeMs+activationSkewMs < fromMs
		if ended || (i > 0 && a.TimeMs > w.TimeMs+activationSkewMs) {
			continue
		}
		value, err := d.merge(nil, a.Resolver, before, order{})
		if d.isFatal(err) {
			return value, err
		}
		known = known && err == nil && (len(values) == 0 || value.SameContent(&values[0]))
		if err != nil {
			continue
		}
		if a.TimeMs <= w.TimeMs {
			atWrite = len(values)
		}
		values = append(values, value)
	}
	if !known || len(values) == 0 {
		d.out.UnknownBases++
	}
	if w.Kind() == causal.KindResolution {
		// The client has merged siblings by itself, or its coordinator could not reproduce the merge of
		// the previous resolver.
		atWrite--
	}
	if atWrite < 0 || len(values) == 0 {
		return d.merge(nil, nil, before, order{})
	}
	return values[atWrite], nil
}

// order is the order of one merge. A read merges all siblings at once, which is the zero order. A
// queue merges the siblings that it has, and then adds the writes of its batch one by one.
type order struct {
	batch causal.Dots
	// late are siblings that the queue did not have. They came in with the history of a write:
	//
	//	n1 has x.  n2 has y.  A client reads y from n2, and writes y' to n1.
	//
	// n1 merges x with y'. Merging x with y first, and then adding y', can give another result.
	late causal.Dots
}

// orders returns the orders in which the history of v may have been merged, likely ones first.
func (d *redo) orders(v version, before causal.Dots) iter.Seq[order] {
	return func(yield func(order) bool) {
		isCheckpoint := v.Kind() == causal.KindCheckpoint
		if !isCheckpoint && !yield(order{}) {
			return
		}
		batches := d.batchesBefore(v, before)
		for _, batch := range batches {
			if !yield(order{batch: batch}) {
				return
			}
		}
		if isCheckpoint && !yield(order{}) {
			return
		}
		for _, batch := range batches {
			heads := d.headsSeenBy(batch, before)
			for set := 1; set < 1<<len(heads); set++ {
				o := order{batch: batch}
				for i, head := range heads {
					if set>>i&1 != 0 {
						o.late = o.late.Union(head.Label)
					}
				}
				if !yield(o) {
					return
				}
			}
		}
	}
}

// batchesBefore returns the sets of writes that may have preceded v in its batch, largest first.
func (d *redo) batchesBefore(v version, before causal.Dots) (batches []causal.Dots) {
	var batch causal.Dots
	for dot := v.Dot(); len(batches) < maxBatchVersions; {
		dot.Counter--
		w, ok := d.loaded[dot]
		if !ok || !before.Contains(dot) || !w.Kind().IsWrite() {
			break
		}
		if w.Kind() != causal.KindDetached && before.Minus(batch).SubsetOf(w.Seen) {
			break // w has replaced the current value
		}
		batch = batch.Union(w.Label)
		batches = append(batches, batch)
	}
	slices.Reverse(batches)
	return batches
}

// headsSeenBy returns the siblings before a batch that one of its writers had seen.
func (d *redo) headsSeenBy(batch, before causal.Dots) []version {
	seen, _ := fork.UnionAndIntersection(d.load(batch))
	heads, _, _ := d.replayer(nil, d.r.Resolver).headsOf(before.Minus(batch)) // without them, there is no such order
	heads = slices.DeleteFunc(heads, func(v version) bool { return !v.Label.SubsetOf(seen) })
	return heads[:min(len(heads), maxLateHeads)]
}

// merge returns the value of a history in which some versions are replaced. A nil resolver is the
// active one.
func (d *redo) merge(replaced replacements, resolver *Resolver, dots causal.Dots, o order) (causal.Value, error) {
	if resolver == nil {
		resolver = &d.r.Resolver
	}
	r := d.replayer(replaced, *resolver)
	heads, detached, err := r.headsOf(dots.Minus(o.batch))
	if err != nil {
		return causal.Value{}, err
	}
	if slices.ContainsFunc(heads, fork.IsMarker) {
		return causal.Value{}, fork.ErrValueExpired
	}
	writes, err := r.Versions(o.batch)
	if err != nil {
		return causal.Value{}, err
	}
	heads = slices.DeleteFunc(heads, func(v version) bool { return v.Label.SubsetOf(o.late) })
	return r.mergeThen(heads, append(detached, writes...))
}
