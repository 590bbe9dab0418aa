package replay

import (
	"cmp"
	"errors"
	"slices"

	"dynamo/node/merging/replay/internal/fork"
	"dynamo/node/model/causal"
)

// After a restore, devices send their lost change documents again, in the order in which the devices return. Changes need
// not commute, so each has the time at which the lost cluster had stored it, and the log keeps that with its document.
//
// The resent documents, merged into the restored value in the order of these times, give the lost value as far as it is
// known. One more document changes that value, and only this difference is merged into the current one:
//
//	restored                 open
//	B, 2 s: packed → open    the lost value is open
//	A, 1 s: open → packed    the lost value is packed at 1 s, and open at 2 s, so the key stays as it is
//
// All other writes since the restore are corrections, and are the newer side of that merge. Some rules do not go by time, so
// a document is refused if the result undoes a correction.

// These bound the versions of each actor that one resent document makes the queue read, and the values that it merges.
const (
	maxResentVersions = 4096
	maxResentBytes    = 64 << 20
)

// Reasons why a resent document is refused.
var (
	ErrResentGone      = errors.New("the key has no value")
	ErrResentDependent = errors.New("the change does not fit the others that have been sent again since the restore")
	ErrResentUndoes    = errors.New("the change would undo one that was made after the restore")
	ErrResentUnordered = errors.New("the key's versions since the restore are not available, so the change cannot be put in its order")
)

// Restored tells which versions of a key have come from a backup.
type Restored struct {
	// UpToMs is their latest time.
	UpToMs uint64
	// HasTimes means that they have kept their times.
	HasTimes bool
}

// Resend returns the value that the key has with a document that a restore has lost.
func (p *Planner) Resend(current causal.Value, doc causal.Document, restored Restored) (causal.Value, error) {
	t := p.replayer.newTimeline(restored.UpToMs)
	start, earlier, err := t.resentDocuments(p.opts.NowMs)
	if errors.Is(err, ErrHistory) {
		return p.resendUnordered(current, doc, err)
	}
	if err != nil {
		return causal.Value{}, err
	}
	lost := lostValue{r: t.replayer(nil, p.replayer.Resolver), value: start}
	if restored.HasTimes {
		lost.restoredMs = start.TimeMs
	}
	before, after, err := lost.insert(earlier, doc)
	switch {
	case errors.Is(err, ErrResentGone) && !current.Deleted:
		return causal.Value{}, ErrResentDependent
	case err != nil:
		return causal.Value{}, err
	case current.Deleted && !after.Deleted && !before.Deleted:
		return causal.Value{}, ErrResentGone
	case isSameValue(before, after):
		return current, nil
	case isSameValue(before, current):
		return after, nil
	case current.Deleted: // a correction has deleted the key too
		return current, nil
	case before.Deleted, after.Deleted:
		return causal.Value{}, ErrResentUndoes
	}
	return p.mergeAsOlder(current, before, after)
}

// mergeAsOlder applies the change from base to value, unless that undoes a difference between base and current.
func (p *Planner) mergeAsOlder(current, base, value causal.Value) (causal.Value, error) {
	value.TimeMs = max(current.TimeMs, 1) - 1
	merged, err := p.Rebase(current, base, value)
	if err == nil && !p.replayer.Resolver.IgnoresAncestor && undoes(base, current, value, merged) {
		return causal.Value{}, ErrResentUndoes
	}
	return merged, err
}

// resendUnordered serves a key whose versions are gone or too many. It takes only a change that adds to counters, which
// gives the same in any order.
func (p *Planner) resendUnordered(current causal.Value, doc causal.Document, cause error) (causal.Value, error) {
	switch {
	case current.Deleted && doc.Value.Deleted:
		return current, nil
	case current.Deleted && !doc.Base.Deleted:
		return causal.Value{}, ErrResentGone
	case !doc.Base.Deleted && !doc.Value.Deleted && p.onlyAdds(current, doc):
		return p.mergeAsOlder(current, doc.Base, doc.Value)
	case p.Unreachable(cause):
		return causal.Value{}, cause
	}
	return causal.Value{}, ErrResentUnordered
}

// onlyAdds reports whether the reverse of a change makes up for it, both before and after it. Only counters do that.
func (p *Planner) onlyAdds(current causal.Value, doc causal.Document) bool {
	reverse := causal.Document{Base: doc.Value, Value: doc.Base}
	cancel := func(value causal.Value, docs ...causal.Document) bool {
		lost := lostValue{r: p.replayer.newTimeline(0).replayer(nil, p.replayer.Resolver), value: value}
		return lost.applyAll(docs) == nil && isSameValue(lost.value, value)
	}
	return cancel(doc.Base, reverse, doc) && cancel(current, doc, reverse)
}

