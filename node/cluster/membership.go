package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"dynamo/node/config"
	"dynamo/node/ring"
)

// The membership is changed by administrators only (Dynamo paper, section 4.8.1): they say what is to be, and the nodes take
// one step after the other towards it, whoever is there to take it. A Decision changes the status of a member; Place makes the
// ring that follows from it; Retire gives up the rings before it, once the new owners hold what the old ones did; Finish says
// who is a full member then, and who is none.

// Decision is what an administrator wants of the membership. Decisions are idempotent.
type Decision struct {
	name string
	do   func(c *change) error
}

// Decide carries a decision out. Errors wrap ErrConflict, ErrUnknown and ErrInvalid, as the decision says.
func (s *State) Decide(ctx context.Context, d Decision) (*View, error) {
	v, err := s.applyEverywhere(ctx, d.do)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", d.name, err)
	}
	return v, nil
}

// Preview returns what the metadata would be after a decision, and changes nothing. Errors are those of Decide.
func (s *State) Preview(d Decision) (*View, error) {
	c := s.change()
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

// result returns the view that committing c would produce.
func (c *change) result() (*View, error) {
	if c.next == nil {
		return c.old, nil
	}
	doc := c.old.doc
	doc.records = c.next
	return newView(doc, c.old)
}

// Join makes a node a member, or says once more that it is to be one. A member that has another zone or weight by now gets its new share
// of the partitions. It takes over partitions once it runs: those of m.Replaces
// if that is given, whose member leaves then, or is removed at once if it is lost. Errors wrap ErrConflict if another member has
// the id or an address of it, or if the one to replace is no member; and ErrInvalid.
//
// Joining a leaving member cancels its leave; lost then has the same meaning as for [Cancel].
func Join(m Member, lost bool) Decision {
	return Decision{"join", func(c *change) error { return c.join(m, lost) }}
}

// Leave has a member hand over all that it holds and go. Errors wrap ErrUnknown if there is no such member, and ErrConflict if
// too few would be left for the copies of a keyspace.
func Leave(id string) Decision {
	return Decision{"leave", func(c *change) error { return c.part(id, Leaving) }}
}

// Remove takes a member out that is gone for good: nobody talks to it any more, and the others make up its copies from their
// own. Errors are as for Leave.
func Remove(id string) Decision {
	return Decision{"remove", func(c *change) error { return c.part(id, Removed) }}
}

func (c *change) join(m Member, lost bool) error {
	was, known := c.old.anyone(m.ID)
	m.Status, m.Joined, m.Life = Joining, was.Joined, was.Life
	if !m.check() || !validPlace(m.Zone, m.Weight) {
		return fmt.Errorf("node %.64q: %w: it wants an id, a zone, and a weight of 1 to %d", m.ID, ErrInvalid, ring.MaxWeight)
	}
	if known && was.Status != Removed {
		return c.again(was, m, lost)
	}
	if known {
		m.Life++
	}
	if err := c.old.free(m, lost); err != nil {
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

// again accepts that a member is to join as it did already, or with another zone or weight.
func (c *change) again(was, m Member, lost bool) error {
	old, there := c.old.Member(m.Replaces)
	switch {
	case was.Status == Leaving && m.Replaces != "":
		return fmt.Errorf("node %s is leaving the cluster: %w", m.ID, ErrConflict)
	case !slices.Equal(was.addresses(), m.addresses()):
		return fmt.Errorf("node %s is already a member, with http %s, peer %s and gossip %s: %w", m.ID, was.HTTP, was.Peer, was.Gossip, ErrConflict)
	case there && old.Status != Leaving:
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

// addresses of a member, equal ones written equally.
func (m Member) addresses() []string {
	return []string{config.CanonicalAddress(m.HTTP), config.CanonicalAddress(m.Peer), config.CanonicalAddress(m.Gossip)}
}

// replace has a member go whose partitions wait for another node.
func (c *change) replace(id string, lost bool) error {
	old, ok := c.old.anyone(id)
	switch {
	case !ok || old.Status == Removed && !c.old.Placed(id):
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

// free refuses a member with an address that another one has, and one more than there are partitions.
// A lost member that m replaces does not count.
func (v *View) free(m Member, lost bool) error {
	others := slices.DeleteFunc(slices.Clone(v.Members), func(o Member) bool { return lost && o.ID == m.Replaces })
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

func (c *change) part(id string, status Status) error {
	m, known := c.old.anyone(id)
	switch {
	case !known:
		return fmt.Errorf("node %.64q: %w", id, ErrUnknown)
	case m.Status == Removed, m.Status == status:
		return nil
	case m.Status == Joining && !c.old.Placed(id):
		return c.cancelJoin(m, false)
	}
	if err := c.old.spares(m); err != nil {
		return err
	}
	m.Status, m.Cancelled = status, false
	return c.decide(m)
}

// spares refuses to let a member go if too few would be left for the copies of a keyspace.
func (v *View) spares(gone Member) error {
	if gone.Status == Leaving {
		return nil // that was decided before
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

// anyone returns a member, or a former one.
func (v *View) anyone(id string) (Member, bool) {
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

// decide writes a member as an administrator wants it.
func (c *change) decide(m Member) error {
	key := memberKey(m.ID)
	if was, known := c.old.anyone(m.ID); !known || was.Status != m.Status {
		m.Decided = c.now
	}
	if m.Status == Removed && c.old.Placed(m.ID) {
		c.recordLoss(m.ID)
	}
	if err := c.prevail(key, m.body()); err != nil {
		return err
	}
	if r, written := c.next[key]; written && m.Status == Removed {
		r.version += removalLead
		c.next[key] = r
	}
	return nil
}

// prevail is put for what an administrator wants: it counts for more than a step that a node takes meanwhile without having heard
// of it.
func (c *change) prevail(key string, body any) error {
	if err := c.put(key, body); err != nil {
		return err
	}
	if r := c.next[key]; r.version > c.old.doc.records[key].version {
		r.version++
		c.next[key] = r
	}
	return nil
}

// Place puts a ring in force that has the members as they ought to be; false if the newest one does. Those that join are placed
// once heard says that they run. While partitions move, only a removal or a cancellation adds another ring.
func (s *State) Place(ctx context.Context, heard func(id string) bool) (bool, error) {
	answers := make(map[string]bool)
	_, due := s.View().due(func(id string) bool {
		answers[id] = heard(id)
		return answers[id]
	})
	if !due {
		return false, nil
	}
	placed := false
	_, err := s.applyEverywhere(ctx, func(c *change) error {
		// Nobody is asked in here: whoever answers may have to be admitted first, which is a change as well.
		history, due := c.old.due(func(id string) bool { return answers[id] })
		if !due {
			return nil
		}
		if _, err := c.old.RingOf(history); err != nil {
			return err
		}
		placed = true
		return c.put(ringKey(c.old.newest().number+1, c.self), bodyOf(history))
	})
	if err != nil {
		return false, fmt.Errorf("place members: %w", err)
	}
	return placed, nil
}

func bodyOf(history []ring.Member) ringBody {
	var b ringBody
	for _, m := range history {
		b.Members = append(b.Members, placed{ID: m.ID, Zone: m.Zone, Weight: m.Weight, Joined: m.Joined, Left: m.Left})
	}
	return b
}

func (v *View) due(heard func(id string) bool) ([]ring.Member, bool) {
	lost := slices.ContainsFunc(v.Former, func(m Member) bool { return v.Ring.Tokens(m.ID) > 0 })
	if v.Moving() && !lost && !v.reverting() {
		return nil, false
	}
	return v.Wanted(heard)
}

// Wanted returns the history of the ring that has the members as they ought to be, and whether that differs from the newest
// ring.
func (v *View) Wanted(heard func(id string) bool) ([]ring.Member, bool) {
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
	heirs := make(map[string]bool)
	there := v.there(heard)
	spare := len(there) - v.Copies()
	for _, m := range slices.Concat(v.Members, v.Former) {
		if m.Status != Leaving && m.Status != Removed || v.Ring.Tokens(m.ID) == 0 {
			continue
		}
		heir, replaced := v.heir(m.ID)
		if replaced && !there[heir.ID] || !replaced && spare < 0 {
			spare++ // it stays: its partitions wait for the new node, or it is needed until others have joined
			continue
		}
		order++
		i := slices.IndexFunc(history, func(h ring.Member) bool { return h.ID == m.ID && h.Left == 0 })
		history[i].Left, changed = order, true
		if replaced {
			join(heir)
			heirs[heir.ID] = true
		}
	}
	for _, m := range v.Members {
		if i := v.misplaced(m); i >= 0 && there[m.ID] {
			order++ // it takes its own place, and gives or takes what its share has changed by
			history[i].Left = order
			join(m)
		}
		if there[m.ID] && v.Ring.Tokens(m.ID) == 0 && !heirs[m.ID] {
			order++
			join(m)
		}
	}
	return history, changed
}

// misplaced returns where the history of the newest ring has a member with another zone or weight than an administrator has given it
// since, -1 if nowhere.
func (v *View) misplaced(m Member) int {
	return slices.IndexFunc(v.newest().history, func(h ring.Member) bool {
		return h.ID == m.ID && h.Left == 0 && m.differsFrom(h)
	})
}

// differsFrom reports whether m was given a different zone or weight than its entry in a ring has.
func (m Member) differsFrom(h ring.Member) bool {
	return m.recorded.Weight > 0 && (h.Zone != m.Zone || h.Weight != m.Weight)
}

// Misplaced reports whether a member is still to get the share of the partitions that its zone and weight ask for.
func (v *View) Misplaced(m Member) bool { return v.misplaced(m) >= 0 }

// body is what the record of a member says.
func (m Member) body() Member {
	if m.recorded.Weight > 0 {
		m.Zone, m.Weight = m.recorded.Zone, m.recorded.Weight
	}
	return m
}

// there are the members that are to stay, and either have partitions or run and so can be given some.
func (v *View) there(heard func(id string) bool) map[string]bool {
	there := make(map[string]bool)
	for _, m := range v.Members {
		if (m.Status == Up || m.Status == Joining) && (v.Ring.Tokens(m.ID) > 0 || heard(m.ID)) {
			there[m.ID] = true
		}
	}
	return there
}

// Places counts the members that have partitions, and are to keep some.
func (v *View) Places() int { return len(v.there(func(string) bool { return false })) }

// Short reports whether those that are to stay are too few to hold all copies until others have joined.
func (v *View) Short() bool { return v.Places() < v.Copies() }

// Copies is the largest N of all keyspaces, 0 if there are none.
func (v *View) Copies() int {
	most := 0
	for _, k := range v.present {
		most = max(most, k.N)
	}
	return most
}

// heir returns the node that takes the place of another one, if there is one that has not done so yet.
func (v *View) heir(id string) (Member, bool) {
	i := slices.IndexFunc(v.Members, func(m Member) bool {
		return m.Replaces == id && m.Status == Joining && v.Ring.Tokens(m.ID) == 0
	})
	if i < 0 {
		return Member{}, false
	}
	return v.Members[i], true
}

// RingOf returns the ring of a history that Wanted returned.
func (v *View) RingOf(history []ring.Member) (*ring.Ring, error) {
	r, err := ring.New(v.Ring.Q(), history)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	return r, nil
}

// Retire gives up the rings before the newest one, and each N that is not wanted any more. The caller knows that every member has had
// these rings and numbers in force, has ended all requests from before, and that all owners have got since then what the others
// held. Nothing happens if others are in force by now.
func (s *State) Retire(ctx context.Context, rings string) error {
	_, err := s.applyEverywhere(ctx, func(c *change) error {
		if c.old.Rings() != rings || !c.old.Moving() {
			return nil
		}
		if err := c.giveUpNumbers(); err != nil || len(c.old.placements) == 1 {
			return err
		}
		newest := c.old.newest()
		body, err := json.Marshal(floorBody{Ring: newest.id})
		if err != nil {
			return err
		}
		// The order of floors is that of their rings, whoever writes them.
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

// Finish ends what the members are doing, once one ring alone is in force: those that joined are full members, and those that
// left and hold nothing any more, as drained says, are none.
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
	_, err := s.applyEverywhere(ctx, func(c *change) error {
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
		return fmt.Errorf("finish a change of the membership: %w", err)
	}
	return nil
}

// NewMember is a member as a cluster file describes it.
func NewMember(n config.Node) Member {
	return Member{ID: n.ID, Zone: n.Zone, Weight: n.Weight, HTTP: n.HTTP, Peer: n.Peer, Gossip: n.Gossip}
}
