package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"dynamo/internal/slicesx"
	"dynamo/node/config"
	"dynamo/node/model/ring"
)

// Only administrators change the membership, by a command or by the setting auto_join
// (Dynamo paper, section 4.8.1). A change has four steps, and any node can perform the next one:
//
// 1. Decide sets the member's status.
// 2. Place adds a ring for the new membership.
// 3. Retire deactivates the older rings once the new owners have all data.
// 4. Finish marks joining members as up and leaving members as removed.

// Decision is an idempotent membership change requested by an administrator.
type Decision struct {
	name string
	do   func(c *change) error
}

// Decide applies a decision. Depending on d, errors wrap ErrConflict, ErrUnknown or ErrInvalid.
func (s *State) Decide(ctx context.Context, d Decision) (*View, error) {
	v, err := s.applyAndBroadcast(ctx, d.do)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", d.name, err)
	}
	return v, nil
}

// Preview returns the view or error that Decide would return, without changing anything.
func (s *State) Preview(d Decision) (*View, error) {
	c := s.newChange()
	if err := d.do(c); err != nil {
		return nil, fmt.Errorf("%s: %w", d.name, err)
	}
	return c.result()
}

// Checked returns a decision that fails if check rejects the effect of d. No other change on this
// node can come between the check and the decision, so check must not block.
func (d Decision) Checked(check func(before, after *View) error) Decision {
	return Decision{d.name, func(c *change) error {
		if err := d.do(c); err != nil {
			return err
		}
		after, err := c.result()
		if err != nil {
			return err
		}
		return check(c.old, after)
	}}
}

// Then returns a decision that makes both d and next, or neither. next sees the effect of d.
func (d Decision) Then(next Decision) Decision {
	return Decision{d.name, func(c *change) error {
		if err := d.do(c); err != nil {
			return err
		}
		between, err := c.result()
		if err != nil {
			return err
		}
		rest := &change{self: c.self, now: c.now, old: between}
		if err := next.do(rest); err != nil {
			return err
		}
		if rest.next != nil {
			c.next = rest.next
		}
		return nil
	}}
}

// result returns the view that committing c would produce.
func (c *change) result() (*View, error) {
	if c.next == nil {
		return c.old, nil
	}
	doc := c.old.doc
	doc.records = c.next
	return newView(doc, c.old)
}

// Join adds a member, or updates the zone and weight of an existing one. The node receives
// partitions once it is running. If m.Replaces is set, it receives that member's partitions, and
// that member leaves, or is removed immediately if lost is set. Errors wrap ErrInvalid, or
// ErrConflict if the ID or an address is taken or m.Replaces is not a member.
//
// Joining a leaving member cancels its leave; lost then has the same meaning as for [Cancel].
func Join(m Member, lost bool) Decision {
	return Decision{"join", func(c *change) error { return c.join(m, lost) }}
}

// Leave decommissions a member: it transfers its data and is then removed. Errors wrap ErrUnknown
// if there is no such member, or ErrConflict if fewer than N members would remain for a keyspace.
func Leave(id string) Decision {
	return Decision{"leave", func(c *change) error { return c.leaveOrRemove(id, Leaving) }}
}

// Remove removes a permanently lost member. The other nodes reject it from then on and restore its
// replicas from their own. Errors are as for Leave.
func Remove(id string) Decision {
	return Decision{"remove", func(c *change) error { return c.leaveOrRemove(id, Removed) }}
}

func (c *change) join(m Member, lost bool) error {
	was, known := c.old.memberOrFormer(m.ID)
	m.Status, m.Joined, m.Life = Joining, was.Joined, was.Life
	if !m.valid() || !validPlace(m.Zone, m.Weight) {
		return fmt.Errorf("node %.64q: %w: an id, a zone and a weight of 1 to %d are required", m.ID, ErrInvalid, ring.MaxWeight)
	}
	if known && was.Status != Removed {
		return c.joinExisting(was, m, lost)
	}
	if known {
		m.Life++
	}
	if err := c.old.checkCanJoin(m, lost); err != nil {
		return err
	}
	if c.old.Placed(m.ID) {
		// The ID is still on a ring, so the node is refilled like a member with a new disk. Its
		// record keeps the old zone and weight, because the first ring is computed from them.
		if m.Replaces != "" {
			return fmt.Errorf("node %s still owns partitions and cannot replace another node: join it instead: %w", m.ID, ErrConflict)
		}
		if err := c.setPlace(m, m.Zone, m.Weight); err != nil {
			return err
		}
		m.Zone, m.Weight = was.body().Zone, was.body().Weight
	}
	if m.Replaces != "" {
		if err := c.replace(m.Replaces, lost); err != nil {
			return err
		}
	}
	return c.decide(m)
}

