package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"dynamo/node/cluster"
	"dynamo/node/cluster/reporting"
	"dynamo/node/config"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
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

// JoinAll adds one or more new members in one change, so that the data moves once. The commands may differ only in
// their Node. A node that needs more than a plain join must join alone, because the remaining copies are counted
// for one node at a time.
func (m *Mover) JoinAll(ctx context.Context, joins []cluster.Command) (schema.MembershipPlan, error) {
	v := m.opts.State.View()
	p := schema.MembershipPlan{Change: string(cluster.VerbJoin), Node: joins[0].Node.ID, Preview: joins[0].Preview}
	var d cluster.Decision
	for i, cmd := range joins {
		n := cmd.Node
		was, _ := v.Member(n.ID)
		if _, refused := m.opts.RefusedDatabase(n.ID); refused || was.Status == cluster.Leaving {
			return p, membershipError(fmt.Errorf("node %s is leaving, or the cluster refuses its database: join it alone: %w", n.ID, cluster.ErrConflict))
		}
		join := cluster.Join(withDefaults(n, was), false)
		if i == 0 {
			d = join
		} else {
			d = d.Then(join)
		}
		p.Nodes = append(p.Nodes, n.ID)
	}
	after, err := m.decide(ctx, d, p.Preview)
	if err != nil {
		return p, membershipError(err)
	}
	setStatuses(&p, v, after)
	return m.plan(after, p)
}

// withDefaults fills in the zone and weight that a join has omitted. was is zero for a new member.
func withDefaults(n, was cluster.Member) cluster.Member {
	n.Zone = cmp.Or(n.Zone, was.Zone, config.DefaultZone)
	n.Weight = cmp.Or(n.Weight, was.Weight, 1)
	return n
}

// decide returns the view after a decision, which it applies unless preview is set.
func (m *Mover) decide(ctx context.Context, d cluster.Decision, preview bool) (*cluster.View, error) {
	v, err := m.opts.State.Preview(d)
	if err != nil || preview {
		return v, err
	}
	return m.opts.State.Decide(ctx, d)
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
		n = withDefaults(n, was)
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
		p.Warnings = s.quorumWarnings(after)
		p.Copies, err = s.checkRemoval(before, after, cmd.AcceptDataLoss)
		return err
	})
	v, err = m.decide(ctx, d, cmd.Preview)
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
	full := fullDisks(reporting.CollectHealth(m.ctx, m.opts.Transport, slices.Sorted(maps.Keys(c.copies))).Nodes)
	if inserted := m.ringAvoiding(v, history, to, full); inserted != nil {
		to = inserted // as avoidFullDisks will decide
	}
	for _, t := range c.transfers(v, to) {
		p.Partitions += t.Partitions
		p.Keys += t.KeysTotal
		p.Bytes += t.BytesTotal
		p.Moves = append(p.Moves, schema.MembershipMove{From: t.From, To: t.To, Partitions: t.Partitions, Keys: t.KeysTotal, Bytes: t.BytesTotal})
	}
	p.Warnings = slices.Concat(p.Warnings, v.ZoneWarnings(to), fullReceiverWarnings(full, p.Moves))
	return p, nil
}

// fullReceiverWarnings names the members that would gain partitions although their disks are full.
func fullReceiverWarnings(full []string, moves []schema.MembershipMove) (warnings []string) {
	gained := make(map[string]int)
	for _, move := range moves {
		gained[move.To] += move.Partitions
	}
	for _, id := range full {
		if gained[id] > 0 {
			warnings = append(warnings, fmt.Sprintf("%s would gain %d partition(s), but its disk is full: the change waits until it has space; replace it first", id, gained[id]))
		}
	}
	return warnings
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
	out := schema.Transfers{Moving: v.Moving(), Transfers: []schema.Transfer{}, Waiting: unfinishedChanges(v)}
	if len(out.Waiting) > 0 {
		m.explainWaits(v, out.Waiting)
	}
	if v.Moving() {
		out.Transfers = append(out.Transfers, m.countKeys(v).transfers(v, v.Ring)...)
	}
	return out
}
