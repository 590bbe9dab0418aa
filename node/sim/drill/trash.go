package drill

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"dynamo/node/coordinator"
	"dynamo/node/problem"
	"dynamo/node/schema"
	"dynamo/node/sim"
	"dynamo/node/sim/history"
)

const shortRetention = 30 * time.Second

func withShortRetention(o *sim.Options) { o.Config.Limits.TrashRetention = shortRetention }

func trashDrills() []Drill {
	return []Drill{
		{"trash-follows-members", history.NotLost, 6, trashFollowsMembers, nil},
		{"trash-keeps-hints", history.NotLost, 5, trashKeepsHints, nil},
		{"undelete-earlier-generation", history.NotLost, 3, undeleteEarlierGeneration, withBaskets},
		{"undelete-after-isolated-purge", history.NotLost, 3, undeleteAfterIsolatedPurge, nil},
		{"undelete-after-lost-disks", history.NotLost, 4, undeleteAfterLostDisks, nil},
		{"undelete-without-one-node", history.NotLost, 3, undeleteWithoutOneNode, withShortRetention},
		{"undelete-is-interrupted", history.NotLost, 3, undeleteIsInterrupted, nil},
		{"drop-misses-creation", history.NotLost, 4, dropMissesCreation, withShortRetention},
		{"trash-counts-running-time", history.NotLost, 3, trashCountsRunningTime, withShortRetention},
	}
}

