package membership

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/config"
	"dynamo/node/coordinator"
	"dynamo/node/problem"
	"dynamo/node/ring"
	"dynamo/node/schema"
	"dynamo/node/wire"
)

// Join adds a member, which receives partitions as soon as it runs. If replaces is set, it receives that
// member's partitions. For an existing member, Join updates the zone and weight if they are set.
func (m *Mover) Join(ctx context.Context, n cluster.Member, replaces string, preview bool) (schema.MembershipPlan, error) {
	n.Replaces = replaces
	verb := cluster.VerbJoin
	if replaces != "" {
		verb = cluster.VerbReplace
	}
	return m.Change(ctx, cluster.Command{Verb: verb, Node: n, Preview: preview})
}

// Leave decommissions a member: it transfers its data and is then removed.
func (m *Mover) Leave(ctx context.Context, id string, preview bool) (schema.MembershipPlan, error) {
	return m.Change(ctx, cluster.Command{Verb: cluster.VerbLeave, Node: cluster.Member{ID: id}, Preview: preview})
}

// Remove removes a lost member, unless that leaves a partition without a copy.
func (m *Mover) Remove(ctx context.Context, id string, preview bool) (schema.MembershipPlan, error) {
	return m.Change(ctx, cluster.Command{Verb: cluster.VerbRemove, Node: cluster.Member{ID: id}, Preview: preview})
}

// Cancel reverts the unfinished change of a member.
func (m *Mover) Cancel(ctx context.Context, id string, preview bool) (schema.MembershipPlan, error) {
	return m.Change(ctx, cluster.Command{Verb: cluster.VerbCancel, Node: cluster.Member{ID: id}, Preview: preview})
}

// Change runs a membership command and returns its plan.
func (m *Mover) Change(ctx context.Context, cmd cluster.Command) (schema.MembershipPlan, error) {
	return m.change(ctx, cmd, func(*cluster.View) error { return nil })
}

// change is Change, but fails if precondition rejects the metadata that the command would change.
func (m *Mover) change(ctx context.Context, cmd cluster.Command, precondition func(*cluster.View) error) (schema.MembershipPlan, error) {
	v := m.opts.State.View()
	setAside, copies, err := m.planSetAside(ctx, v, &cmd)
	if err != nil {
		return schema.MembershipPlan{}, membershipError(err)
	}
	n := cmd.Node
	p := schema.MembershipPlan{Change: string(cmd.Verb), Node: n.ID, Replaces: n.Replaces, Preview: cmd.Preview}
	var d cluster.Decision
	var s survey
	switch joiner := v.Joiner(n.ID); {
	case cmd.Verb == cluster.VerbCancel, cmd.Verb == cluster.VerbRemove && joiner == n.ID:
		s = m.survey(v, joiner)
		d = cluster.Cancel(n.ID, s.lost != "")
	case cmd.Verb == cluster.VerbRemove:
		s = m.survey(v, n.ID)
		d = cluster.Remove(n.ID)
	case cmd.Verb == cluster.VerbLeave:
		d = cluster.Leave(n.ID)
	default:
		was, known := v.Member(n.ID)
		n.Zone, n.Weight = cmp.Or(n.Zone, was.Zone, config.DefaultZone), cmp.Or(n.Weight, was.Weight, 1)
		changed := was.Zone != n.Zone || was.Weight != n.Weight
		if known && n.Replaces == "" && changed {
			p.Change = "update"
		}
		displaced := n.Replaces
		if was.Status == cluster.Leaving {
			displaced = joiner
		}
		s = m.survey(v, displaced)
		d = cluster.Join(n, s.lost != "")
	}
	d = d.Checked(func(before, after *cluster.View) (err error) {
		if err := precondition(before); err != nil {
			return err
		}
		setStatuses(&p, before, after)
		p.Copies, err = s.checkRemoval(before, after, cmd.AcceptDataLoss)
		return err
	})
	v, err = m.opts.State.Preview(d)
	if err == nil && !cmd.Preview {
		v, err = m.opts.State.Decide(ctx, d)
	}
	if err != nil {
		return schema.MembershipPlan{}, membershipError(err)
	}
	p.SetsAside, p.Copies = setAside != nil, append(p.Copies, copies...)
	if p.SetsAside && !cmd.Preview {
		setAside()
	}
	return m.plan(v, p)
}

