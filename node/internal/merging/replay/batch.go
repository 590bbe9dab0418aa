package replay

import (
	"cmp"
	"errors"
	"slices"

	"dynamo/node/causal"
)

// Errors of operations.
var (
	// ErrOperationTooOld refuses an operation whose number is older than those that the key remembers.
	ErrOperationTooOld = errors.New("the operation's number is too old to tell whether it was applied")
	// ErrReplicaBehind refuses an operation whose context has versions that the object lacks.
	ErrReplicaBehind = errors.New("the versions of the context have not arrived")
)

// Write is a client's put or delete.
type Write struct {
	ID    causal.WriteID
	Token causal.Token
	Value causal.Value
	// Keyed is true if ID comes from an idempotency key.
	Keyed bool
	// searched are dots that are known to have no copy of the write.
	searched causal.Dots
}

// identifiedByValue reports whether the write's id is only a hash of its value.
func (w Write) identifiedByValue() bool { return w.Token.Kind == causal.TokenNone && !w.Keyed }

// firstAttemptMs returns the earliest time at which an attempt of the write can have been made, or 0 if
// that is not known. Its client got the context first.
func (w Write) firstAttemptMs() uint64 {
	if !w.Token.Exact() {
		return 0
	}
	return min(w.Token.IssuedMs, w.Value.TimeMs)
}

// Presearch searches the version log for an earlier attempt of w if its context is more than
// PageDots versions behind o. Doing this before w is queued keeps the long search from blocking the
// key's other writes. If versions are missing from the log, Batch.Put searches again.
func (w *Write) Presearch(o causal.Object, log Log) {
	awaited, _ := o.Awaited()
	o = o.Without(awaited)
	behind := o.Basis().All().Minus(w.Token.Seen.All())
	if w.Token.Kind == causal.TokenNone || !behind.Exceeds(PageDots) || !w.Token.Heads.SeenBy(o.Context) {
		return
	}
	h := newHistory(o, log)
	behind = behind.Minus(h.lapsed)
	if dot, found, err := h.findDuplicate(w.ID, behind, w.firstAttemptMs); found {
		w.searched = behind.Minus(causal.DotsOf(dot))
	} else if err == nil {
		w.searched = behind
	}
}

// IsRetry reports whether o already contains an earlier attempt of w. It returns false unless w is
// identified by its token's nonce or by an idempotency key.
func (w Write) IsRetry(o causal.Object, log Log) bool {
	if !w.Token.Exact() && !w.Keyed {
		return false
	}
	b := NewBatch(New(o, log, Resolver{}), Options{})
	seen, err := b.r.seenBy(w.Token)
	if err != nil {
		return false
	}
	if _, found := b.r.findLapsedDuplicate(w); found {
		return true
	}
	_, found, _ := b.findDuplicate(w, b.r.coveredBy(w.Token, seen))
	return found
}

// Options configure a Batch.
type Options struct {
	// Merge merges each write into the current value, and refuses it if that cannot be done exactly.
	// Otherwise a concurrent write becomes a sibling, which is safe only if NeedsQueue is false for
	// it.
	Merge bool
	// Checkpoints stores the merged value as a new version. It requires a resolver that has passed
	// the check of the merge laws.
	Checkpoints bool
	// KeepStale stores a write as a sibling if its history is missing, instead of refusing it.
	KeepStale bool
	// DeferWrites allows deferred writes, which need storage format 4. Without them, a contended key
	// refuses writes whose history is unreachable.
	DeferWrites bool
	// Pause, if not nil, reports whether a long replay should store its progress.
	Pause func() bool
	// MaxSiblings is the number of siblings from which a key counts as contended.
	MaxSiblings int
	// CheckRoom returns an error if there is no room for another sibling. It may be nil.
	CheckRoom func(siblings []causal.Version) error
}

