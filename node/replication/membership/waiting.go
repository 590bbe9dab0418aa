package membership

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"dynamo/internal/slicesx"
	"dynamo/node/cluster"
	"dynamo/node/cluster/reporting"
	"dynamo/node/schema"
)

// This file tells operators why a change has not finished.

const (
	waitsForStart = "its process to start and earlier transfers to finish"
	waitsForNodes = "other nodes to join"
)

// OutdatedStatePrefix begins the reason for a wait that a node reports while it takes no part in the cluster.
// Commands recognize it, so it must not change.
const OutdatedStatePrefix = "this state may be outdated, so ask another node; "

// unfinishedChanges lists the changes of members and keyspaces. The list is not empty while data moves.
func unfinishedChanges(v *cluster.View) []schema.WaitReason {
	changes := []schema.WaitReason{}
	add := func(member cluster.Member, waitsFor string) {
		w := schema.WaitReason{Node: member.ID, Status: string(member.Status), For: waitsFor}
		if member.Decided > 0 {
			w.Since = new(time.UnixMilli(int64(member.Decided)).UTC())
		}
		changes = append(changes, w)
	}
	for _, member := range v.Members {
		switch {
		case member.Status == cluster.Joining && !v.Placed(member.ID):
			add(member, waitsForStart)
		case member.Status == cluster.Leaving && v.Placed(member.ID) && !v.Moving() && v.TooFewMembers():
			add(member, waitsForNodes)
		case member.Status == cluster.Leaving && !v.Placed(member.ID):
			add(member, "its remaining replicas and hints to be transferred")
		case member.Status == cluster.Leaving || member.Status == cluster.Joining:
			add(member, "its partitions to be transferred")
		case v.Misplaced(member), v.Ring.Tokens(member.ID) == 0:
			add(member, "earlier transfers to finish and its partitions to be reassigned")
		}
	}
	for _, ks := range v.Stored() {
		if ks.Resizing() {
			changes = append(changes, schema.WaitReason{Keyspace: ks.Name, Status: "moving", For: fmt.Sprintf("its data to be replicated with n=%d", ks.N)})
		}
	}
	if len(changes) == 0 {
		// A removal, a cancellation and a new zone or weight set the final status at once, and their data moves later.
		for _, member := range v.MovingMembers() {
			add(member, "the transfers of its change to finish")
		}
	}
	if len(changes) == 0 {
		for _, member := range v.Former {
			if v.Ring.Tokens(member.ID) > 0 {
				add(member, "its partitions to be reassigned")
			}
		}
	}
	return changes
}

// explainWaits sets Now of each change to the required operator actions, or else to the first reason for the delay.
func (m *Mover) explainWaits(v *cluster.View, changes []schema.WaitReason) {
	if err := m.refusal(); err != nil {
		for i := range changes {
			changes[i].Blocked = true
			changes[i].Now = OutdatedStatePrefix + err.Error()
		}
		return
	}
	actions := m.unreachableAdvice(v)
	var delays []string
	if len(actions) == 0 { // otherwise all members would only repeat that
		actions, delays = m.askForObstacles(v)
	}
	if reason := m.waitReason(); reason != "" && m.isLeader(v) {
		delays = append(delays, reason)
	}
	for i := range changes {
		w, todo := &changes[i], slices.Clone(actions)
		switch {
		case w.For == waitsForStart && !m.CanReach(m.ctx, w.Node):
			todo = append(todo, w.Node+" cannot be reached: start it, or cancel its join")
		case w.For == waitsForNodes && remainingMembers(v) < v.Copies():
			todo = append(todo, "too few nodes would remain for all replicas: add a node, or cancel the leave")
		}
		w.Blocked = len(todo) > 0
		if w.Blocked {
			w.Now = strings.Join(todo, "; ")
		} else if len(delays) > 0 {
			w.Now = delays[0]
		}
	}
}

// refusal returns why this node takes no part in the cluster, or nil. The members refuse the connections of such a
// node, so it knows neither which of them are down nor which changes have finished.
func (m *Mover) refusal() error {
	if m.opts.Refusal == nil {
		return nil
	}
	return m.opts.Refusal()
}

// askForObstacles collects the members' own reasons. actions need an operator, and delays may end by themselves.
func (m *Mover) askForObstacles(v *cluster.View) (actions, delays []string) {
	reports := reporting.CollectHealth(m.ctx, m.opts.Transport, cluster.IDs(v.Holders())).Nodes
	for _, n := range reports {
		switch {
		case n.HealthReport == nil:
			delays = append(delays, n.ID+": "+n.Error)
		case n.TransferNeedsSpace != "":
			actions = append(actions, fullDiskAdvice(v, n.TransferNeedsSpace))
		case n.TransferError != "":
			delays = append(delays, n.ID+": "+n.TransferError)
		case !v.Placed(n.ID): // it leaves once its hints are delivered
			for _, hints := range slicesx.Filter(n.Hints, func(h schema.HintsKept) bool { return h.Count > 0 }) {
				delays = append(delays, fmt.Sprintf("%s: it has hints for %s", n.ID, hints.For))
				isFull := slices.ContainsFunc(reports, func(to schema.NodeHealth) bool { return to.ID == hints.For && reporting.DiskFull(to) })
				// Hints do not delay a move, which may free the disk. Those for a leaving member go to the new owners.
				mayResolve := v.Moving() || v.MemberState(hints.For).Status == cluster.Leaving
				if isFull && !mayResolve {
					actions = append(actions, fullDiskAdvice(v, hints.For))
				}
			}
		}
	}
	if len(actions) > 0 && m.ringAvoiding(v, v.History(), v.Ring, fullDisks(reports)) != nil {
		return nil, append(delays, "partitions will be reassigned to avoid full disks")
	}
	slices.Sort(actions)
	return slices.Compact(actions), delays
}

func fullDiskAdvice(v *cluster.View, id string) string {
	advice := "the disk of " + id + " is full, and it must receive data: make space on it, or "
	if v.Moving() {
		return advice + "cancel the change" // a replacement would wait for this move
	}
	return advice + "replace it"
}

// Warnings says what blocks the unfinished changes, without asking other members. fullDisk is a member for whose
// space this node's transfers wait, or "".
func (m *Mover) Warnings(fullDisk string) (warnings []string) {
	if m.refusal() != nil {
		return nil
	}
	v := m.opts.State.View()
	actions := m.unreachableAdvice(v)
	if fullDisk != "" && !m.canAvoid(v, fullDisk) {
		actions = append(actions, fullDiskAdvice(v, fullDisk))
	}
	if len(actions) == 0 || len(unfinishedChanges(v)) == 0 {
		return nil
	}
	return []string{"a membership change is blocked: " + strings.Join(actions, "; ")}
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

// unreachableAdvice returns a message that names the unreachable members, or nil if there are none.
// An unreachable member blocks every change.
func (m *Mover) unreachableAdvice(v *cluster.View) []string {
	unreachable := slices.DeleteFunc(cluster.IDs(v.Holders()), m.opts.State.Reachable)
	if len(unreachable) == 0 {
		return nil
	}
	return []string{strings.Join(unreachable, ", ") + " cannot be reached: start, remove or replace it"}
}
