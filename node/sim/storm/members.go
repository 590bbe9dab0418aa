package storm

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"dynamo/node"
	"dynamo/node/cluster"
	"dynamo/node/problem"
	"dynamo/node/schema"
	"dynamo/node/sim/plan"
)

// members are who takes part. They belong to the goroutine of Run, but for present.
type members struct {
	// changes were begun, in their order.
	changes []*change
	// lost are nodes that are gone for good, with their disks; given up those that were taken for lost and are not.
	lost, givenUp map[string]bool
	// asked are the calls to nodes that nobody may wait for any more.
	asked sync.WaitGroup
}

// change is what an administrator does to the membership.
type change struct {
	kind plan.Kind
	// enters and leaves are the nodes that it is about, "" for none.
	enters, leaves string
	// decided: some node has taken it on, or has refused it.
	decided, refused bool
}

// spare is the node that a fault of the plan brings in, "" for none.
func (r *run) spare(fault int) string {
	n := r.plan.Nodes
	for i, f := range r.plan.Faults[:fault+1] {
		if f.Kind == plan.Join || f.Kind == plan.Replace {
			if n++; i == fault {
				return fmt.Sprint("n", n)
			}
		}
	}
	return ""
}

// everybody lists all nodes that run at any time. Anybody may ask.
func (r *run) everybody() (out []string) {
	for i := range r.plan.Nodes + r.plan.Spares() {
		out = append(out, fmt.Sprint("n", i+1))
	}
	return out
}

// all lists the nodes that may run: those of the beginning, and those that have come since, but for lost ones.
func (r *run) all() []string {
	var out []string
	for i := range r.plan.Nodes {
		out = append(out, fmt.Sprint("n", i+1))
	}
	for _, c := range r.members.changes {
		if c.enters != "" && !c.refused {
			out = append(out, c.enters)
		}
	}
	return slices.DeleteFunc(out, func(id string) bool { return r.members.lost[id] })
}

// ids lists those that are to be members in the end, as far as was decided. Anybody may ask.
func (r *run) ids() []string { return *r.present.Load() }

// settleMembers works out who is to be a member.
func (r *run) settleMembers() {
	var out []string
	for i := range r.plan.Nodes {
		out = append(out, fmt.Sprint("n", i+1))
	}
	for _, c := range r.members.changes {
		if !c.decided || c.refused {
			continue
		}
		if c.enters != "" {
			out = append(out, c.enters)
		}
		out = slices.DeleteFunc(out, func(id string) bool { return id == c.leaves })
	}
	r.present.Store(&out)
}

// alter begins a change of the membership. It is offered to the cluster until some node takes it.
func (r *run) alter(ctx context.Context, i int) error {
	f := r.plan.Faults[i]
	c := &change{kind: f.Kind, enters: r.spare(i)}
	if len(f.Nodes) > 0 {
		c.leaves = f.Nodes[0]
	}
	if c.leaves != "" && r.departs(c.leaves) {
		r.note("%s is going already, or gone", c.leaves)
		return nil
	}
	r.note("begin %s", f)
	r.report.Faults[f.Kind]++
	r.members.changes = append(r.members.changes, c)
	if c.enters != "" {
		if err := r.bootOne(ctx, c.enters); err != nil {
			return err
		}
	}
	r.decide(ctx)
	return nil
}

// departs reports whether a change that takes a member out has begun.
func (r *run) departs(id string) bool {
	return slices.ContainsFunc(r.members.changes, func(c *change) bool { return c.leaves == id && !c.refused })
}

// destroyed reports whether a fault takes the machine of a member away, for good.
func destroyed(f plan.Fault) bool {
	return f.Kind == plan.Remove || f.Kind == plan.Replace && f.Percent%2 == 1
}

// destroy takes a machine away; everything is whole before.
func (r *run) destroy(ctx context.Context, i int) error {
	id := r.plan.Faults[i].Nodes[0]
	if !slices.Contains(r.ids(), id) || r.plan.Faults[i].Kind == plan.Remove && len(r.ids()) <= r.copies() {
		r.note("%s stays: it is no member, or the last that can go", id)
		return nil
	}
	r.note("%s is gone for good", id)
	if err := r.crash(ctx, 0, id); err != nil {
		return err
	}
	r.members.lost[id] = true
	return r.alter(ctx, i)
}

// copies is the N of all keyspaces.
func (r *run) copies() int { return min(3, r.plan.Nodes) }

// decisionPatience bounds one attempt to have a change taken on.
const decisionPatience = 2 * time.Second

