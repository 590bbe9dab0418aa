package drill

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/coordinator"
	"dynamo/node/problem"
	"dynamo/node/schema"
	"dynamo/node/sim"
	"dynamo/node/sim/history"
)

// recoveryTimeout is longer than a node with a new disk waits for unreachable replicas.
const recoveryTimeout = 70 * time.Second

// membershipCommands returns the drills for counting copies and for cancelling changes.
func membershipCommands() []Drill {
	return []Drill{
		{"remove-running-node", history.NotLost, 5, removeRunningNode, nil},
		{"remove-last-copy", history.NotLost, 6, removeLastCopy, nil},
		{"remove-beside-new-disks", history.NotLost, 6, removeBesideNewDisks, nil},
		{"cancel-replace", history.NotLost, 5, cancelReplace, withLastAsSpare},
		{"cancel-leave", history.Strict, 5, cancelLeave, nil},
		{"reuse-id", history.Strict, 4, reuseID, withLastAsSpare},
	}
}

func withLastAsSpare(o *sim.Options) { o.Spare = []string{o.Config.Nodes[len(o.Config.Nodes)-1].ID} }

// seedKey writes "v" to all replicas of a key, and returns the key and its preference list.
func (s *stage) seedKey(ctx context.Context) (key string, at []string, err error) {
	if key, at, err = s.pickKey(notes, 0); err != nil {
		return "", nil, err
	}
	all := coordinator.Options{W: coordinator.QuorumAll, PrimariesOnly: true}
	_, err = s.write(ctx, call{via: at[0], keyspace: notes, key: key, value: "v", Options: all})
	return key, at, errors.Join(err, s.wait(ctx, detectionDelay))
}

func (s *stage) stop(ctx context.Context, ids ...string) (err error) {
	for _, id := range ids {
		err = errors.Join(err, s.c.Stop(ctx, id))
	}
	return err
}

// refusesRemoval expects that removing id is a conflict whose message contains advice.
func (s *stage) refusesRemoval(ctx context.Context, via, id, advice string) bool {
	_, err := s.c.Node(via).Membership().Remove(ctx, id, false)
	e, ok := errors.AsType[*problem.Error](err)
	if !ok || e.Code != problem.Conflict || !strings.Contains(e.Detail, advice) {
		s.violatef("remove %s: got %v, want a conflict that names %q", id, err, advice)
		return false
	}
	return true
}

// awaitMembers starts the nodes in s.ids, and waits until they are the only members, all own
// partitions, and no transfer is in progress.
func (s *stage) awaitMembers(ctx context.Context) error {
	if err := s.boot(ctx, s.ids...); err != nil {
		return err
	}
	unfinished := func(m schema.MemberInfo) bool {
		if slices.Contains(s.ids, m.ID) {
			return m.Status != string(cluster.Up) || m.Partitions == 0
		}
		return m.Status != string(cluster.Removed)
	}
	return s.until(ctx, convergeTimeout, fmt.Sprint("the members are ", s.ids), func() bool {
		info := s.c.Node(s.ids[0]).Cluster().Info()
		return !info.Moving && !slices.ContainsFunc(info.Members, unfinished)
	})
}

// removeRunningNode removes a node that all members reach, except the one that gets the command.
func removeRunningNode(s *stage, ctx context.Context) error {
	key, at, err := s.seedKey(ctx)
	if err != nil {
		return err
	}
	s.c.CutLinks(sim.Link{From: at[0], To: at[1]}, sim.Link{From: at[1], To: at[0]})
	if !s.refusesRemoval(ctx, at[0], at[1], "cluster leave") {
		return nil
	}
	return s.expect(ctx, notes, key, "v")
}

// removeLastCopy stops and removes the owners of a key before their data can be transferred. A
// removal that leaves no copy must be refused unless data loss is accepted.
func removeLastCopy(s *stage, ctx context.Context) error {
	key, at, err := s.seedKey(ctx)
	if err != nil {
		return err
	}
	if err := s.stop(ctx, at[:2]...); err != nil {
		return err
	}
	admin := s.c.Node(at[3]).Membership()
	p, err := admin.Remove(ctx, at[0], true)
	if err != nil {
		return err
	}
	if want := (schema.CopiesLeft{Keyspace: notes, N: 3, W: 2, Left: 1, WritesAtRisk: true}); !slices.Contains(p.Copies, want) {
		s.violatef("the plan has %+v, want %+v", p.Copies, want)
	}
	if err := s.stop(ctx, at[2]); err != nil {
		return err
	}
	if !s.refusesRemoval(ctx, at[3], at[0], "--accept-data-loss") {
		return nil
	}
	for _, id := range at[:2] {
		if _, err := admin.Change(ctx, cluster.Command{Verb: cluster.VerbRemove, Node: s.c.Member(id), AcceptDataLoss: true}); err != nil {
			return err
		}
		s.exclude(id)
	}
	if err := s.wait(ctx, 2*detectionDelay); err != nil {
		return err
	}
	if !s.refusesRemoval(ctx, at[3], at[2], "--accept-data-loss") {
		return nil
	}
	if err := s.awaitMembers(ctx); err != nil {
		return err
	}
	return s.expect(ctx, notes, key, "v")
}

