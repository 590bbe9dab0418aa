package conflict

// WhyKept is the former name of NoCollapseReason.
//
// Deprecated: Use [Policy.NoCollapseReason].
func (p Policy) WhyKept() string { return p.NoCollapseReason() }

// Keeper is the former name of QuarantineStore.
//
// Deprecated: Use [QuarantineStore].
type Keeper = QuarantineStore

// Condemn is the former name of ForceQuarantine.
//
// Deprecated: Use [Merger.ForceQuarantine].
func (s *Merger) Condemn(p Policy, code, reason string) error {
	return s.ForceQuarantine(p, code, reason)
}
