package storm

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"dynamo/node/assembly"
	"dynamo/node/cluster"
	"dynamo/node/problem"
	"dynamo/node/schema"
	"dynamo/sim/plan"
)

// members tracks the membership changes. It is owned by the goroutine of Run.
type members struct {
	// changes lists the changes in the order in which they began.
	changes []*memberChange
	// lost holds the nodes that are permanently gone. presumedLost holds those that were
	// unreachable when they were replaced, and thus removed without a transfer.
	lost, presumedLost map[string]bool
	// requests counts administrative calls, which may outlive their callers' timeouts.
	requests sync.WaitGroup
}

// memberChange is one membership command.
type memberChange struct {
	kind plan.Kind
	// joining and leaving are node IDs. One of them may be empty.
	joining, leaving string
	// decided is set once a node has accepted or refused the command.
	decided, refused bool
}

// spareFor returns the node that a fault adds to the cluster, or "".
func (r *run) spareFor(fault int) string {
	n := r.plan.Nodes
	for i, f := range r.plan.Faults[:fault+1] {
		if f.Kind == plan.Join || f.Kind == plan.Replace {
			n++
			if i == fault {
				return fmt.Sprint("n", n)
			}
		}
	}
	return ""
}

// plannedNodes lists the initial nodes and all spares. It is safe for concurrent use.
func (r *run) plannedNodes() (out []string) {
	for i := range r.plan.Nodes + r.plan.Spares() {
		out = append(out, fmt.Sprint("n", i+1))
	}
	return out
}

// existingNodes lists the initial nodes and those added so far, except for lost ones.
func (r *run) existingNodes() []string {
	var out []string
	for i := range r.plan.Nodes {
		out = append(out, fmt.Sprint("n", i+1))
	}
	for _, c := range r.members.changes {
		if c.joining != "" && !c.refused {
			out = append(out, c.joining)
		}
	}
	return slices.DeleteFunc(out, func(id string) bool { return r.members.lost[id] })
}

// memberIDs lists the members that remain after all accepted changes. It is safe for concurrent
// use.
func (r *run) memberIDs() []string { return *r.memberList.Load() }

// updateMemberIDs recomputes the result of memberIDs.
func (r *run) updateMemberIDs() {
	var out []string
	for i := range r.plan.Nodes {
		out = append(out, fmt.Sprint("n", i+1))
	}
	for _, c := range r.members.changes {
		if !c.decided || c.refused {
			continue
		}
		if c.joining != "" {
			out = append(out, c.joining)
		}
		out = slices.DeleteFunc(out, func(id string) bool { return id == c.leaving })
	}
	r.memberList.Store(&out)
}

// beginMemberChange starts the membership change of fault i. submitChanges retries it until a node
// accepts or refuses it.
func (r *run) beginMemberChange(ctx context.Context, i int) error {
	f := r.plan.Faults[i]
	c := &memberChange{kind: f.Kind, joining: r.spareFor(i)}
	if len(f.Nodes) > 0 {
		c.leaving = f.Nodes[0]
	}
	if c.leaving != "" && r.isLeaving(c.leaving) {
		r.logf("skip fault: %s is already leaving or removed", c.leaving)
		return nil
	}
	r.logf("begin %s", f)
	r.countFault(i)
	r.members.changes = append(r.members.changes, c)
	if c.joining != "" {
		if err := r.bootOne(ctx, c.joining); err != nil {
			return err
		}
	}
	r.submitChanges(ctx)
	return nil
}

// isLeaving reports whether a change that removes the member has begun.
func (r *run) isLeaving(id string) bool {
	return slices.ContainsFunc(r.members.changes, func(c *memberChange) bool { return c.leaving == id && !c.refused })
}

// destroysNode reports whether a fault permanently destroys a member and its disk.
func destroysNode(f plan.Fault) bool {
	return f.Kind == plan.Remove || (f.Kind == plan.Replace && f.Percent%2 == 1)
}

// destroyNode crashes a member permanently and removes or replaces it. The cluster must have
// converged.
func (r *run) destroyNode(ctx context.Context, i int) error {
	id := r.plan.Faults[i].Nodes[0]
	if !slices.Contains(r.memberIDs(), id) || (r.plan.Faults[i].Kind == plan.Remove && len(r.memberIDs()) <= r.replicationFactor()) {
		r.logf("skip fault: %s is not a member, or too few members would remain", id)
		return nil
	}
	r.logf("destroy %s and its disk", id)
	if err := r.crash(ctx, 0, id); err != nil {
		return err
	}
	r.members.lost[id] = true
	return r.beginMemberChange(ctx, i)
}

// replicationFactor returns the initial N of all keyspaces.
func (r *run) replicationFactor() int { return min(3, r.plan.Nodes) }

// adminTimeout limits one attempt of an administrative command.
const adminTimeout = 2 * time.Second

// submitChanges sends each undecided change to a ready node. It also removes lost members that the
// cluster still considers to be leaving.
func (r *run) submitChanges(ctx context.Context) {
	at := r.anyReadyNode()
	if at == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	for _, c := range r.members.changes {
		if !c.decided && c.joining != "" && memberInfo(at, c.joining).ID != "" {
			r.logf("%s of %s %s was accepted, but the response was lost", c.kind, c.joining, c.leaving)
			c.decided = true
			r.noteReplaced(c.leaving, memberInfo(at, c.leaving).Status)
		}
		if c.decided || (c.kind == plan.Replace && !r.members.lost[c.leaving] && !memberInfo(at, c.leaving).Reachable) {
			continue // an unreachable member would be treated as lost
		}
		err := r.submitChange(ctx, at, c)
		e, answered := errors.AsType[*problem.Error](err)
		// If no copy would be left, the operator retries when more nodes are up.
		c.refused = answered && e.Code == problem.Conflict && !strings.Contains(e.Detail, "--accept-data-loss")
		c.decided = err == nil || c.refused
		r.logf("%s of %s %s: %v", c.kind, c.joining, c.leaving, err)
		if c.refused && (c.joining != "" || r.members.lost[c.leaving]) {
			r.violation("membership changes finish", "", "%s of %s %s: %v", c.kind, c.joining, c.leaving, err)
		}
	}
	for _, m := range at.Cluster().Info().Members {
		if r.members.lost[m.ID] && m.Status == string(cluster.Leaving) {
			_, err := r.callMembership(ctx, func() (schema.MembershipPlan, error) { return at.Membership().Remove(ctx, m.ID, false) })
			r.logf("remove %s: %v", m.ID, err)
		}
	}
	r.updateMemberIDs()
}

