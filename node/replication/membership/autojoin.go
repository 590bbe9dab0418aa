package membership

import (
	"errors"
	"fmt"
	"slices"

	"dynamo/node/cluster"
	"dynamo/node/model/wire"
)

// joinApplicants adds the nodes that have asked to join (auto_join). Only the leader calls it.
//
// It waits until all members answer. Their data could not move before that anyway, and a leader that
// is cut off, or has outdated metadata, must not decide.
func (m *Mover) joinApplicants(v *cluster.View) error {
	requests := slices.DeleteFunc(m.opts.JoinRequests(), func(n cluster.Member) bool {
		// A removed node keeps its database until its partitions have been restored elsewhere.
		_, member := v.Member(n.ID)
		return member || v.Placed(n.ID)
	})
	if len(requests) == 0 {
		return nil
	}
	if _, err := m.askAll(v, &wire.MoveState{Rings: v.Rings()}); err != nil {
		return err
	}
	var errs []error
	for _, n := range requests {
		if p, err := m.change(m.ctx, cluster.Command{Verb: cluster.VerbJoin, Node: n}, expectStatus(n.ID, "")); err != nil {
			errs = append(errs, fmt.Errorf("node %s: %w", n.ID, err))
		} else {
			m.opts.Logger.Info("node added by auto_join", "member", n.ID, "zone", n.Zone, "sets_aside", p.SetsAside)
		}
	}
	return errors.Join(errs...)
}

// moveToZone changes this member's zone to Options.Zone.
func (m *Mover) moveToZone(v *cluster.View) error {
	self, _ := v.Member(m.opts.Self)
	if m.opts.Zone == "" || self.Zone == m.opts.Zone || self.Status != cluster.Up || !m.opts.Admitted() {
		return nil
	}
	if _, err := m.askAll(v, &wire.MoveState{Rings: v.Rings()}); err != nil {
		return err
	}
	n := cluster.Member{ID: self.ID, Zone: m.opts.Zone, HTTP: self.HTTP, Peer: self.Peer, Gossip: self.Gossip}
	if _, err := m.change(m.ctx, cluster.Command{Verb: cluster.VerbJoin, Node: n}, expectStatus(n.ID, cluster.Up)); err != nil {
		return err
	}
	m.opts.Logger.Info("zone changed by auto_join", "from", self.Zone, "to", n.Zone)
	return nil
}

// expectStatus keeps an automatic join from undoing an administrator's concurrent command, such as a
// leave. The empty status stands for a non-member.
func expectStatus(id string, want cluster.Status) func(*cluster.View) error {
	return func(v *cluster.View) error {
		if m, _ := v.Member(id); m.Status != want {
			return fmt.Errorf("the status of node %s has changed: %w", id, cluster.ErrConflict)
		}
		return nil
	}
}

// autoJoin runs the joins that need no administrator, and logs why they have to wait.
func (m *Mover) autoJoin() {
	v := m.opts.State.View()
	err := m.moveToZone(v)
	if m.opts.JoinRequests != nil && m.isLeader(v) {
		err = errors.Join(err, m.joinApplicants(v))
	}
	reason := ""
	if err != nil && m.ctx.Err() == nil {
		reason = err.Error()
	}
	if reason != "" && reason != m.autoJoinWait {
		m.opts.Logger.Info("auto_join is waiting", "reason", reason)
	}
	m.autoJoinWait = reason
}
