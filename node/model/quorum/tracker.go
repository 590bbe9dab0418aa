// Package quorum decides which replicas a request asks and when their replies suffice (Dynamo paper,
// sections 4.5 and 4.6). It has no locks, clocks or I/O.
//
// The caller reports events to a [Tracker]. After each event it sends a request to every target that
// [Tracker.Next] returns, and checks [Tracker.Met] and [Tracker.Done]. This file has the events, and
// count.go has the rules for counting.
package quorum

import (
	"cmp"
	"slices"
)

// Set is a group of primaries, of which Need must acknowledge.
type Set struct {
	Nodes []string
	Need  int
}

// FailureDetector tells which nodes seem to be up. It may be wrong.
type FailureDetector interface {
	Reachable(node string) bool
}

// Plan describes the replicas of a key and the quorum that a request needs.
type Plan struct {
	// Primaries and Fallbacks are in the order in which they are asked.
	Primaries, Fallbacks []string
	// Need is R or W.
	Need int
	// Sets replaces Need while the key is moving to other owners. There is one set for each active
	// combination of ring and N. The request needs a quorum in each, so that it overlaps with the
	// requests of nodes that know only one combination. The first set is the old owners, which have
	// all data.
	Sets []Set
	// Local, if not empty, asks for a local quorum. It has the primaries in the client's zone for each
	// active ring and N. If too few of them are left, a sloppy request uses Need or Sets instead.
	Local []Set
	// Sloppy lets fallback nodes count toward the quorum in place of unavailable primaries.
	Sloppy bool
	// Read distinguishes reads from writes.
	Read     bool
	Detector FailureDetector
}

// Target is the recipient of a request.
type Target struct {
	Node string
	// HintFor is the primary that a fallback replaces. It is empty for a primary.
	HintFor string
}

// Failure is the reason why a node does not count.
type Failure struct {
	Node string
	Err  error
}

type state uint8

const (
	unasked state = iota
	queued        // Next has yet to return it
	pending
	acked
	failed
)

type replica struct {
	Target
	state state
	// unreachable means that the quorum does not wait for this primary. Its reply still counts.
	unreachable bool
}

// Tracker is the state of one read or write. It is not safe for concurrent use.
type Tracker struct {
	plan Plan
	// replicas has the primaries, followed by the fallbacks that have been asked.
	replicas []replica
	failures []Failure
	askedAll bool
	// slow is set once any replica has been reported to Slow.
	slow bool
}

// New returns a tracker that has not asked any replica.
func New(p Plan) Tracker {
	t := Tracker{plan: p, replicas: make([]replica, len(p.Primaries))}
	for i, node := range p.Primaries {
		t.replicas[i] = replica{Target: Target{Node: node}, unreachable: !p.Detector.Reachable(node)}
	}
	return t
}

// find returns nil for a fallback that has not been asked.
func (t *Tracker) find(node string) *replica {
	for i := range t.replicas {
		if t.replicas[i].Node == node {
			return &t.replicas[i]
		}
	}
	return nil
}

// Expect registers a replica that the caller accesses directly, so Next does not return it.
func (t *Tracker) Expect(target Target) {
	if target.HintFor == "" {
		t.find(target.Node).state = pending
	} else {
		t.replicas = append(t.replicas, replica{Target: target, state: pending})
	}
}

// AskQuorum asks just enough reachable primaries for a quorum. If there are too few, it calls
// AskAll.
func (t *Tracker) AskQuorum() {
	sets := t.plan.Sets
	switch {
	case t.Local():
		sets = t.plan.Local
	case sets == nil:
		sets = []Set{t.allPrimaries()}
	}
	incomplete := func(s Set) bool {
		return t.count(s, func(r *replica) bool { return r.state != unasked && r.state != failed }) < s.Need
	}
	// Prefer primaries that serve several sets at once.
	for wanted := len(sets); wanted > 0; wanted-- {
		for i := range t.plan.Primaries {
			r, serves := &t.replicas[i], 0
			if r.state != unasked || r.unreachable {
				continue
			}
			for _, s := range sets {
				if slices.Contains(s.Nodes, r.Node) && incomplete(s) {
					serves++
				}
			}
			if serves >= wanted {
				r.state = queued
			}
		}
	}
	if slices.ContainsFunc(sets, incomplete) {
		t.AskAll()
	}
}

