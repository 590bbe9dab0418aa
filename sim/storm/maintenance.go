package storm

import (
	"context"
	"fmt"
	"slices"
	"time"

	"dynamo/node/config"
	"dynamo/node/schema"
	"dynamo/sim/plan"
)

// The planned changes in this file run under load, and wait only for what the manual tells an operator
// to wait for.

// maintenanceFinishes is the promise that a wait of an operator ends.
const maintenanceFinishes = "planned changes finish"

// replaceDisks gives each member an empty disk.
func (r *run) replaceDisks(ctx context.Context, f plan.Fault) error {
	members := r.memberIDs()
	r.oldKeys.RecordHistory(ctx, len(members))
	for i, id := range members {
		if err := r.awaitCanWipe(ctx, id); err != nil {
			return err
		}
		if i > 0 {
			r.oldKeys.CheckHistory(ctx)
		}
		r.noteFault(f)
		r.logf("replace the disk of %s", id)
		if err := r.stop(ctx, []string{id}); err != nil {
			return err
		}
		r.noteReplacedDisk(id)
		r.c.Wipe(id)
		if err := r.bootOne(ctx, id); err != nil {
			return err
		}
	}
	if err := r.awaitSynced(ctx, members...); err != nil {
		return err
	}
	r.oldKeys.CheckHistory(ctx)
	r.noteConverged()
	return nil
}

// replaceNodes replaces each member with its successor.
func (r *run) replaceNodes(ctx context.Context, f plan.Fault) error {
	members := r.memberIDs()
	atOnce := 1
	if f.Percent%2 == 1 {
		atOnce = len(members)
	}
	r.oldKeys.RecordHistory(ctx, len(members)/atOnce)
	for group := range slices.Chunk(members, atOnce) {
		r.noteFault(f)
		for _, id := range group {
			c := &memberChange{kind: plan.Replace, joining: r.plan.Successor(id), leaving: id}
			r.members.changes = append(r.members.changes, c)
			if err := r.bootOne(ctx, c.joining); err != nil {
				return err
			}
		}
		err := r.await(ctx, func() string {
			r.submitChanges(ctx)
			return r.pendingMemberChange()
		})
		if err != nil {
			return err
		}
		if err := r.stopFormerMembers(ctx); err != nil {
			return err
		}
		r.oldKeys.CheckHistory(ctx)
	}
	r.noteConverged()
	return nil
}

// currentFile returns a node's cluster file as an operator maintains it: with the current members and
// the node itself. After ReplaceNodes, a new disk would find no member in the initial file.
func (r *run) currentFile(id string) (string, *config.Cluster) {
	file := *r.cluster
	file.Nodes = slices.DeleteFunc(slices.Clone(file.Nodes), func(n config.Node) bool {
		return n.ID != id && !slices.Contains(r.memberIDs(), n.ID)
	})
	return id, &file
}

// convergeAndSync is like converge, but also waits until every member has the history that it needs.
func (r *run) convergeAndSync(ctx context.Context) error {
	if err := r.converge(ctx); err != nil {
		return err
	}
	return r.awaitSynced(ctx, r.memberIDs()...)
}

// awaitSynced waits until "dynamo health --synced" succeeds on the nodes.
func (r *run) awaitSynced(ctx context.Context, ids ...string) error {
	return r.await(ctx, func() string {
		for _, id := range ids {
			n := r.c.Node(id)
			if n == nil || !isReady(n) {
				return id + " is not ready"
			}
			if err := n.Cluster().CheckSynced(ctx); err != nil {
				return fmt.Sprintf("%s: %v", id, err)
			}
		}
		return ""
	})
}

// awaitCanWipe waits until "dynamo cluster can-stop --wipe" succeeds for a node.
func (r *run) awaitCanWipe(ctx context.Context, id string) error {
	return r.await(ctx, func() string {
		if err := r.c.CanStop(ctx, id, schema.StopQuery{Node: id, Wipe: true}, 0); err != nil {
			return fmt.Sprintf("%s cannot be wiped: %v", id, err)
		}
		return ""
	})
}

// await waits until pending returns no reason to wait, and reports a violation if that takes too long.
func (r *run) await(ctx context.Context, pending func() string) error {
	began := r.elapsed()
	for reason := pending(); reason != ""; reason = pending() {
		if r.elapsed()-began > convergeTimeout {
			r.violation(maintenanceFinishes, "", "after %v without faults: %s", convergeTimeout, reason)
			return nil
		}
		if err := r.sleep(ctx, 200*time.Millisecond); err != nil {
			return err
		}
	}
	return nil
}
