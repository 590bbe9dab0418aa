package quorum

// Count returns the number of nodes of s for which counts is true.
func (s Set) Count(counts func(node string) bool) (n int) {
	for _, node := range s.Nodes {
		if counts(node) {
			n++
		}
	}
	return n
}

// Covered reports whether enough nodes of every set count. If not, it returns the first set that has too
// few. It serves requests that ask all nodes at once, and therefore need no Tracker.
func Covered(sets []Set, counts func(node string) bool) (short Set, ok bool) {
	for _, s := range sets {
		if s.Count(counts) < s.Need {
			return s, false
		}
	}
	return Set{}, true
}
