package drill

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
	"dynamo/node/services/listing"
	"dynamo/sim"
	"dynamo/sim/history"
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
		{"cancel-join-beside-failure", "a cancelled join costs no availability", 7, cancelJoinBesideFailure, withLastAsSpare},
		{"failure-during-join", "a blocked change names its reason", 5, failureDuringJoin, withLastAsSpare},
		{"remove-after-failed-join", "a blocked change names its reason", 5, removeAfterFailedJoin, withLastAsSpare},
		{"replace-after-failed-join", "a blocked change names its reason", 5, replaceAfterFailedJoin, withThreeMembers},
		{"cancel-join-beside-full-disk", history.NotLost, 5, cancelJoinBesideFullDisk, func(o *sim.Options) {
			withThreeMembers(o)
			o.Interceptable = true
		}},
		{"ask-removed-node", "a blocked change names its reason", 4, askRemovedNode, nil},
		{"reuse-id", history.Strict, 4, reuseID, func(o *sim.Options) {
			withLastAsSpare(o)
			o.Interceptable = true
		}},
	}
}

func withLastAsSpare(o *sim.Options) { o.Spare = []string{o.Config.Nodes[len(o.Config.Nodes)-1].ID} }

func withThreeMembers(o *sim.Options) { o.Spare = []string{"n4", "n5"} }

// seedKey writes "v" to all replicas of a key, and returns the key and its preference list.
func (s *stage) seedKey() (key string, at []string) {
	key, at = s.pickKey(notes, 0)
	all := coordinator.Options{W: coordinator.QuorumAll, PrimariesOnly: true}
	s.Put(sim.Call{Via: at[0], Keyspace: notes, Key: key, Value: "v", Options: all})
	s.Wait(detectionDelay)
	return key, at
}

// refusesRemoval expects that removing id is a conflict whose message contains advice.
func (s *stage) refusesRemoval(via, id, advice string) bool {
	_, err := s.Node(via).Membership().Remove(s.Ctx, id, false)
	e, ok := errors.AsType[*problem.Error](err)
	if !ok || e.Code != problem.Conflict || !strings.Contains(e.Detail, advice) {
		s.Errorf("remove %s: got %v, want a conflict that names %q", id, err, advice)
		return false
	}
	return true
}

// awaitMembers starts the nodes in s.IDs, and waits until they are the only members, all own
// partitions, and no transfer is in progress.
func (s *stage) awaitMembers() {
	s.Start(s.IDs...)
	unfinished := func(m schema.MemberInfo) bool {
		if slices.Contains(s.IDs, m.ID) {
			return m.Status != string(cluster.Up) || m.Partitions == 0
		}
		return m.Status != string(cluster.Removed)
	}
	s.Until(sim.ConvergeTimeout, fmt.Sprint("the members are ", s.IDs), func() bool {
		info := s.Node(s.IDs[0]).Cluster().Info()
		return !info.Moving && !slices.ContainsFunc(info.Members, unfinished)
	})
}

// removeRunningNode removes a node that all members reach, except the one that gets the command.
func removeRunningNode(s *stage) {
	key, at := s.seedKey()
	s.CutLinks(sim.Link{From: at[0], To: at[1]}, sim.Link{From: at[1], To: at[0]})
	if !s.refusesRemoval(at[0], at[1], "cluster leave") {
		return
	}
	s.Expect(notes, key, "v")
}

// removeLastCopy stops and removes the owners of a key before their data can be transferred. A
// removal that leaves no copy must be refused unless data loss is accepted.
func removeLastCopy(s *stage) {
	key, at := s.seedKey()
	s.Stop(at[:2]...)
	admin := s.Node(at[3]).Membership()
	p, err := admin.Remove(s.Ctx, at[0], true)
	s.Must(err)
	if want := (schema.CopiesLeft{Keyspace: notes, N: 3, W: 2, Left: 1, WritesAtRisk: true}); !slices.Contains(p.Copies, want) {
		s.Errorf("the plan has %+v, want %+v", p.Copies, want)
	}
	s.Stop(at[2])
	if !s.refusesRemoval(at[3], at[0], "--accept-data-loss") {
		return
	}
	for _, id := range at[:2] {
		s.MustDo(admin.Change(s.Ctx, cluster.Command{Verb: cluster.VerbRemove, Node: s.Member(id), AcceptDataLoss: true}))
		s.exclude(id)
	}
	s.Wait(2 * detectionDelay)
	if !s.refusesRemoval(at[3], at[2], "--accept-data-loss") {
		return
	}
	s.awaitMembers()
	s.Expect(notes, key, "v")
}

// removeBesideNewDisks removes an owner while the other two run with disks that are still empty.
func removeBesideNewDisks(s *stage) {
	key, at := s.seedKey()
	s.Stop(at[:3]...)
	s.Wipe(at[0])
	s.Wipe(at[1])
	s.Start(at[:2]...)
	s.Wait(recoveryTimeout)
	if !s.refusesRemoval(at[3], at[2], "--accept-data-loss") {
		return
	}
	// After the new disks were filled, the same command succeeds.
	s.Converge()
	s.Wait(4 * detectionDelay)
	s.Stop(at[2])
	s.MustDo(s.Node(at[3]).Membership().Remove(s.Ctx, at[2], false))
	s.exclude(at[2])
	s.awaitMembers()
	s.Expect(notes, key, "v")
}