// resentDocuments returns the value at the time of t, and the documents that were resent since, in their first order.
func (t *Timeline) resentDocuments(nowMs uint64) (start causal.Value, docs []causal.Document, err error) {
	truncated, err := t.rewind(rewindOptions{within: t.r.All(), limit: maxResentVersions})
	if err != nil || truncated {
		return start, nil, cmp.Or(err, fork.ErrTooCostly)
	}
	past, err := t.Past(nowMs)
	if err != nil {
		return start, nil, err
	}
	start = causal.Value{Deleted: true}
	if len(past.heads)+len(past.detached) > 0 {
		if start, _, err = past.Merge(); err != nil {
			return start, nil, err
		}
	}

	d := redo{Timeline: t}
	d.findReusedContexts()
	d.readDocuments(t.later)
	cached, bytes := 0, 0
	for i, v := range t.later {
		if !d.hasDocument(v) {
			continue
		}
		entry := d.documents[causal.DocumentDot(v.Dot())]
		if entry == nil {
			return start, nil, fork.ErrMissing
		}
		if !causal.HasOrder(entry) {
			continue
		}
		if i >= cached {
			cached = i + t.readAhead(t.later[i:])
		}
		whole, ok := t.withValue(v)
		if !ok {
			return start, nil, fork.ErrMissing
		}
		doc, err := causal.DecodeDocument(entry, whole.Version)
		if err != nil || doc.LacksValues {
			return start, nil, fork.ErrMissing
		}
		bytes += len(doc.Base.Bytes) + len(doc.Value.Bytes)
		if bytes > maxResentBytes {
			return start, nil, fork.ErrTooCostly
		}
		docs = append(docs, doc)
	}
	slices.SortStableFunc(docs, firstOrder)
	return start, docs, nil
}

// firstOrder compares documents. A delete can have the time of the change before it.
func firstOrder(a, b causal.Document) int {
	rank := func(doc causal.Document) uint64 {
		if doc.Value.Deleted {
			return 2*doc.OrderMs + 1
		}
		return 2 * doc.OrderMs
	}
	return cmp.Compare(rank(a), rank(b))
}

// lostValue repeats the merges of the lost cluster.
type lostValue struct {
	r     *Replayer
	value causal.Value
	// restoredMs is the time of the restored value. That includes all earlier deletes, although no receipt may show them.
	restoredMs uint64
}

// insert returns the result of some documents without doc, and with it.
func (l lostValue) insert(docs []causal.Document, doc causal.Document) (before, after causal.Value, err error) {
	i := slices.IndexFunc(docs, func(other causal.Document) bool { return firstOrder(doc, other) < 0 })
	if i < 0 {
		i = len(docs)
	}
	first := doc
	if i > 0 {
		first = docs[0]
	}
	if l.value.Deleted && isEdit(first) {
		l.value = first.Base // the creation has been lost, and may have been repeated by other means
	}
	if err := l.applyAll(docs[:i]); err != nil {
		return before, after, err
	}
	switch {
	case isEdit(doc) && l.value.Deleted:
		return before, after, ErrResentGone
	case doc.Value.Deleted && i < len(docs) && isEdit(docs[i]):
		return before, after, ErrResentDependent // it would take away an edit that has been acknowledged
	}
	with := l
	err = cmp.Or(with.apply(doc), with.applyAll(docs[i:]), l.applyAll(docs[i:]))
	return l.value, with.value, err
}

func isEdit(doc causal.Document) bool { return !doc.Base.Deleted && !doc.Value.Deleted }

func (l *lostValue) applyAll(docs []causal.Document) error {
	for _, doc := range docs {
		if err := l.apply(doc); err != nil {
			return err
		}
	}
	return nil
}

// apply merges a document as the newer side, as the queue of the lost cluster has.
func (l *lostValue) apply(doc causal.Document) (err error) {
	switch {
	case doc.Value.Deleted && doc.OrderMs < l.restoredMs, isEdit(doc) && l.value.Deleted:
	case doc.Value.Deleted, l.value.Deleted:
		l.value = doc.Value
	default:
		doc.Value.TimeMs = max(doc.OrderMs, 1)
		l.value.TimeMs = doc.Value.TimeMs - 1
		l.value, err = l.r.rebase(State{Value: l.value}, doc.Base, doc.Value)
	}
	return err
}