// stopFormerMembers checks that the nodes that have left hold no data, and stops them. The cluster
// must have converged.
func (r *run) stopFormerMembers(ctx context.Context) error {
	for _, id := range r.existingNodes() {
		if slices.Contains(r.memberIDs(), id) {
			continue
		}
		if n := r.c.Node(id); n != nil && !r.members.presumedLost[id] && n.Keys()+uint64(n.Hints()) > 0 {
			r.violation("a leaving node transfers all its data", "", "%s keeps %d copies and %d hints", id, n.Keys(), n.Hints())
		}
		r.logf("stop former member %s", id)
		if err := r.stop(ctx, []string{id}); err != nil {
			return err
		}
		r.members.lost[id] = true
	}
	r.forgetFormerMembers()
	return nil
}

// anyReadyNode returns a ready member, or nil.
func (r *run) anyReadyNode() *assembly.Node {
	for _, id := range r.memberIDs() {
		n := r.c.Node(id)
		if n == nil || !isReady(n) {
			continue
		}
		// If the response to its leave was lost, a node can have left while memberIDs still has it.
		if self := memberInfo(n, id); self.ID != "" && self.Status != string(cluster.Removed) {
			return n
		}
	}
	return nil
}

// memberInfo returns at's view of a member, or the zero value if the member is unknown.
func memberInfo(at *assembly.Node, id string) schema.MemberInfo {
	for _, m := range at.Cluster().Info().Members {
		if m.ID == id {
			return m
		}
	}
	return schema.MemberInfo{}
}

func (r *run) submitChange(ctx context.Context, at *assembly.Node, c *memberChange) error {
	p, err := r.callMembership(ctx, func() (schema.MembershipPlan, error) {
		switch c.kind {
		case plan.Leave:
			return at.Membership().Leave(ctx, c.leaving, false)
		case plan.Remove:
			return at.Membership().Remove(ctx, c.leaving, false)
		default:
			r.noteJoin(c.joining)
			return at.Membership().Join(ctx, r.c.Member(c.joining), c.leaving, false)
		}
	})
	if c.joining != "" {
		r.noteReplaced(c.leaving, p.ReplacesStatus)
	}
	return err
}

// noteReplaced records the status of a member right after the command that replaces it. The member is
// removed at once if it was unreachable at that moment.
func (r *run) noteReplaced(id, status string) {
	removed := status == string(cluster.Removed)
	r.members.presumedLost[id] = removed
	if removed && !r.members.lost[id] {
		// Unlike destroyNode, this has not waited until other nodes have the member's history.
		r.noteHistoryLost()
	}
}

// setWeight asks a ready node to change a member's weight. Failures are only logged, because the
// checks follow the cluster metadata.
func (r *run) setWeight(ctx context.Context, id string, weight int) {
	at := r.anyReadyNode()
	if at == nil || !slices.Contains(r.memberIDs(), id) || r.isLeaving(id) { // a join would cancel the leave
		return
	}
	ctx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	m := r.c.Member(id)
	m.Weight = weight
	_, err := r.callMembership(ctx, func() (schema.MembershipPlan, error) { return at.Membership().Join(ctx, m, "", false) })
	r.logf("set the weight of %s to %d: %v", id, weight, err)
}

// callMembership runs f but stops waiting when ctx is done, because calls to a paused node block.
// Every membership change must use it: the watcher has to scan before ownership changes; see
// [invariants.Watcher.Scan].
func (r *run) callMembership(ctx context.Context, f func() (schema.MembershipPlan, error)) (schema.MembershipPlan, error) {
	r.watcher.Scan()
	type answer struct {
		plan schema.MembershipPlan
		err  error
	}
	answers := make(chan answer, 1)
	r.members.requests.Go(func() {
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

// pendingMemberChange describes an unfinished membership change, or returns "".
func (r *run) pendingMemberChange() string {
	for _, c := range r.members.changes {
		if !c.decided {
			return "no node has accepted the " + string(c.kind) + " of " + c.joining + c.leaving
		}
	}
	if len(r.members.changes) == 0 {
		return ""
	}
	present := r.memberIDs()
	for _, id := range present {
		n := r.c.Node(id)
		if n == nil {
			return id + " is down"
		}
		info := n.Cluster().Info()
		for _, m := range info.Members {
			if want := slices.Contains(present, m.ID); want != (m.Status == string(cluster.Up)) || (!want && m.Status != string(cluster.Removed)) {
				return fmt.Sprintf("%s: %s is %s", id, m.ID, m.Status)
			}
		}
	}
	for _, id := range r.existingNodes() {
		n := r.c.Node(id)
		if n == nil || r.members.presumedLost[id] {
			continue
		}
		for _, tree := range n.Disk().Trees() {
			if root, _ := n.Disk().TreeRoot(tree); !root.IsZero() && n.Misplaced(tree) {
				return fmt.Sprintf("%s holds %d replicas that it does not own", id, root.Count)
			}
		}
	}
	return ""
}