// cancelReplace cancels a replacement while a member is down and the new node has the only copy of
// a write. The seed chooses the command.
func cancelReplace(s *stage) {
	const spare = "n5"
	key, at := s.seedKey()
	s.Stop(at[3])
	s.Boot(spare)
	admin := s.Node(at[1]).Membership()
	successor := s.Member(spare)
	successor.Zone = s.Member(at[0]).Zone // so that it gets the same replicas
	s.MustDo(admin.Join(s.Ctx, successor, at[0], false))
	s.Until(sim.ConvergeTimeout, "the transfer starts", func() bool { return s.holds(spare, key, "v") })
	s.Start(spare)
	s.Cut([]string{spare}, at)
	s.Wait(2 * detectionDelay)
	s.Put(sim.Call{Via: spare, Keyspace: notes, Key: key, Value: "w", Options: coordinator.Options{W: 1}})
	s.Heal()
	commands := []cluster.Command{
		{Verb: cluster.VerbCancel, Node: s.Member(spare)},
		{Verb: cluster.VerbCancel, Node: s.Member(at[0])},
		{Verb: cluster.VerbRemove, Node: s.Member(spare)},
		{Verb: cluster.VerbJoin, Node: s.Member(at[0])},
	}
	for range 2 { // a retry must not cancel the cancellation
		s.MustDo(admin.Change(s.Ctx, commands[s.opts.Seed%4]))
	}
	s.awaitMembers()
	s.Expect(notes, key, "v", "w")
}

// cancelLeave cancels a leave after increasing delays, until it comes too late. Each read must see
// the preceding write.
func cancelLeave(s *stage) {
	key, at := s.seedKey()
	admin, last, writes := s.Node(at[1]).Membership(), "v", 0
	work := func(steps int) {
		for range steps {
			q := sim.Call{Via: at[1+writes%4], Keyspace: notes, Key: key, Options: strict()}
			a := s.Get(q)
			if got := sim.Values(a); !slices.Equal(got, []string{last}) {
				s.Errorf("%s via %s is %q, want %q", key, q.Via, got, last)
			}
			writes++
			last = fmt.Sprint("v", writes)
			q.Token, q.Value = a.Token, last
			s.Put(q)
			s.Wait(70 * time.Millisecond)
		}
	}
	for steps := int(s.opts.Seed % 3); slices.Contains(s.IDs, at[0]); steps += 3 {
		s.MustDo(admin.Leave(s.Ctx, at[0], false))
		work(steps)
		_, err := admin.Cancel(s.Ctx, at[0], false)
		if err != nil && s.areRemoved(at[1], at[0]) {
			s.exclude(at[0])
		} else {
			s.Must(err)
		}
		work(10)
		s.awaitMembers()
	}
	s.Expect(notes, key, last)
}

// cancelJoinBesideFailure adds a node while a member is down. The node fails too, and its join is cancelled.
// Every key has two primaries again, so listings must work.
func cancelJoinBesideFailure(s *stage) {
	s.seedKey()
	s.Stop("n5")
	s.join("n7", "")
	s.awaitBlocked("n2", "n5 cannot be reached")
	s.Wait(2 * detectionDelay)
	s.Stop("n7")
	s.MustDo(s.Node("n1").Membership().Cancel(s.Ctx, "n7", false))
	s.Wait(detectionDelay)
	if err := s.tryListing("n1"); err != nil {
		s.Errorf("listing after the cancellation: %v", err)
	}
}

func (s *stage) tryListing(via string) error {
	ctx, cancel := context.WithTimeout(s.Ctx, s.ReadTimeout)
	defer cancel()
	_, err := s.Node(via).Requests().List(ctx, listing.Request{Keyspace: notes, Limit: 10})
	return err
}

// cancelFailedJoin stops the member n3 and the new node n5 after the move has begun, and cancels the join. Its ring
// outlasts the cancellation, so the plan, the transfers, the status and failed requests must say what to do.
// It returns a key with the value "v".
func (s *stage) cancelFailedJoin() (key string) {
	key, _ = s.seedKey()
	s.join("n5", "")
	s.Until(time.Minute, "the move begins", func() bool { return s.Node("n1").Cluster().Info().Moving })
	s.PowerCut("n3", "n5")
	s.exclude("n5")
	plan, err := s.Node("n1").Membership().Cancel(s.Ctx, "n5", false)
	s.Must(err)
	const reason = "n3 cannot be reached"
	s.awaitBlocked("n2", reason)
	for _, got := range [][]string{plan.Warnings, s.Node("n2").Cluster().Info().Warnings} {
		if !strings.Contains(strings.Join(got, " "), reason) {
			s.Errorf("got the warnings %q, want %q", got, reason)
		}
	}
	const advice = "start, remove or replace"
	if err := s.tryListing("n1"); err == nil || !strings.Contains(err.Error(), advice) {
		s.Errorf("listing without two owners: got %v, want an error with %q", err, advice)
	}
	return key
}

