package mutant

// Later is the former name of NextBoot.
//
// Deprecated: Use [NextBoot].
func Later() uint64 { return NextBoot() }