// Batch plans the versions of one update of a key: a draft for each accepted write, followed by a
// checkpoint if writes were merged. It is not safe for concurrent use.
type Batch struct {
	r    *Replayer
	opts Options
	plan causal.Batch
	// siblings and seen are the siblings and the history that the object would have if the drafts
	// added so far were stored.
	siblings []causal.Version
	seen     causal.Dots
	// current is the merged value, without drafts that could not be merged. It is computed on first
	// use, and is not valid if currentErr is set.
	current        *State
	currentErr     error
	currentInexact string
	// needsCheckpoint is true if the current value is not yet stored in any version.
	needsCheckpoint bool
	// waiting are the deferred writes and bundles that are left out, including new ones.
	waiting      []causal.Version
	bundleFailed bool
	// isStep is true if the batch begins with one step of a long replay; see step.go.
	isStep bool
}

// NewBatch returns an empty batch on the object of r.
func NewBatch(r *Replayer, o Options) *Batch {
	return &Batch{
		r: r, opts: o, siblings: slices.Clone(r.object.WithoutMarkers().Versions), seen: r.seen,
		plan: causal.Batch{Snapshot: r.object, Operations: r.object.Operations()},
	}
}

// Begin prepares a batch of the key's queue, and must be called before any write is added. It leaves
// out the siblings whose history is unreachable. If merging the others needs the version log, it makes
// Finish add a checkpoint. Concurrent checkpoints of the same writes merge without the log, so they
// do not trigger further checkpoints.
//
// If Begin returns false, the checkpoint is one step of a long replay. Put and Update then return ErrLong
// for a request that needs the rest of it.
func (b *Batch) Begin() (finished bool) {
	r := b.r
	if r.log.Incomplete() && b.opts.Merge {
		// The idempotency keys of operations arrive with the history. Until then, a retried operation
		// must not run on a value that may include it.
		awaited, _ := r.whole.Awaited()
		r.leaveOut(awaited)
	}
	var step *unfinished
	if NeedsLog(r.object) {
		if b.opts.Checkpoints {
			r.pause = b.opts.Pause
		}
		s, err := r.mergeOrDefer()
		r.pause = nil
		step, _ = errors.AsType[*unfinished](err)
		b.current, b.currentErr, b.currentInexact = &s, err, r.Inexact
		b.needsCheckpoint = err == nil && r.Inexact != InexactLegacy && NeedsLog(r.object)
	}
	b.siblings, b.seen = slices.Clone(r.object.WithoutMarkers().Versions), r.seen
	if step != nil {
		b.beginStep(step.State)
	}
	for _, v := range r.whole.Versions {
		if v.Deferred() && v.Label.SubsetOf(r.Deferred) {
			b.waiting = append(b.waiting, v)
		}
	}
	return step == nil
}

// Put adds a write, unless it is a retry. After an error the batch is unchanged.
func (b *Batch) Put(w Write) (Receipt, error) {
	seen, err := b.r.seenBy(w.Token)
	if err != nil {
		return Receipt{}, err
	}
	covered := b.r.coveredBy(w.Token, seen)
	w.Token.Seen.Context = slices.DeleteFunc(slices.Clone(w.Token.Seen.Context), func(s causal.Seen) bool {
		return !hasActor(covered, s.Actor) // do not bring pruned actors back
	})
	if b.isBeyondStep(seen) {
		return b.putBeyondStep(w, seen)
	}
	receipt := Receipt{token: w.Token, deferred: b.r.Deferred, Inexact: b.inexactFor(w.Token)}
	coversAll := w.Token.Kind != causal.TokenDetached && (causal.Object{Versions: b.siblings}).Live().SubsetOf(covered)
	lacksOperations := b.r.lacksOperations(w.Token)
	fromOtherSide := b.r.log.Incomplete() && !w.Token.Heads.SubsetOf(b.r.all())
	switch {
	case fromOtherSide && (lacksOperations || !coversAll) && b.shouldDefer(w.Token):
		return b.putDeferred(w, seen, receipt)
	case lacksOperations:
		return Receipt{}, errMissing
	}
	if dot, isRetry := b.r.findLapsedDuplicate(w); isRetry {
		receipt.dot, receipt.Retry = dot, true
		return receipt, nil
	}

	if !w.Token.Heads.SubsetOf(b.r.all()) {
		b.plan.Renewed = b.plan.Renewed.Union(seen)
	}
	if coversAll {
		// The write supersedes all siblings, so it needs no merge and is never refused.
		var change causal.Change
		if w.Token.Kind == causal.TokenVersion {
			change = b.r.changeOfSuccessor(w)
		} else {
			change, _ = b.changeOf(w, seen)
		}
		b.supersede(covered.Minus(seen))
		receipt.dot = b.replaceCurrent(b.draft(w.Value, change, seen), w.Token.Seen.Context)
		return receipt, nil
	}

	change, baseErr := b.changeOf(w, seen)
	if b.Unreachable(baseErr) && b.shouldDefer(w.Token) {
		return b.putDeferred(w, seen, receipt)
	}
	dot, isRetry, searchErr := b.findDuplicate(w, covered)
	if isRetry && !b.refreshes(w) {
		receipt.dot, receipt.Retry = dot, true
		return receipt, nil
	}
	v := b.draft(w.Value, change, seen)
	var merged State
	if err = cmp.Or(searchErr, baseErr); err == nil {
		merged, err = b.mergeIn(v, isRetry)
	}
	if b.Unreachable(err) && b.shouldDefer(w.Token) {
		return b.putDeferred(w, seen, receipt)
	}
	if err != nil || !b.opts.Checkpoints {
		if err := b.checkSibling(w.Token, err); err != nil {
			return Receipt{}, err
		}
	}
	if err == nil {
		b.current, b.needsCheckpoint = &merged, true
		receipt.Inexact = cmp.Or(receipt.Inexact, b.r.Inexact, b.currentInexact)
	}
	b.supersede(covered.Minus(seen))
	receipt.dot = b.add(v, w.Token.Seen.Context)
	return receipt, nil
}