// joinExisting handles a join of a current member: a retry, a new zone or weight, or the
// cancellation of a leave.
func (c *change) joinExisting(was, m Member, lost bool) error {
	old, present := c.old.Member(m.Replaces)
	switch {
	case was.Status == Leaving && m.Replaces != "":
		return fmt.Errorf("node %s is leaving the cluster: %w", m.ID, ErrConflict)
	case !slices.Equal(was.addresses(), m.addresses()):
		return fmt.Errorf("node %s is already a member, with http %s, peer %s and gossip %s: %w", m.ID, was.HTTP, was.Peer, was.Gossip, ErrConflict)
	case present && old.Status != Leaving:
		return fmt.Errorf("node %s is already a member and cannot replace node %s: decommission that one, or remove it if it is lost: %w", m.ID, old.ID, ErrConflict)
	}
	updated := was.Zone != m.Zone || was.Weight != m.Weight
	if updated {
		if err := c.setPlace(was, m.Zone, m.Weight); err != nil {
			return err
		}
	}
	switch {
	case was.Status == Leaving:
		return c.cancelLeave(was, lost)
	case updated && was.Cancelled:
		was.Cancelled = false
		return c.decide(was)
	}
	return nil
}

func (c *change) setPlace(m Member, zone string, weight int) error {
	return c.put(placeKey(m.ID), placeBody{ID: m.ID, Zone: zone, Weight: weight, Life: m.Life})
}

// addresses returns the member's addresses in canonical form.
func (m Member) addresses() []string {
	return []string{config.CanonicalAddress(m.HTTP), config.CanonicalAddress(m.Peer), config.CanonicalAddress(m.Gossip)}
}

// replace marks a replaced member as leaving, or as removed if it is lost.
func (c *change) replace(id string, lost bool) error {
	old, ok := c.old.memberOrFormer(id)
	switch {
	case !ok || (old.Status == Removed && !c.old.Placed(id)):
		return fmt.Errorf("the node to replace, %.64q, is not a member: %w", id, ErrConflict)
	case old.Status == Removed:
		return nil
	case lost:
		old.Status = Removed
	default:
		old.Status = Leaving
	}
	old.Cancelled = false
	return c.decide(old)
}

// checkCanJoin fails if an address of m is taken or if there would be more members than partitions.
// A lost member that m replaces does not count.
func (v *View) checkCanJoin(m Member, lost bool) error {
	others := slicesx.Without(v.Members, func(o Member) bool { return lost && o.ID == m.Replaces })
	if len(others) >= v.Ring.Q() {
		return fmt.Errorf("node %s: a cluster with %d partitions cannot have more than %d nodes: %w", m.ID, v.Ring.Q(), len(v.Members), ErrConflict)
	}
	for _, o := range others {
		for _, a := range m.addresses() {
			if o.ID != m.ID && slices.Contains(o.addresses(), a) {
				return fmt.Errorf("node %s: the address %s belongs to node %s: %w", m.ID, a, o.ID, ErrConflict)
			}
		}
	}
	return nil
}

func (c *change) leaveOrRemove(id string, status Status) error {
	m, known := c.old.memberOrFormer(id)
	switch {
	case !known:
		return fmt.Errorf("node %.64q: %w", id, ErrUnknown)
	case m.Status == Removed, m.Status == status:
		return nil
	case m.Status == Joining && !c.old.Placed(id):
		return c.cancelJoin(m, false)
	}
	if err := c.old.checkCanLeave(m); err != nil {
		return err
	}
	m.Status, m.Cancelled = status, false
	return c.decide(m)
}

// checkCanLeave fails if fewer than N members would remain for some keyspace.
func (v *View) checkCanLeave(gone Member) error {
	if gone.Status == Leaving {
		return nil // this check already passed when the member started leaving
	}
	left := 0
	for _, m := range v.Members {
		if m.ID != gone.ID && (m.Status == Up || m.Status == Joining) {
			left++
		}
	}
	for _, k := range v.present {
		if k.N > left {
			return fmt.Errorf("keyspace %s has %d replicas of each key, but only %d nodes would be left: replace node %s, or add another node first: %w", k.Name, k.N, left, gone.ID, ErrConflict)
		}
	}
	return nil
}

func (v *View) memberOrFormer(id string) (Member, bool) {
	if m, ok := v.members[id]; ok {
		return m, true
	}
	i := slices.IndexFunc(v.Former, func(m Member) bool { return m.ID == id })
	if i < 0 {
		return Member{}, false
	}
	return v.Former[i], true
}

// removalLead is added to the version of a removal, so that it outranks the commands that a node
// accepted for the same member before it learned of the removal.
const removalLead = 100

