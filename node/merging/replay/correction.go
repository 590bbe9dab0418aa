package replay

import (
	"errors"

	"dynamo/node/merging/replay/internal/fork"
	"dynamo/node/model/causal"
)

// A correction is the write of a revert or a redo. A revert is a reset; see resets.go. A redo is a change from the
// value that was read for it, so it merges with the changes of clients. It must not merge with a write that has
// removed the same damage, which is any reset or redo:
//
//	1000 → two operators each write 100 → merged as -800
//
// Before storage format 7, a revert is such a change too.

// Errors of PutCorrection.
var (
	// ErrCorrected means that the key has a reset or a redo with which the write cannot be merged.
	ErrCorrected = errors.New("a reset or a redo has changed the key")
	// ErrUnmerged means that the write would be a sibling of the writes that its context lacks.
	ErrUnmerged = errors.New("the correction cannot be merged with later writes")
)

// PutCorrection is like Put, but never leaves w as a sibling, and fails if w would add up with a concurrent
// reset or redo. isRedo recognizes the ids of redos. Unless mayMerge is set, it only checks for those, and then
// returns ErrUnmerged.
func (p *Planner) PutCorrection(w Write, isRedo func(causal.WriteID) bool, mayMerge bool) (Planned, error) {
	seen, err := p.replayer.seenBy(w.Token)
	if err != nil {
		return Planned{}, err
	}
	corrected := false
	err = p.replayer.ScanWrites(p.seen.Minus(p.replayer.coveredBy(w.Token, seen)), func(s causal.Summary) {
		_, isRevert := fork.ParseRevertID(s.ID)
		replaces := isRevert || s.Flags.Has(causal.Reset)
		overlaps := s.Flags.Has(causal.Reset) && w.Flags.Has(causal.Reset)
		corrected = corrected || (replaces && !overlaps) || isRedo(s.ID)
	})
	if corrected {
		return Planned{}, ErrCorrected
	}
	if err != nil {
		return Planned{}, err
	}
	if !mayMerge {
		return Planned{}, ErrUnmerged
	}
	checkRoom := p.opts.CheckRoom
	defer func() { p.opts.CheckRoom = checkRoom }()
	p.opts.CheckRoom = func([]causal.Version) error { return ErrUnmerged } // there is no room for any sibling
	return p.Put(w)
}