// inOrder runs steps until one fails.
func inOrder(steps ...func() error) error {
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

func (s *stage) undelete(ctx context.Context, via, keyspace string, generation uint64) error {
	_, err := s.c.Node(via).Keyspaces().UndeleteKeyspace(ctx, keyspace, generation, false)
	return err
}

func (s *stage) expectUndeleteRefused(ctx context.Context, via, keyspace, reason string) {
	if err := s.undelete(ctx, via, keyspace, 0); err == nil || !strings.Contains(err.Error(), reason) {
		s.violatef("undelete of %s via %s: got %v, want a refusal with %q", keyspace, via, err, reason)
	}
}

// writeAndDrop writes "v" to all primaries of a key, then drops the keyspace. It returns the key and
// its preference list.
func (s *stage) writeAndDrop(ctx context.Context, keyspace string) (key string, at []string, err error) {
	if key, at, err = s.pickKey(keyspace, 0); err != nil {
		return "", nil, err
	}
	all := coordinator.Options{W: coordinator.QuorumAll, PrimariesOnly: true}
	if _, err := s.write(ctx, call{via: at[0], keyspace: keyspace, key: key, value: "v", Options: all}); err != nil {
		return "", nil, err
	}
	return key, at, s.c.Node(at[0]).DropKeyspace(ctx, keyspace)
}

// trashFollowsMembers decommissions all owners of a key while its keyspace is in the trash.
func trashFollowsMembers(s *stage, ctx context.Context) error {
	key, at, err := s.writeAndDrop(ctx, notes)
	if err != nil {
		return err
	}
	for _, id := range at[:3] {
		if _, err := s.c.Node(at[3]).Membership().Leave(ctx, id, false); err != nil {
			return err
		}
	}
	if err := s.until(ctx, convergeTimeout, "the owners leave", func() bool { return s.areRemoved(at[3], at[:3]...) }); err != nil {
		return err
	}
	if err := s.undelete(ctx, at[3], notes, 0); err != nil {
		return err
	}
	for _, via := range at[3:] {
		s.checkStrictRead(ctx, via, key, "v")
	}
	return nil
}

// trashKeepsHints drops a keyspace while a write exists only in hints and its primaries are cut off.
func trashKeepsHints(s *stage, ctx context.Context) error {
	key, at, err := s.pickKey(notes, 0)
	if err != nil {
		return err
	}
	s.c.Cut(at[:3], at[3:])
	if err := s.wait(ctx, detectionDelay); err != nil {
		return err
	}
	if _, err := s.write(ctx, call{via: at[3], keyspace: notes, key: key, value: "v"}); err != nil {
		return err
	}
	return inOrder(
		func() error { return s.c.Node(at[3]).DropKeyspace(ctx, notes) },
		func() error { return s.c.Node(at[0]).DropKeyspace(ctx, notes) },
		func() error { return s.converge(ctx) },
		func() error { return s.wait(ctx, detectionDelay) },
		func() error { return s.undelete(ctx, at[1], notes, 0) },
		func() error { return s.expect(ctx, notes, key, "v") },
	)
}

// undeleteEarlierGeneration restores a keyspace whose name was reused with another resolver. A late
// write then needs the original options, resolver and version log.
func undeleteEarlierGeneration(s *stage, ctx context.Context) error {
	b, err := s.basket()
	if err != nil {
		return err
	}
	first := b.put(ctx, 0, "", `["a","b"]`, coordinator.QuorumAll)
	token := first
	for i := range 40 {
		token = b.put(ctx, 0, token, fmt.Sprintf(`["a","b","c%d"]`, i), coordinator.QuorumAll)
	}
	n := s.c.Node(b.at[1])
	if err := n.DropKeyspace(ctx, baskets); err != nil {
		return err
	}
	if _, _, err := n.Keyspaces().PutKeyspace(ctx, baskets, schema.KeyspaceChange{}); err != nil {
		return err
	}
	if _, err := n.Resolvers().Upload(ctx, baskets, schema.Upload{Builtin: "cart", Check: schema.CheckOff}); err != nil {
		return err
	}
	s.expectUndeleteRefused(ctx, b.at[2], baskets, "already exists")
	if err := inOrder(
		func() error { return s.expect(ctx, baskets, b.key) },
		func() error { return n.Keyspaces().PurgeKeyspace(ctx, baskets, 0) },
		func() error { return s.undelete(ctx, b.at[2], baskets, 1) },
	); err != nil {
		return err
	}
	b.put(ctx, 2, first, `["b"]`, 0)
	return b.expectFinal(ctx, `["b","c39"]`)
}

// undeleteAfterIsolatedPurge lets a node purge for lack of space behind a network partition.
func undeleteAfterIsolatedPurge(s *stage, ctx context.Context) error {
	_, at, err := s.writeAndDrop(ctx, notes)
	if err != nil {
		return err
	}
	if err := s.wait(ctx, time.Second); err != nil {
		return err
	}
	newer, _, err := s.writeAndDrop(ctx, buffered)
	if err != nil {
		return err
	}
	s.c.Cut(at[:1], at[1:2], at[2:])
	s.c.SetFree(at[0], 10<<20)
	if err := s.wait(ctx, detectionDelay); err != nil {
		return err
	}
	s.c.SetFree(at[0], ampleBytes)
	s.expectUndeleteRefused(ctx, at[1], notes, "too few members")
	s.c.Heal()
	if err := s.wait(ctx, detectionDelay); err != nil {
		return err
	}
	s.expectUndeleteRefused(ctx, at[1], notes, at[0]+" was short of disk space")
	if err := s.undelete(ctx, at[1], buffered, 0); err != nil {
		return err
	}
	return s.expect(ctx, buffered, newer, "v")
}

// undeleteAfterLostDisks wipes one owner and removes another, which may lose a write with W=2.
func undeleteAfterLostDisks(s *stage, ctx context.Context) error {
	key, at, err := s.writeAndDrop(ctx, notes)
	if err != nil {
		return err
	}
	if err := s.powerCut(ctx, at[:2]...); err != nil {
		return err
	}
	s.c.Wipe(at[0])
	s.exclude(at[1])
	if err := s.wait(ctx, detectionDelay); err != nil {
		return err
	}
	if _, err := s.c.Node(at[2]).Membership().Remove(ctx, at[1], false); err != nil {
		return err
	}
	if err := s.converge(ctx); err != nil {
		return err
	}
	if err := s.until(ctx, convergeTimeout, "the new disk is repaired", func() bool { return s.holds(at[0], key, "v") }); err != nil {
		return err
	}
	s.expectUndeleteRefused(ctx, at[2], notes, "may be incomplete")
	if _, err := s.c.Node(at[2]).Keyspaces().UndeleteKeyspace(ctx, notes, 0, true); err != nil {
		return err
	}
	return s.expect(ctx, notes, key, "v")
}

// trashCountsRunningTime stops the cluster halfway through the retention. The downtime must not
// count, and the time before it must.
func trashCountsRunningTime(s *stage, ctx context.Context) error {
	key, at, err := s.writeAndDrop(ctx, notes)
	if err != nil {
		return err
	}
	if _, _, err := s.writeAndDrop(ctx, buffered); err != nil {
		return err
	}
	if err := s.wait(ctx, shortRetention/2); err != nil {
		return err
	}
	for _, id := range at {
		if err := s.c.Stop(ctx, id); err != nil {
			return err
		}
	}
	if err := inOrder(
		func() error { return s.wait(ctx, 2*shortRetention) },
		func() error { return s.converge(ctx) },
		func() error { return s.wait(ctx, detectionDelay) },
		func() error { return s.undelete(ctx, at[1], notes, 0) },
		func() error { return s.wait(ctx, shortRetention/2) },
	); err != nil {
		return err
	}
	s.expectUndeleteRefused(ctx, at[1], buffered, "trash_retention")
	if slices.ContainsFunc(at, func(id string) bool { return s.c.Node(id).Keys() != 1 }) {
		s.violatef("every node should hold the undeleted key and no other")
	}
	return s.expect(ctx, notes, key, "v")
}

// undeleteWithoutOneNode undeletes a keyspace while one node is cut off. That node purges its
// replicas when the retention ends, and must get them back.
func undeleteWithoutOneNode(s *stage, ctx context.Context) error {
	key, at, err := s.writeAndDrop(ctx, notes)
	if err != nil {
		return err
	}
	s.c.Cut(at[:1], at[1:])
	if err := s.undelete(ctx, at[1], notes, 0); err != nil {
		return err
	}
	s.checkStrictRead(ctx, at[2], key, "v")
	if err := s.until(ctx, convergeTimeout, "the isolated node purges", func() bool { return s.c.Node(at[0]).Keys() == 0 }); err != nil {
		return err
	}
	s.c.Heal()
	return s.until(ctx, convergeTimeout, "the node is refilled", func() bool {
		got, _, err := s.read(ctx, call{via: at[0], keyspace: notes, key: key, Options: coordinator.Options{R: 1}})
		if err == nil && len(got) == 0 {
			s.violatef("%s answers from its purged replica", at[0])
			return true
		}
		return s.holds(at[0], key, "v")
	})
}

// undeleteIsInterrupted cuts a node off between the phases of an undelete. Clients get not_ready
// until the undelete finishes by itself.
func undeleteIsInterrupted(s *stage, ctx context.Context) error {
	key, at, err := s.writeAndDrop(ctx, notes)
	if err != nil {
		return err
	}
	for _, id := range at[:2] {
		s.slow(id, at[2], 100*time.Millisecond, 101*time.Millisecond, 0)
	}
	restoring := func() bool {
		trash := s.c.Node(at[0]).Keyspaces().Trash().Keyspaces
		return len(trash) == 1 && trash[0].Restoring
	}
	var undeleteErr error
	var wg sync.WaitGroup
	wg.Go(func() { undeleteErr = s.undelete(ctx, at[0], notes, 0) })
	err = s.until(ctx, convergeTimeout, "the undelete begins", restoring)
	s.c.Cut(at[:2], at[2:])
	if wg.Wait(); err != nil {
		return err
	}
	_, _, readErr := s.read(ctx, call{via: at[1], keyspace: notes, key: key})
	_, writeErr := s.write(ctx, call{via: at[0], keyspace: notes, key: key, value: "w"})
	for _, err := range []error{undeleteErr, readErr, writeErr} {
		if e, ok := errors.AsType[*problem.Error](err); !ok || e.Code != problem.NotReady || !e.Retryable {
			s.violatef("during an undelete: got %v, want a retryable not_ready", err)
		}
	}
	s.c.Heal()
	return inOrder(
		func() error {
			return s.until(ctx, convergeTimeout, "the undelete finishes", func() bool { return !restoring() })
		},
		func() error { return s.wait(ctx, 2*detectionDelay) },
		func() error { return s.expect(ctx, notes, key, "v") },
	)
}

// dropMissesCreation creates a keyspace on both sides of a network partition, and drops or purges it
// on one. The other side's data must outlive the retention.
func dropMissesCreation(s *stage, ctx context.Context) error {
	const name = "twice"
	dropper, writer := s.c.Node(s.ids[0]).Keyspaces(), s.c.Node(s.ids[2]).Keyspaces()
	s.c.Cut(s.ids[:2], s.ids[2:])
	if err := s.wait(ctx, detectionDelay); err != nil {
		return err
	}
	for _, k := range []*coordinator.Keyspaces{dropper, writer} {
		if _, _, err := k.PutKeyspace(ctx, name, schema.KeyspaceChange{}); err != nil {
			return err
		}
	}
	if _, err := s.write(ctx, call{via: s.ids[2], keyspace: name, key: "k", value: "v"}); err != nil {
		return err
	}
	drop := func() error { return dropper.DropKeyspace(ctx, name) }
	if s.opts.Seed%2 == 0 {
		drop = func() error { return dropper.PurgeKeyspace(ctx, name, 0) }
	}
	return inOrder(
		drop,
		func() error { return s.converge(ctx) },
		func() error { return s.wait(ctx, 2*shortRetention) },
		func() error { return s.undelete(ctx, s.ids[1], name, 0) },
		func() error { return s.expect(ctx, name, "k", "v") },
	)
}