// expectAvailable waits for the end of all changes, and checks that listings work and that key has the value "v".
func (s *stage) expectAvailable(key string) {
	s.awaitMembers()
	s.Expect(notes, key, "v")
	if err := s.tryListing("n1"); err != nil {
		s.Errorf("listing after the change: %v", err)
	}
}

// failureDuringJoin ends a cancelled join by starting the member that is down.
func failureDuringJoin(s *stage) {
	key := s.cancelFailedJoin()
	s.Start("n3")
	s.expectAvailable(key)
}

// removeAfterFailedJoin ends a cancelled join by removing the member that is down.
func removeAfterFailedJoin(s *stage) {
	key := s.cancelFailedJoin()
	s.MustDo(s.Node("n1").Membership().Remove(s.Ctx, "n3", false))
	s.exclude("n3")
	s.expectAvailable(key)
}

// replaceAfterFailedJoin ends a cancelled join in a cluster that is too small for a removal.
func replaceAfterFailedJoin(s *stage) {
	key := s.cancelFailedJoin()
	s.join("n4", "n3")
	s.expectAvailable(key)
}

// cancelJoinBesideFullDisk cancels the join of a node that has hints for the full n3. They may count toward W, so the
// node must stay. It must not block the replacement of n3, which lets it leave.
func cancelJoinBesideFullDisk(s *stage) {
	c := s.newFullCluster()
	c.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
		if r.Message.Kind() == wire.KindTreeCompare { // keeps the join from finishing
			return nil, errRefused()
		}
		return r.Send()
	})
	c.join("n5", "")
	c.Until(time.Minute, "the move begins", func() bool { return c.Node("n1").Cluster().Info().Moving })
	c.Wait(detectionDelay)
	c.writeKeys("n1", "", coordinator.Options{})
	c.MustDo(c.Node("n1").Membership().Cancel(c.Ctx, "n5", false))
	c.exclude("n5")
	c.Intercept(nil)
	c.awaitBlocked("n1", "the disk of n3 is full, and it must receive data: make space on it, or replace it")
	c.join("n4", "n3")
	c.Until(time.Minute, "the replacement begins", func() bool { return c.Node("n1").Cluster().Info().Moving })
	if got := fmt.Sprint(c.Node("n1").Membership().Transfers().Waiting); strings.Contains(got, "is full") {
		c.Errorf("the replacement is reported as blocked: %s", got)
	}
	c.awaitMembers()
	c.expectTwoCopies()
}

// askRemovedNode starts a node that has missed the end of its leave. The members refuse it, so its metadata stays
// outdated. It must not advise to remove them.
func askRemovedNode(s *stage) {
	s.seedKey()
	s.MustDo(s.Node("n4").Membership().Leave(s.Ctx, "n4", false))
	s.PowerCut("n4")
	s.exclude("n4")
	s.MustDo(s.Node("n1").Membership().Remove(s.Ctx, "n4", false))
	s.awaitMembers()
	s.Boot("n4")
	s.Wait(2 * detectionDelay)
	n := s.Node("n4")
	if got := fmt.Sprint(n.Membership().Transfers().Waiting, n.Cluster().Info().Warnings); strings.Contains(got, "cannot be reached") {
		s.Errorf("the removed node reports the members as down: %s", got)
	}
	s.awaitBlocked("n4", "this node was removed")
}

// reuseID gives up the replacement of a lost node, and joins an empty node under the old ID. That
// node owns partitions at once, and must not report their keys as absent.
func reuseID(s *stage) {
	key, at := s.seedKey()
	s.Stop(at[0])
	admin := s.Node(at[1]).Membership()
	s.MustDo(admin.Join(s.Ctx, s.Member("n4"), at[0], false))
	s.MustDo(admin.Cancel(s.Ctx, "n4", false))
	s.Wipe(at[0])
	s.Boot(at[0])
	s.Wait(recoveryTimeout)
	s.Intercept(func(_ context.Context, r sim.Request) (wire.Message, error) {
		if r.Message.Kind() == wire.KindTreeCompare {
			return nil, errRefused()
		}
		return r.Send()
	})
	s.MustDo(admin.Join(s.Ctx, s.Member(at[0]), "", false))
	s.Start(at[0])
	// A node that had only restarted would count without the members that it cannot reach.
	s.Cut(at[:1], at[1:])
	s.Wait(2 * time.Second)
	strict := coordinator.Options{R: 1, PrimariesOnly: true} // a sloppy read of one replica may miss writes anyway
	got, err := s.TryGet(sim.Call{Via: at[0], Keyspace: notes, Key: key, Options: strict})
	if err == nil && len(sim.Values(got)) == 0 {
		s.Errorf("%s counts toward read quorums before it has its data", at[0])
	}
	s.Intercept(nil)
	s.Heal()
	s.awaitMembers()
	s.Expect(notes, key, "v")
}
