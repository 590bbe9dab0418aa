package quorum

import "slices"

// Met reports whether the acknowledgements so far are a quorum.
func (t *Tracker) Met() bool {
	have, need := t.Progress()
	return have >= need
}

// Majority returns the smallest majority of n.
func Majority(n int) int { return n/2 + 1 }

// OverlapsMajority returns the smallest number of n replicas that overlaps every majority of them.
func OverlapsMajority(n int) int { return n - Majority(n) + 1 }

// Progress returns the number of acknowledgements that count and the number required. If the
// request needs a quorum in several sets, the numbers are for the set furthest from its quorum.
func (t *Tracker) Progress() (have, need int) {
	if t.Local() {
		return t.weakest(0, t.plan.Local...)
	}
	fallbacks := 0
	if t.plan.Sloppy {
		fallbacks = t.ackedOutside(t.allPrimaries())
	}
	exhausted := t.askedAll && t.Done()
	// While a key is moving, a sloppy request does not wait for slow owners.
	relaxed := t.plan.Sloppy && (t.slow || exhausted)
	switch {
	case t.plan.Sets == nil, relaxed && !t.plan.Read:
		return t.weakest(fallbacks, t.allPrimaries())
	case !relaxed:
		return t.weakest(fallbacks, t.plan.Sets...)
	case exhausted:
		// The new owners have only part of the data. With no other node left to ask, they count like
		// fallbacks.
		fallbacks = t.ackedOutside(t.plan.Sets[0])
	}
	return t.weakest(fallbacks, t.plan.Sets[0])
}

// Local reports whether the request is still aiming for a quorum in the client's zone. A sloppy
// request switches to the cluster-wide quorum when too few local primaries can still reply.
func (t *Tracker) Local() bool {
	for _, s := range t.plan.Local {
		if t.plan.Sloppy && t.count(s, isAcked)+t.count(s, isAwaited) < s.Need {
			return false
		}
	}
	return len(t.plan.Local) > 0
}

// Authoritative reports whether a primary with all data has acknowledged. Only then can a read
// conclude that a key does not exist: fallbacks and new owners hold just a part of the writes.
func (t *Tracker) Authoritative() bool {
	if t.plan.Sets != nil {
		return t.count(t.plan.Sets[0], isAcked) > 0
	}
	return t.count(t.allPrimaries(), isAcked) > 0
}

// ExpectsMajority reports whether a majority of the primaries will get a write, directly or by a hint, if all
// nodes that seem to be up acknowledge it.
func (t *Tracker) ExpectsMajority() bool {
	isExpected := func(r *replica) bool { return isAcked(r) || (r.outstanding() && t.plan.Detector.Reachable(r.Node)) }
	expected := t.count(t.allPrimaries(), func(primary *replica) bool { return t.isServed(primary.Node, isExpected) })
	// While a key is moving, the missing primaries may all be in one set.
	smallest := len(t.plan.Primaries)
	for _, s := range t.plan.Sets {
		smallest = min(smallest, len(s.Nodes))
	}
	missing := len(t.plan.Primaries) - expected
	return 2*missing < smallest
}

// Unacknowledged returns the primaries for which neither they nor a fallback have acknowledged a write.
func (t *Tracker) Unacknowledged() []string {
	return slices.DeleteFunc(slices.Clone(t.plan.Primaries), func(node string) bool { return t.isServed(node, isAcked) })
}

// isServed reports whether a primary or one of its fallbacks matches.
func (t *Tracker) isServed(primary string, match func(*replica) bool) bool {
	for i := range t.replicas {
		if r := &t.replicas[i]; (r.Node == primary || r.HintFor == primary) && match(r) {
			return true
		}
	}
	return false
}

// weakest implements Progress for the given sets. A fallback takes the place of a failed or
// unreachable primary, but never of one that may still reply, however long that takes:
//
//	n1 writes, and n2 and n3 are far away. If the hint on n4 counted, n1 and n4 would make W = 2.
//	A read of n2 and n3 would then miss the write although R + W > N.
func (t *Tracker) weakest(fallbacks int, sets ...Set) (have, need int) {
	for i, s := range sets {
		n := t.count(s, isAcked)
		if fallbacks > 0 {
			vacant := max(s.Need-n-t.count(s, isAwaited), 0)
			n += min(fallbacks, vacant)
		}
		if i == 0 || s.Need-n > need-have {
			have, need = n, s.Need
		}
	}
	return have, need
}

func (t *Tracker) allPrimaries() Set { return Set{t.plan.Primaries, t.plan.Need} }

func isAcked(r *replica) bool   { return r.state == acked }
func isAwaited(r *replica) bool { return r.state != acked && r.state != failed && !r.unreachable }

// count returns the number of primaries in s that match.
func (t *Tracker) count(s Set, match func(*replica) bool) (n int) {
	for i := range t.plan.Primaries {
		if r := &t.replicas[i]; match(r) && slices.Contains(s.Nodes, r.Node) {
			n++
		}
	}
	return n
}

func (t *Tracker) ackedOutside(s Set) (n int) {
	for i := range t.replicas {
		if r := &t.replicas[i]; isAcked(r) && !slices.Contains(s.Nodes, r.Node) {
			n++
		}
	}
	return n
}