// AskAll asks the remaining primaries. A sloppy request replaces unreachable ones with reachable
// fallbacks, as far as there are any.
func (t *Tracker) AskAll() {
	if t.askedAll {
		return
	}
	t.askedAll = true
	for i := range t.plan.Primaries {
		r := t.replicas[i]
		if r.state != unasked {
			continue
		}
		replaced := false
		if r.unreachable {
			replaced = t.hasFallback(r.Node) || (t.plan.Sloppy && t.askFallback(r.Node, true))
		}
		if !replaced {
			t.replicas[i].state = queued
		}
	}
}

// AskAgain repeats the request to a node that has replied. It does not count until its next Ack.
func (t *Tracker) AskAgain(node string) { t.find(node).state = queued }

// Next returns a target to which the caller must now send a request.
func (t *Tracker) Next() (Target, bool) {
	for i := range t.replicas {
		if r := &t.replicas[i]; r.state == queued {
			r.state = pending
			return r.Target, true
		}
	}
	return Target{}, false
}

// Ack records that a node has stored the write, or has supplied its object to a read.
func (t *Tracker) Ack(node string) {
	if r := t.find(node); r.state == pending {
		r.state = acked
	}
}

// Exclude records that a node's reply must not count toward the quorum, and asks the remaining
// primaries. Unlike Fail, it does not ask a fallback in the node's place.
func (t *Tracker) Exclude(node string, err error) {
	if r := t.find(node); r.state == pending {
		r.state = failed
		t.failures = append(t.failures, Failure{node, err})
		t.AskAll()
	}
}

// Fail records that a request has failed, and asks a fallback instead.
func (t *Tracker) Fail(node string, err error) {
	if t.find(node).state == pending {
		t.Exclude(node, err)
		t.replace(node)
	}
}

// Slow records that a node has exceeded its hedge delay, and asks a fallback as well.
func (t *Tracker) Slow(node string) {
	t.slow = true
	t.AskAll()
	t.replace(node)
}

// Unreachable records that the failure detector now considers a node down. From then on, a fallback
// may count in its place.
func (t *Tracker) Unreachable(node string) { t.find(node).unreachable = true }

// Expire fails all outstanding requests, and asks no further nodes.
func (t *Tracker) Expire(err error) {
	t.askedAll = true
	for i := range t.replicas {
		if r := &t.replicas[i]; r.outstanding() {
			r.state = failed
			t.failures = append(t.failures, Failure{r.Node, err})
		}
	}
}

func (r *replica) outstanding() bool { return r.state == queued || r.state == pending }

// Done reports whether no request is outstanding.
func (t *Tracker) Done() bool {
	return !slices.ContainsFunc(t.replicas, func(r replica) bool { return r.outstanding() })
}

// Expecting reports whether a request is outstanding to a node that does not seem to be down.
func (t *Tracker) Expecting() bool {
	return slices.ContainsFunc(t.replicas, func(r replica) bool { return r.outstanding() && t.plan.Detector.Reachable(r.Node) })
}

// Failures returns the errors so far, oldest first.
func (t *Tracker) Failures() []Failure { return t.failures }

// replace asks another node in place of one that has failed or is slow. Because the failure detector
// may be wrong, nodes that seem unreachable are the last resort.
func (t *Tracker) replace(node string) {
	primary := cmp.Or(t.find(node).HintFor, node)
	covered := func(r replica) bool { return r.state == acked && cmp.Or(r.HintFor, r.Node) == primary }
	if (node == primary && t.hasFallback(primary)) || slices.ContainsFunc(t.replicas, covered) {
		return
	}
	if t.askFallback(primary, true) || (t.plan.Sloppy && t.askFallback(primary, false)) {
		return
	}
	if r := t.find(primary); r.state == unasked {
		r.state = queued
	}
}

func (t *Tracker) hasFallback(primary string) bool {
	return slices.ContainsFunc(t.replicas, func(r replica) bool { return r.HintFor == primary })
}

// askFallback asks the first unused fallback and reports whether there was one.
func (t *Tracker) askFallback(primary string, onlyReachable bool) bool {
	for _, node := range t.plan.Fallbacks {
		if t.find(node) == nil && (!onlyReachable || t.plan.Detector.Reachable(node)) {
			t.replicas = append(t.replicas, replica{Target: Target{node, primary}, state: queued})
			return true
		}
	}
	return false
}