// removeBesideNewDisks removes an owner while the other two run with disks that are still empty.
func removeBesideNewDisks(s *stage, ctx context.Context) error {
	key, at, err := s.seedKey(ctx)
	if err != nil {
		return err
	}
	if err := s.stop(ctx, at[:3]...); err != nil {
		return err
	}
	s.c.Wipe(at[0])
	s.c.Wipe(at[1])
	if err := errors.Join(s.boot(ctx, at[:2]...), s.wait(ctx, recoveryTimeout)); err != nil {
		return err
	}
	if !s.refusesRemoval(ctx, at[3], at[2], "--accept-data-loss") {
		return nil
	}
	// After the new disks were filled, the same command succeeds.
	if err := errors.Join(s.converge(ctx), s.wait(ctx, 4*detectionDelay), s.stop(ctx, at[2])); err != nil {
		return err
	}
	if _, err := s.c.Node(at[3]).Membership().Remove(ctx, at[2], false); err != nil {
		return err
	}
	s.exclude(at[2])
	if err := s.awaitMembers(ctx); err != nil {
		return err
	}
	return s.expect(ctx, notes, key, "v")
}

// cancelReplace cancels a replacement while a member is down and the new node has the only copy of
// a write. The seed chooses the command.
func cancelReplace(s *stage, ctx context.Context) error {
	const spare = "n5"
	key, at, err := s.seedKey(ctx)
	if err != nil {
		return err
	}
	if err := errors.Join(s.stop(ctx, at[3]), s.c.Boot(ctx, spare)); err != nil {
		return err
	}
	admin := s.c.Node(at[1]).Membership()
	successor := s.c.Member(spare)
	successor.Zone = s.c.Member(at[0]).Zone // so that it gets the same replicas
	if _, err := admin.Join(ctx, successor, at[0], false); err != nil {
		return err
	}
	if err := s.until(ctx, convergeTimeout, "the transfer starts", func() bool { return s.holds(spare, key, "v") }); err != nil {
		return err
	}
	if err := s.boot(ctx, spare); err != nil {
		return err
	}
	s.c.Cut([]string{spare}, at)
	if err := s.wait(ctx, 2*detectionDelay); err != nil {
		return err
	}
	if _, err := s.write(ctx, call{via: spare, keyspace: notes, key: key, value: "w", Options: coordinator.Options{W: 1}}); err != nil {
		return err
	}
	s.c.Heal()
	commands := []cluster.Command{
		{Verb: cluster.VerbCancel, Node: s.c.Member(spare)},
		{Verb: cluster.VerbCancel, Node: s.c.Member(at[0])},
		{Verb: cluster.VerbRemove, Node: s.c.Member(spare)},
		{Verb: cluster.VerbJoin, Node: s.c.Member(at[0])},
	}
	for range 2 { // a retry must not cancel the cancellation
		if _, err := admin.Change(ctx, commands[s.opts.Seed%4]); err != nil {
			return err
		}
	}
	if err := s.awaitMembers(ctx); err != nil {
		return err
	}
	return s.expect(ctx, notes, key, "v", "w")
}

// cancelLeave cancels a leave after increasing delays, until it comes too late. Each read must see
// the preceding write.
func cancelLeave(s *stage, ctx context.Context) error {
	key, at, err := s.seedKey(ctx)
	if err != nil {
		return err
	}
	admin, last, writes := s.c.Node(at[1]).Membership(), "v", 0
	work := func(steps int) error {
		for range steps {
			q := call{via: at[1+writes%4], keyspace: notes, key: key, Options: strict()}
			got, token, err := s.read(ctx, q)
			if err != nil {
				return err
			}
			if !slices.Equal(got, []string{last}) {
				s.violatef("%s via %s is %q, want %q", key, q.via, got, last)
			}
			writes++
			last = fmt.Sprint("v", writes)
			q.token, q.value = token, last
			if _, err := s.write(ctx, q); err != nil {
				return err
			}
			if err := s.wait(ctx, 70*time.Millisecond); err != nil {
				return err
			}
		}
		return nil
	}
	for steps := int(s.opts.Seed % 3); slices.Contains(s.ids, at[0]); steps += 3 {
		if _, err := admin.Leave(ctx, at[0], false); err != nil {
			return err
		}
		if err := work(steps); err != nil {
			return err
		}
		_, err := admin.Cancel(ctx, at[0], false)
		if err != nil && s.areRemoved(at[1], at[0]) {
			s.exclude(at[0])
		} else if err != nil {
			return err
		}
		if err := errors.Join(work(10), s.awaitMembers(ctx)); err != nil {
			return err
		}
	}
	return s.expect(ctx, notes, key, last)
}

// reuseID gives up the replacement of a lost node, and joins an empty node under the old ID. That
// node owns partitions at once, and must not report their keys as absent.
func reuseID(s *stage, ctx context.Context) error {
	key, at, err := s.seedKey(ctx)
	if err != nil {
		return err
	}
	if err := s.stop(ctx, at[0]); err != nil {
		return err
	}
	admin := s.c.Node(at[1]).Membership()
	if _, err := admin.Join(ctx, s.c.Member("n4"), at[0], false); err != nil {
		return err
	}
	if _, err := admin.Cancel(ctx, "n4", false); err != nil {
		return err
	}
	s.c.Wipe(at[0])
	if err := errors.Join(s.c.Boot(ctx, at[0]), s.wait(ctx, recoveryTimeout)); err != nil {
		return err
	}
	for _, id := range at[1:] {
		s.slow(at[0], id, farLatency, farLatency, 0)
	}
	if _, err := admin.Join(ctx, s.c.Member(at[0]), "", false); err != nil {
		return err
	}
	if err := s.boot(ctx, at[0]); err != nil {
		return err
	}
	if !s.c.Node(at[0]).Recovering() && !s.holds(at[0], key, "v") {
		s.violatef("%s counts toward read quorums before it has its data", at[0])
	}
	if err := s.awaitMembers(ctx); err != nil {
		return err
	}
	return s.expect(ctx, notes, key, "v")
}