// inexactFor returns the reason why a write with this token is not an exact change, or "".
func (b *Batch) inexactFor(t causal.Token) string {
	switch {
	case t.Kind == causal.TokenNone && slices.ContainsFunc(b.siblings, func(v causal.Version) bool { return !v.Deleted }):
		return InexactNoContext
	case t.HistoryMissing || (t.Kind == causal.TokenSiblings && b.opts.Merge && b.lacksHistory(t.Heads)):
		return InexactResolved
	}
	return ""
}

// lacksHistory reports whether siblings that a client has read with resolve=false have no exact merge
// now.
func (b *Batch) lacksHistory(siblings causal.Dots) bool {
	_, err := b.Current()
	return errors.Is(err, ErrHistory) || !siblings.Intersect(b.r.Deferred).Empty()
}

func (b *Batch) findDuplicate(w Write, seen causal.Dots) (dot causal.Dot, found bool, err error) {
	switch {
	case w.Token.Kind == causal.TokenNone && w.Keyed:
		dot, found = b.r.findRecentDuplicate(w.ID, b.seen)
		return dot, found, nil
	case w.Token.Kind == causal.TokenNone:
		dot, found = b.r.findBlindDuplicate(w.ID, b.seen)
		return dot, found, nil
	}
	return b.r.findDuplicate(w.ID, b.seen.Minus(seen).Minus(w.searched), w.firstAttemptMs)
}

// changeOf returns the Change to store with w, including its base, the value that the client had
// read. If the base cannot be found, it returns a Change without a base, and the reason as an
// error.
func (b *Batch) changeOf(w Write, seen causal.Dots) (causal.Change, error) {
	switch w.Token.Kind {
	case causal.TokenNone:
		return causal.Change{ID: w.ID, Kind: causal.KindNoContext}, nil
	case causal.TokenSiblings:
		return causal.Change{ID: w.ID, Kind: causal.KindResolution}, nil
	}
	base, err := b.r.valueFromToken(w.Token, seen)
	switch {
	case errors.Is(err, errNoBase):
		return causal.Change{ID: w.ID, Kind: causal.KindResolution}, err
	case err != nil:
		return causal.Change{ID: w.ID}, err
	case w.Token.Kind == causal.TokenDetached:
		return causal.DetachedChange(w.ID, base, w.Value), nil
	}
	return causal.ChangeFrom(w.ID, base, w.Value), nil
}

var (
	errNotMerged    = errors.New("the write is not merged when it is stored")
	errNoCheckpoint = errors.New("the context needs a resolver that has passed the law check")
)