// setStatuses records in p how a decision changes the members.
func setStatuses(p *schema.MembershipPlan, before, after *cluster.View) {
	p.Cancelled = make(map[string]string)
	for _, member := range slices.Concat(after.Members, after.Former) {
		switch member.ID {
		case p.Node:
			p.Status = string(member.Status)
		case p.Replaces:
			p.ReplacesStatus = string(member.Status)
		}
		if was, known := before.Member(member.ID); known && member.Cancelled && member != was {
			p.Cancelled[member.ID] = string(member.Status)
		}
	}
}

// plan adds to p the transfers needed to reach the target membership of v.
func (m *Mover) plan(v *cluster.View, p schema.MembershipPlan) (schema.MembershipPlan, error) {
	p.Moves = []schema.MembershipMove{}
	history, _ := v.TargetHistory(func(string) bool { return true })
	to, err := v.RingOf(history)
	if err != nil {
		return p, membershipError(err)
	}
	c := m.countKeys(m.opts.State.View())
	for _, t := range c.transfers(v, to) {
		p.Partitions += t.Partitions
		p.Keys += t.KeysTotal
		p.Bytes += t.BytesTotal
		p.Moves = append(p.Moves, schema.MembershipMove{From: t.From, To: t.To, Partitions: t.Partitions, Keys: t.KeysTotal, Bytes: t.BytesTotal})
	}
	return p, nil
}

func membershipError(err error) error {
	switch {
	case errors.Is(err, cluster.ErrConflict):
		return &problem.Error{Code: problem.Conflict, Detail: strings.TrimSuffix(err.Error(), ": "+cluster.ErrConflict.Error()), Err: err}
	case errors.Is(err, cluster.ErrInvalid):
		return &problem.Error{Code: problem.BadRequest, Detail: err.Error(), Err: err}
	case errors.Is(err, cluster.ErrUnknown):
		return &problem.Error{Code: problem.NotFound, Detail: err.Error(), Err: err}
	}
	return coordinator.MetadataError(err)
}

// Transfers reports the transfers in progress and why unfinished changes are waiting.
func (m *Mover) Transfers() schema.Transfers {
	v := m.opts.State.View()
	out := schema.Transfers{Moving: v.Moving(), Transfers: []schema.Transfer{}, Waiting: []schema.WaitReason{}}
	unreachable := m.unreachableAdvice(v)
	for _, member := range v.Members {
		why, todo := "", unreachable
		switch {
		case member.Status == cluster.Joining && !v.Placed(member.ID):
			why = "its process to start and earlier transfers to finish"
			if !m.CanReach(m.ctx, member.ID) {
				todo = append(slices.Clone(unreachable), member.ID+" cannot be reached: start it, or cancel its join")
			}
		case member.Status == cluster.Leaving && v.Placed(member.ID) && !v.Moving() && v.TooFewMembers():
			why = "other nodes to join"
			if remainingMembers(v) < v.Copies() {
				todo = append(slices.Clone(unreachable), "too few nodes would remain for all replicas: add a node, or cancel the leave")
			}
		case member.Status == cluster.Leaving && !v.Placed(member.ID):
			why = "its remaining replicas and hints to be transferred"
		case member.Status == cluster.Leaving || member.Status == cluster.Joining:
			why = "its partitions to be transferred"
		case v.Misplaced(member), v.Ring.Tokens(member.ID) == 0:
			why = "earlier transfers to finish and its partitions to be reassigned"
		default:
			continue
		}
		w := m.explainWait(v, schema.WaitReason{Node: member.ID, Status: string(member.Status), For: why}, todo)
		if member.Decided > 0 {
			since := time.UnixMilli(int64(member.Decided)).UTC()
			w.Since = &since
		}
		out.Waiting = append(out.Waiting, w)
	}
	out.Waiting = append(out.Waiting, m.resizeWaits(v, unreachable)...)
	if v.Moving() {
		out.Transfers = append(out.Transfers, m.countKeys(v).transfers(v, v.Ring)...)
	}
	return out
}

// remainingMembers counts the members that are not leaving, including those that are still joining.
func remainingMembers(v *cluster.View) int {
	n := 0
	for _, member := range v.Members {
		if member.Status != cluster.Leaving {
			n++
		}
	}
	return n
}

