package cluster

import (
	"fmt"
	"slices"

	"dynamo/internal/slicesx"
	"dynamo/node/model/ring"
)

// Cancel reverts the unfinished join, leave, replacement, or change of zone or weight of a member.
// lost means that no member can reach the joining node that [View.Joiner] returns for id; that node
// is then removed without transferring its data. Errors wrap ErrUnknown, or ErrConflict if there is
// nothing to cancel.
//
// Cancel never withdraws a ring, because another node may already have retired the preceding ring.
// It only changes the member records, and [State.Place] then adds a ring that moves the data back.
func Cancel(id string, lost bool) Decision {
	return Decision{"cancel", func(c *change) error { return c.cancel(id, lost) }}
}

func (c *change) cancel(id string, lost bool) error {
	m, known := c.old.memberOrFormer(id)
	if !known {
		return fmt.Errorf("node %.64q: %w", id, ErrUnknown)
	}
	previous, placed := c.old.placements[0].entry(id)
	switch {
	case m.joiner():
		return c.cancelJoin(m, lost)
	case m.Status == Leaving:
		return c.cancelLeave(m, lost)
	case m.Status == Up && placed && m.differsFrom(previous):
		if err := c.setPlace(m, previous.Zone, previous.Weight); err != nil {
			return err
		}
		return c.revert(m, Up)
	case m.Cancelled:
		return nil
	case m.Status == Removed:
		return fmt.Errorf("node %s was removed, and a removal is final; it can join again with an empty data directory: %w", id, ErrConflict)
	}
	return fmt.Errorf("node %s is up and has no unfinished change: %w", id, ErrConflict)
}

// cancelJoin takes a joining member out, and restores the member that it was to replace.
func (c *change) cancelJoin(m Member, lost bool) error {
	old, _ := c.old.Member(m.Replaces)
	if old.Status == Leaving && len(c.old.successors(old.ID)) == 1 {
		return c.cancelLeave(old, lost)
	}
	if c.old.Placed(m.ID) && c.old.checkCanLeave(m) != nil {
		for _, other := range c.old.Members {
			if other.Status == Leaving && !other.Cancelled {
				return fmt.Errorf("too few nodes would be left without node %s: cancel the leave of node %s first: %w", m.ID, other.ID, ErrConflict)
			}
		}
	}
	return c.withdraw(m, lost)
}

// cancelLeave restores a leaving member, and takes out the nodes that were to replace it.
func (c *change) cancelLeave(m Member, lost bool) error {
	for _, successor := range c.old.successors(m.ID) {
		if err := c.withdraw(successor, lost && successor.ID == c.old.Joiner(m.ID)); err != nil {
			return err
		}
	}
	// Use Up even if the member has no partitions left. Garbage collection skips a Joining member
	// without partitions, but this member may still store old values.
	return c.revert(m, Up)
}

// withdraw ends the join of m. Once a node is on a ring, it may have the only copy of a write,
// for example as a hint. It must therefore transfer its data first, unless it is lost.
func (c *change) withdraw(m Member, lost bool) error {
	if lost || (m.Status == Joining && !c.old.Placed(m.ID)) {
		return c.revert(m, Removed)
	}
	return c.revert(m, Leaving)
}

func (c *change) revert(m Member, status Status) error {
	m.Status, m.Replaces, m.Cancelled = status, "", true
	return c.decide(m)
}

// joiner reports whether m is joining, or is leaving because its join was cancelled.
func (m Member) joiner() bool { return m.Status == Joining || (m.Status == Leaving && m.Cancelled) }

// successors returns the joining members that replace id.
func (v *View) successors(id string) []Member {
	return slicesx.Without(v.Members, func(m Member) bool {
		return m.Status != Joining || m.Replaces != id
	})
}

// Joiner returns the joining member that has to leave if the change of member id is cancelled. This
// is id itself if it is joining, the node that replaces id if there is one, and otherwise "".
func (v *View) Joiner(id string) string {
	m := v.members[id]
	if m.joiner() {
		return id
	}
	if successors := v.successors(id); m.Status == Leaving && len(successors) > 0 {
		return successors[0].ID
	}
	return ""
}

// reverting reports whether the newest ring still carries out a change that was cancelled.
func (v *View) reverting() bool {
	return slices.ContainsFunc(v.Members, func(m Member) bool {
		onRing := v.Ring.Tokens(m.ID) > 0
		return m.Cancelled && (onRing != (m.Status == Up) || v.Misplaced(m))
	})
}

// earlierHistory returns the history of an older active ring that matches the current members,
// unless the newest ring matches them. After a cancellation, a new ring with this history returns
// each partition to its previous owners. Appending a leave and a join to the newest history would
// assign different partitions.
func (v *View) earlierHistory() ([]ring.Member, bool) {
	if len(v.placements) == 1 || v.matchesMembers(v.newest()) {
		return nil, false
	}
	if i := slices.IndexFunc(v.placements, v.matchesMembers); i >= 0 {
		return slices.Clone(v.placements[i].history), true
	}
	return nil, false
}

// matchesMembers reports whether ring p contains exactly the up and joining members that own
// partitions, with their current zones and weights, and has enough members for the largest N.
func (v *View) matchesMembers(p placement) bool {
	size := 0
	for _, m := range slices.Concat(v.Members, v.Former) {
		entry, onRing := p.entry(m.ID)
		if _, waits := v.unplacedSuccessor(m.ID); waits && v.Ring.Tokens(m.ID) > 0 {
			return false // its partitions are reserved for its successor
		}
		stays := v.Placed(m.ID) && (m.Status == Up || m.Status == Joining)
		if onRing != stays || (onRing && m.differsFrom(entry)) {
			return false
		}
		if onRing {
			size++
		}
	}
	return size >= v.Copies()
}