// mergeIn returns the result of merging the draft v into the current value. If hasCopy is set, the
// object already contains the same write, and only v's deadline and metadata are merged.
func (b *Batch) mergeIn(v version, hasCopy bool) (State, error) {
	blind := v.kind() == causal.KindNoContext
	if !b.opts.Merge || (blind && !b.opts.Checkpoints) {
		return State{}, errNotMerged
	}
	s, err := b.Current()
	if err != nil {
		return State{}, err
	}
	b.r.Inexact = ""
	var value causal.Value
	switch base, hasBase := v.Base(); {
	case hasCopy:
		value = s.Value
	case blind:
		value, err = b.r.mergeTwoWay(s, v)
	case hasBase && v.seen.Minus(v.Label).SubsetOf(s.Seen):
		value, err = b.r.applyChange(base, s, v)
	case v.kind() == causal.KindDetached && !v.seen.Intersect(b.r.lapsed).Empty():
		err = errValueExpired
	case v.kind() == causal.KindDetached:
		err = errMissing
	default:
		added := len(b.r.added)
		b.r.added = append(b.r.added, v)
		value, err = b.r.combine(s, v)
		b.r.forget(added)
	}
	return s.with(v, value.WithAttributesOf(causal.Version{Value: s.Value}, *v.Version)), err
}

// checkSibling returns an error if a write may not stay as a sibling. cause is the reason why it
// could not be merged, if any.
func (b *Batch) checkSibling(t causal.Token, cause error) error {
	switch {
	case t.Kind == causal.TokenDetached || t.Expired:
		return cmp.Or(cause, errNoCheckpoint)
	case !b.opts.Merge || !errors.Is(cause, ErrHistory) || b.opts.KeepStale || t.Kind == causal.TokenNone:
	case !b.Unreachable(cause) || contended(b.r.whole, t, b.opts.MaxSiblings):
		return cause
	}
	// Deferred writes have their own room.
	leftOut := slices.DeleteFunc(slices.Clone(b.r.whole.Versions), func(v causal.Version) bool {
		return v.Deferred() || !v.Label.SubsetOf(b.r.Deferred)
	})
	return b.checkRoom(append(leftOut, b.siblings...))
}

func (b *Batch) checkRoom(siblings []causal.Version) error {
	if b.opts.CheckRoom == nil {
		return nil
	}
	return b.opts.CheckRoom(siblings)
}

// Unreachable reports whether err is due to versions that may be on a node that did not answer.
func (b *Batch) Unreachable(err error) bool { return b.r.Unreachable(err) }

// Deferred returns the siblings that the batch leaves out.
func (b *Batch) Deferred() causal.Dots { return b.r.Deferred }

// Current returns the merged value of the object and the drafts.
func (b *Batch) Current() (State, error) {
	if b.current == nil {
		b.r.Inexact = ""
		s, err := b.r.Merge()
		b.current, b.currentErr, b.currentInexact = &s, err, b.r.Inexact
	}
	return *b.current, b.currentErr
}

// Bytes returns the size of the drafts' values.
func (b *Batch) Bytes() (n int) {
	for i := range b.plan.Drafts {
		n += len(b.plan.Drafts[i].Value.Bytes)
	}
	return n
}

// Changed reports whether the batch has drafts that readers will see.
func (b *Batch) Changed() bool {
	return slices.ContainsFunc(b.plan.Drafts, func(d causal.Draft) bool { return !d.Deferred })
}

// Operation is a client's request to change the current value.
type Operation struct {
	Key causal.OperationKey
	// Idempotent records Key, so that a retry has no effect.
	Idempotent bool
	// NoReceipt means that a search for the operation's receipt has found none. A number that is too
	// old for the object then belongs to a first attempt.
	NoReceipt bool
	// Always stores a version even if the value does not change.
	Always bool
	// After is a context that the current value must include.
	After  causal.Token
	TimeMs uint64
	// Apply computes the new value from the current one. A tombstone means that the key has no value.
	Apply func(current causal.Value) (causal.Value, error)
}

