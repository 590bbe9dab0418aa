package replay

import "slices"

// Of two replacements with the same time, the one with the greater dot wins. But a draft gets its dot only when it is
// stored, after its merge. That merge could choose one winner and later merges the other, whose value they would then
// subtract although it was never added. So a draft gets a time that none of its rivals has.

// timeWithoutTie returns the time to store with the draft v.
func (p *Planner) timeWithoutTie(v version) uint64 {
	ms := v.TimeMs
	if !p.opts.Merge || !v.isReset() || v.Deleted {
		return ms
	}
	rivals, _ := p.replayer.resetsOutside(p.seen, v.seen.Minus(v.Label)) // the merge fails too if it needs them
	for slices.ContainsFunc(rivals, func(rival version) bool { return rival.TimeMs == ms }) {
		ms++
	}
	return ms
}