// decide writes a member record on behalf of an administrator.
func (c *change) decide(m Member) error {
	key := memberKey(m.ID)
	if was, known := c.old.memberOrFormer(m.ID); !known || was.Status != m.Status {
		m.Decided = c.now
	}
	if m.Status == Removed && c.old.Placed(m.ID) {
		c.recordLoss(m.ID)
	}
	if err := c.putWithPriority(key, m.body()); err != nil {
		return err
	}
	if r, written := c.next[key]; written && m.Status == Removed {
		r.version += removalLead
		c.next[key] = r
	}
	return nil
}

// putWithPriority is like put but skips a version, so that an administrator's change wins over a
// concurrent automatic step on another node.
func (c *change) putWithPriority(key string, body any) error {
	if err := c.put(key, body); err != nil {
		return err
	}
	if r := c.next[key]; r.version > c.old.doc.records[key].version {
		r.version++
		c.next[key] = r
	}
	return nil
}

// Place adds a ring if the newest one does not match the membership, and reports whether it did. A
// joining member is placed only once running returns true for it. While partitions are moving, only
// a removal or a cancellation adds another ring.
func (s *State) Place(ctx context.Context, running func(id string) bool) (bool, error) {
	answers := make(map[string]bool)
	_, due := s.View().nextRing(func(id string) bool {
		answers[id] = running(id)
		return answers[id]
	})
	if !due {
		return false, nil
	}
	placed := false
	_, err := s.applyAndBroadcast(ctx, func(c *change) error {
		// Use the cached answers. Contacting a node may admit it, which needs the lock held here.
		history, due := c.old.nextRing(func(id string) bool { return answers[id] })
		if !due {
			return nil
		}
		if _, err := c.old.RingOf(history); err != nil {
			return err
		}
		placed = true
		return c.put(ringKey(c.old.newest().number+1, c.self), newRingBody(history))
	})
	if err != nil {
		return false, fmt.Errorf("place members: %w", err)
	}
	return placed, nil
}

func newRingBody(history []ring.Member) ringBody {
	var b ringBody
	for _, m := range history {
		b.Members = append(b.Members, ringEntry(m))
	}
	return b
}

func (v *View) nextRing(running func(id string) bool) ([]ring.Member, bool) {
	lost := slices.ContainsFunc(v.Former, func(m Member) bool { return v.Ring.Tokens(m.ID) > 0 })
	if v.Moving() && !lost && !v.reverting() {
		return nil, false
	}
	return v.TargetHistory(running)
}

// TargetHistory returns the ring history for the target membership, and whether it differs from that of
// the newest ring.
func (v *View) TargetHistory(running func(id string) bool) ([]ring.Member, bool) {
	if history, ok := v.earlierHistory(); ok {
		return history, true
	}
	history := slices.Clone(v.newest().history)
	order := uint64(0)
	for _, m := range history {
		order = max(order, m.Joined, m.Left)
	}
	changed := false
	join := func(m Member) {
		history, changed = append(history, ring.Member{ID: m.ID, Zone: m.Zone, Weight: m.Weight, Joined: order}), true
	}
	successors := make(map[string]bool)
	present := v.placeable(running)
	spare := len(present) - v.Copies()
	for _, m := range slices.Concat(v.Members, v.Former) {
		if (m.Status != Leaving && m.Status != Removed) || v.Ring.Tokens(m.ID) == 0 {
			continue
		}
		successor, replaced := v.unplacedSuccessor(m.ID)
		awaitsSuccessor := replaced && !present[successor.ID]
		awaitsMoreNodes := !replaced && spare < 0
		if awaitsSuccessor || awaitsMoreNodes {
			spare++ // keep it until its successor, or enough other nodes, have joined
			continue
		}
		order++
		i := slices.IndexFunc(history, func(h ring.Member) bool { return h.ID == m.ID && h.Left == 0 })
		history[i].Left, changed = order, true
		if replaced {
			join(successor)
			successors[successor.ID] = true
		}
	}
	for _, m := range v.Members {
		if i := v.misplaced(m); i >= 0 && present[m.ID] {
			order++ // the member replaces itself, so only the difference in its share moves
			history[i].Left = order
			join(m)
		}
		if present[m.ID] && v.Ring.Tokens(m.ID) == 0 && !successors[m.ID] {
			order++
			join(m)
		}
	}
	return history, changed
}

// misplaced returns the index of m in the newest ring's history if that entry has an outdated zone
// or weight, and -1 otherwise.
func (v *View) misplaced(m Member) int {
	return slices.IndexFunc(v.newest().history, func(h ring.Member) bool {
		return h.ID == m.ID && h.Left == 0 && m.differsFrom(h)
	})
}