// Update adds the result of an operation, unless it is a retry. The new version supersedes exactly
// the versions from which its input was merged. After an error the batch is unchanged.
func (b *Batch) Update(op Operation) (Receipt, error) {
	if applied, forgotten := b.plan.Operations.Lookup(op.Key); applied {
		return Receipt{Retry: true, Result: op.Key.WriteID(), deferred: b.r.Deferred}, nil
	} else if forgotten && !op.NoReceipt {
		return Receipt{}, ErrOperationTooOld
	}
	s, err := b.Current()
	if err != nil {
		return Receipt{}, err
	}
	// The tombstones of a context that saw no value may have been garbage collected.
	collected := op.After.Kind == causal.TokenNothing && !b.r.log.Incomplete()
	after := b.r.withoutPruned(op.After.Seen.All(), op.After.Heads).Minus(b.r.lapsed)
	switch {
	case b.isBeyondStep(after):
		return Receipt{}, ErrLong
	case !collected && !after.SubsetOf(s.Seen):
		return Receipt{}, ErrReplicaBehind
	}
	b.r.Inexact = ""
	value, err := op.Apply(s.Value)
	if err != nil {
		return Receipt{}, err
	}
	receipt := Receipt{Inexact: cmp.Or(b.r.Inexact, b.currentInexact), deferred: b.r.Deferred}
	if op.Idempotent {
		// Record the key even if the operation changed nothing, because a later retry could change the
		// value.
		b.plan.Operations = b.plan.Operations.With(op.Key, op.TimeMs)
	} else if !op.Always && value.EqualIgnoringTimes(&s.Value) && value.ExpiresMs == s.Value.ExpiresMs {
		if !b.Changed() {
			return receipt, nil
		}
		// If drafts have been merged, no version shows the result yet.
		receipt.Result = b.siblings[0].Change().ID
		if len(b.siblings) == 1 {
			return receipt, nil
		}
	}
	receipt.Result = op.Key.WriteID()
	value.TimeMs = max(op.TimeMs, s.Value.TimeMs)
	b.replaceCurrent(b.draft(value, causal.ChangeFrom(op.Key.WriteID(), s.Value, value), s.Seen), nil)
	return receipt, nil
}

// Rebase applies the change from base to value to current, and returns the result.
func (b *Batch) Rebase(current, base, value causal.Value) (causal.Value, error) {
	s, v := State{Value: current}, version{Version: &causal.Version{Value: value}}
	if b.r.resolver.IgnoresAncestor {
		return b.r.mergeTwoWay(s, v)
	}
	return b.r.mergeThreeWay(base, s, v)
}

// Finish returns the versions to store.
func (b *Batch) Finish() causal.Batch {
	if b.needsCheckpoint && b.opts.Checkpoints {
		b.replaceCurrent(b.draft(b.current.Value, causal.Change{Kind: causal.KindCheckpoint}, b.current.Seen), nil)
	}
	return b.plan
}

// draft returns the next version of the batch, without adding it.
func (b *Batch) draft(value causal.Value, change causal.Change, seen causal.Dots) version {
	label := causal.DotsOf(causal.DraftDot(len(b.plan.Drafts)))
	return version{&causal.Version{Value: value, Label: label, Live: label, History: &causal.History{Change: change}}, seen.Union(label)}
}

// add appends a draft whose writer had the given context.
func (b *Batch) add(v version, context causal.Context) causal.Dot {
	b.plan.Drafts = append(b.plan.Drafts, causal.Draft{Value: v.Value, Change: v.Change(), Seen: v.seen.Minus(v.Label)})
	b.plan.Seen = b.plan.Seen.Join(context)
	b.siblings = append(slices.DeleteFunc(b.siblings, func(s causal.Version) bool { return s.Live.SubsetOf(v.seen) }), *v.Version)
	b.seen = b.seen.Union(v.seen)
	b.r.added = append(b.r.added, v)
	return v.Dot()
}

// supersede makes the batch remove the versions that had already expired when a writer read the
// key.
func (b *Batch) supersede(lapsed causal.Dots) {
	b.plan.Lapsed = b.plan.Lapsed.Union(lapsed)
	b.siblings = slices.DeleteFunc(b.siblings, func(s causal.Version) bool { return s.Live.SubsetOf(lapsed) })
}

// replaceCurrent appends a draft that supersedes the current value.
func (b *Batch) replaceCurrent(v version, context causal.Context) causal.Dot {
	b.current, b.currentErr, b.currentInexact, b.needsCheckpoint = new(v.state()), nil, "", false
	return b.add(v, context)
}