// decide offers each change that nobody has taken on to some node. What was lost is removed outright, if it was taken for one
// that leaves.
func (r *run) decide(ctx context.Context) {
	at := r.administrating()
	if at == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, decisionPatience)
	defer cancel()
	for _, c := range r.members.changes {
		if !c.decided && c.enters != "" && memberOf(at, c.enters).ID != "" {
			r.note("%s of %s %s was taken on, and the answer did not come back", c.kind, c.enters, c.leaves)
			c.decided = true
			r.members.givenUp[c.leaves] = memberOf(at, c.leaves).Status == string(cluster.Removed)
		}
		if c.decided || c.kind == plan.Replace && !r.members.lost[c.leaves] && !memberOf(at, c.leaves).Reachable {
			continue // a member that cannot be reached would be taken for lost
		}
		err := r.request(ctx, at, c)
		e, answered := errors.AsType[*problem.Error](err)
		// If no copy would be left, the operator retries when more nodes are up.
		c.refused = answered && e.Code == problem.Conflict && !strings.Contains(e.Detail, "--accept-data-loss")
		c.decided = err == nil || c.refused
		r.note("%s of %s %s: %v", c.kind, c.enters, c.leaves, err)
		if c.refused && (c.enters != "" || r.members.lost[c.leaves]) {
			r.violation("a change of the membership comes to its end", "", "%s of %s %s: %v", c.kind, c.enters, c.leaves, err)
		}
	}
	for _, m := range at.Cluster().Info().Members {
		if r.members.lost[m.ID] && m.Status == string(cluster.Leaving) {
			_, err := r.within(ctx, func() (schema.MembershipPlan, error) { return at.Membership().Remove(ctx, m.ID, false) })
			r.note("%s is removed: %v", m.ID, err)
		}
	}
	r.settleMembers()
}

// dismiss turns off the nodes that have left, now that everything is whole. They must hold nothing.
func (r *run) dismiss(ctx context.Context) error {
	for _, id := range r.all() {
		if slices.Contains(r.ids(), id) {
			continue
		}
		if n := r.c.Node(id); n != nil && !r.members.givenUp[id] && n.Keys()+uint64(n.Hints()) > 0 {
			r.violation("who leaves hands over all it has", "", "%s keeps %d copies and %d hints", id, n.Keys(), n.Hints())
		}
		r.note("%s is turned off", id)
		if err := r.stop(ctx, []string{id}); err != nil {
			return err
		}
		r.members.lost[id] = true
	}
	return nil
}

// administrating returns a member that is ready.
func (r *run) administrating() *node.Node {
	for _, id := range r.ids() {
		if n := r.c.Node(id); n != nil && isReady(n) {
			return n
		}
	}
	return nil
}

// memberOf is what a node says of another, zero if it does not know it.
func memberOf(at *node.Node, id string) schema.MemberInfo {
	for _, m := range at.Cluster().Info().Members {
		if m.ID == id {
			return m
		}
	}
	return schema.MemberInfo{}
}

func (r *run) request(ctx context.Context, at *node.Node, c *change) error {
	p, err := r.within(ctx, func() (schema.MembershipPlan, error) {
		switch c.kind {
		case plan.Leave:
			return at.Membership().Leave(ctx, c.leaves, false)
		case plan.Remove:
			return at.Membership().Remove(ctx, c.leaves, false)
		default:
			return at.Membership().Join(ctx, r.c.Member(c.enters), c.leaves, false)
		}
	})
	if c.enters != "" {
		// It did not answer just then.
		r.members.givenUp[c.leaves] = p.ReplacesStatus == string(cluster.Removed)
	}
	return err
}

// reweigh has a node that is ready give a member another weight. Whether that comes through does not matter: the metadata decide.
func (r *run) reweigh(ctx context.Context, id string, weight int) {
	at := r.administrating()
	if at == nil || !slices.Contains(r.ids(), id) || r.departs(id) { // a join would cancel the leave
		return
	}
	ctx, cancel := context.WithTimeout(ctx, decisionPatience)
	defer cancel()
	m := r.c.Member(id)
	m.Weight = weight
	_, err := r.within(ctx, func() (schema.MembershipPlan, error) { return at.Membership().Join(ctx, m, "", false) })
	r.note("%s gets weight %d: %v", id, weight, err)
}

// within waits for a node's answer no longer than ctx lasts, as a client does: a node that stands still keeps whoever calls its
// functions for as long. Every change of the membership goes through it, and may give copies other owners: see Look of the watcher.
func (r *run) within(ctx context.Context, f func() (schema.MembershipPlan, error)) (schema.MembershipPlan, error) {
	r.watcher.Look()
	type answer struct {
		plan schema.MembershipPlan
		err  error
	}
	answers := make(chan answer, 1)
	r.members.asked.Go(func() {
		p, err := f()
		answers <- answer{p, err}
	})
	select {
	case a := <-answers:
		return a.plan, a.err
	case <-ctx.Done():
		return schema.MembershipPlan{}, ctx.Err()
	}
}

// unsettledMembers says what changes of the membership have left to do.
func (r *run) unsettledMembers() string {
	for _, c := range r.members.changes {
		if !c.decided {
			return "nobody has taken on the " + string(c.kind) + " of " + c.enters + c.leaves
		}
	}
	if len(r.members.changes) == 0 {
		return ""
	}
	present := r.ids()
	for _, id := range present {
		info := r.c.Node(id).Cluster().Info()
		for _, m := range info.Members {
			if want := slices.Contains(present, m.ID); want != (m.Status == string(cluster.Up)) || !want && m.Status != string(cluster.Removed) {
				return fmt.Sprintf("%s: %s is %s", id, m.ID, m.Status)
			}
		}
	}
	for _, id := range r.all() {
		n := r.c.Node(id)
		if n == nil || r.members.givenUp[id] {
			continue
		}
		for _, tree := range n.Disk().Trees() {
			if root, _ := n.Disk().TreeRoot(tree); !root.IsZero() && n.Misplaced(tree) {
				return fmt.Sprintf("%s holds %d copies that are for others to hold", id, root.Count)
			}
		}
	}
	return ""
}