// differsFrom reports whether m was given a different zone or weight than its entry in a ring has.
func (m Member) differsFrom(h ring.Member) bool {
	return m.original.Weight > 0 && (h.Zone != m.Zone || h.Weight != m.Weight)
}

// Misplaced reports whether the newest ring has an outdated zone or weight for m.
func (v *View) Misplaced(m Member) bool { return v.misplaced(m) >= 0 }

// body returns m as stored in its member record, without the overrides of a place record.
func (m Member) body() Member {
	if m.original.Weight > 0 {
		m.Zone, m.Weight = m.original.Zone, m.original.Weight
	}
	return m
}

// placeable returns the up and joining members that own partitions or are running.
func (v *View) placeable(running func(id string) bool) map[string]bool {
	present := make(map[string]bool)
	for _, m := range v.Members {
		stays := m.Status == Up || m.Status == Joining
		if stays && (v.Ring.Tokens(m.ID) > 0 || running(m.ID)) {
			present[m.ID] = true
		}
	}
	return present
}

// NumStayingOwners returns the number of members that own partitions and are not leaving.
func (v *View) NumStayingOwners() int { return len(v.placeable(func(string) bool { return false })) }

// TooFewMembers reports whether [View.NumStayingOwners] is less than the N of some keyspace.
func (v *View) TooFewMembers() bool { return v.NumStayingOwners() < v.Copies() }

// Copies returns the largest N of all keyspaces, or 0 if there are none.
func (v *View) Copies() int {
	maxN := 0
	for _, k := range v.present {
		maxN = max(maxN, k.N)
	}
	return maxN
}

// unplacedSuccessor returns a joining member that replaces id and has no partitions yet.
func (v *View) unplacedSuccessor(id string) (Member, bool) {
	i := slices.IndexFunc(v.Members, func(m Member) bool {
		return m.Replaces == id && m.Status == Joining && v.Ring.Tokens(m.ID) == 0
	})
	if i < 0 {
		return Member{}, false
	}
	return v.Members[i], true
}

// RingOf returns the ring of a history that TargetHistory returned.
func (v *View) RingOf(history []ring.Member) (*ring.Ring, error) {
	r, err := ring.New(v.Ring.Q(), history)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	return r, nil
}

// Retire deactivates all rings but the newest, and each superseded N. It is a no-op unless rings
// still equals [View.Rings]. The caller must have verified that every member activated these rings
// and finished all earlier requests, and that all owners have since received the others' data.
func (s *State) Retire(ctx context.Context, rings string) error {
	_, err := s.applyAndBroadcast(ctx, func(c *change) error {
		if c.old.Rings() != rings || !c.old.Moving() {
			return nil
		}
		if err := c.finishResizes(); err != nil || len(c.old.placements) == 1 {
			return err
		}
		newest := c.old.newest()
		body, err := json.Marshal(floorBody{Ring: newest.id})
		if err != nil {
			return err
		}
		// The floor record names the oldest active ring. Its version is the ring number, so a join
		// always keeps the later ring, whichever node wrote the record.
		c.write(kindFloor, record{version: newest.number, body: body})
		for _, p := range c.old.placements[:len(c.old.placements)-1] {
			if p.id != "" {
				c.write(p.id, record{version: 2, body: []byte("{}")})
			}
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("retire rings: %w", err)
	}
	return nil
}

// Finish completes membership changes once a single ring is active. Joining members that own
// partitions become Up. Leaving members become Removed if drained reports that they store no data.
func (s *State) Finish(ctx context.Context, drained func(id string) bool) error {
	done := func(v *View, m Member) (Member, bool) {
		switch placed := v.Ring.Tokens(m.ID) > 0; {
		case m.Status == Joining && placed:
			m.Status, m.Replaces = Up, ""
		case m.Status == Leaving && !placed && drained(m.ID):
			m.Status = Removed
		default:
			return m, false
		}
		return m, true
	}
	var next []Member
	v := s.View()
	if !v.Moving() {
		for _, m := range v.Members {
			if m, ok := done(v, m); ok {
				next = append(next, m)
			}
		}
	}
	if len(next) == 0 {
		return nil
	}
	_, err := s.applyAndBroadcast(ctx, func(c *change) error {
		for _, m := range next {
			if c.old.Rings() != v.Rings() || c.old.members[m.ID] != v.members[m.ID] {
				continue // changed while drained was running, for example by a cancellation
			}
			if err := c.put(memberKey(m.ID), m.body()); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("finish membership change: %w", err)
	}
	return nil
}

// NewMember returns the member for a node of the cluster file.
func NewMember(n config.Node) Member {
	return Member{ID: n.ID, Zone: n.Zone, Weight: n.Weight, HTTP: n.HTTP, Peer: n.Peer, Gossip: n.Gossip}
}
