package replay

import (
	"slices"

	"dynamo/node/causal"
)

// After a long network partition, a merge may have to replay thousands of writes. The key's queue does
// that in steps, so that the key stays writable. Each step stores its progress as a checkpoint. The
// siblings that it has not finished stay deferred, as they were during the partition, and new writes go
// on top of the checkpoint:
//
//	step 1:   own side + other side's writes 1 to 40    → new writes     deferred: other side
//	step 2:   that + other side's writes 41 to 80       → new writes     deferred: other side
//
// A write whose client has seen more than the checkpoint cannot be merged yet. It is deferred too, or
// waits for the end of the merge.

// beginStep makes the state of a paused replay the batch's first version.
func (b *Batch) beginStep(s State) {
	r := b.r
	for _, head := range r.heads {
		if !head.Label.SubsetOf(s.Seen) {
			r.Deferred = r.Deferred.Union(head.Label)
		}
	}
	b.siblings = slices.DeleteFunc(b.siblings, func(v causal.Version) bool { return v.Label.SubsetOf(r.Deferred) })
	b.seen = s.Seen
	b.isStep = true
	value := s.Value.WithAttributesOf(r.object.Versions...)
	b.replaceCurrent(b.draft(value, causal.Change{Kind: causal.KindCheckpoint}, s.Seen), nil)
}

// isBeyondStep reports whether a client with the history seen has read versions that the batch's step
// has not merged.
func (b *Batch) isBeyondStep(seen causal.Dots) bool {
	return b.isStep && !seen.SubsetOf(b.seen)
}

// putBeyondStep defers a write for which isBeyondStep is true, or returns ErrLong.
func (b *Batch) putBeyondStep(w Write, seen causal.Dots) (Receipt, error) {
	resolvesSiblings := w.Token.Kind == causal.TokenSiblings // only one resolution may win
	if resolvesSiblings || !b.shouldDefer(w.Token) {
		return Receipt{}, ErrLong
	}
	receipt, err := b.putDeferred(w, seen, Receipt{token: w.Token, deferred: b.r.Deferred})
	if err != nil { // there is no room, but there will be after the merge
		return Receipt{}, ErrLong
	}
	return receipt, nil
}

// withoutPause keeps replays from pausing until the returned function is called.
func (r *Replayer) withoutPause() (restore func()) {
	pause := r.pause
	r.pause = nil
	return func() { r.pause = pause }
}