// explainWait sets w.Now to the required operator actions, or else to the last step's wait reason.
func (m *Mover) explainWait(v *cluster.View, w schema.WaitReason, todo []string) schema.WaitReason {
	w.Now, w.Blocked = strings.Join(todo, "; "), len(todo) > 0
	if !w.Blocked && m.isLeader(v) {
		w.Now = m.waitReason()
	}
	return w
}

// unreachableAdvice returns a message that names the unreachable members, or nil if there are none.
// An unreachable member blocks every change.
func (m *Mover) unreachableAdvice(v *cluster.View) []string {
	var unreachable []string
	for _, member := range v.Holders() {
		if !m.opts.State.Reachable(member.ID) {
			unreachable = append(unreachable, member.ID)
		}
	}
	if len(unreachable) == 0 {
		return nil
	}
	return []string{strings.Join(unreachable, ", ") + " cannot be reached: start, remove or replace it"}
}

// keyCounts holds the number of keys per partition on each member that responded.
type keyCounts struct {
	copies  map[string]map[ring.Partition]uint64
	maxKeys map[ring.Partition]uint64
	elapsed map[string]uint64
	// objectBytes is the estimated size of one object.
	objectBytes uint64
}

func (m *Mover) countKeys(v *cluster.View) keyCounts {
	c := keyCounts{copies: make(map[string]map[ring.Partition]uint64), maxKeys: make(map[ring.Partition]uint64), elapsed: make(map[string]uint64)}
	sum, samples := uint64(0), uint64(0)
	replies, _ := m.askEach(v, &wire.MoveState{Rings: v.Rings(), Copies: true}) // unreachable members are left out
	for id, r := range replies {
		c.copies[id], c.elapsed[id] = make(map[ring.Partition]uint64), r.ElapsedMs
		for _, p := range r.Copies {
			c.copies[id][p.Partition] = p.Copies
			c.maxKeys[p.Partition] = max(c.maxKeys[p.Partition], p.Copies)
		}
		if r.CopyBytes > 0 {
			sum, samples = sum+r.CopyBytes, samples+1
		}
	}
	c.objectBytes = sum / max(samples, 1)
	return c
}

// transfers summarizes the moves from the oldest active ring to another ring, by source and
// destination. If the rings are the same, it covers only keyspaces whose N is changing.
func (c keyCounts) transfers(v *cluster.View, to *ring.Ring) []schema.Transfer {
	before, after := 1, 1
	for _, ks := range v.Keyspaces() {
		switch {
		case ks.Resizing():
			before, after = max(before, ks.Numbers[0].N), max(after, ks.N)
		case to != v.Previous():
			before, after = max(before, ks.N), max(after, ks.N)
		}
	}
	byPair := make(map[[2]string]*schema.Transfer)
	var out []*schema.Transfer
	for _, mv := range ring.Diff(v.Previous(), to, before, after).Moves {
		pair := [2]string{mv.From, mv.To}
		t := byPair[pair]
		if t == nil {
			t = &schema.Transfer{From: mv.From, To: mv.To}
			byPair[pair] = t
			out = append(out, t)
		}
		t.Partitions++
		t.KeysTotal += c.maxKeys[mv.Partition]
		t.Keys += min(c.copies[mv.To][mv.Partition], c.maxKeys[mv.Partition])
	}
	done := make([]schema.Transfer, len(out))
	for i, t := range out {
		c.setProgress(t)
		done[i] = *t
	}
	slices.SortFunc(done, func(a, b schema.Transfer) int {
		return strings.Compare(a.To+" "+a.From, b.To+" "+b.From)
	})
	return done
}

// setProgress derives the size, state, rate and ETA of t from its key counts.
func (c keyCounts) setProgress(t *schema.Transfer) {
	t.Bytes, t.BytesTotal = t.Keys*c.objectBytes, t.KeysTotal*c.objectBytes
	switch {
	case t.Keys >= t.KeysTotal:
		t.State = "done"
	case t.Keys > 0:
		t.State = "running"
	default:
		t.State = "waiting"
	}
	if ms := c.elapsed[t.To]; ms > 0 {
		t.Rate = t.Bytes * 1000 / ms
	}
	if t.Rate > 0 {
		left := float64(t.BytesTotal-t.Bytes) / float64(t.Rate)
		t.ETA = &left
	}
}
