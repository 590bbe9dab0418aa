package drill

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"dynamo/node/coordinator"
	"dynamo/node/sim"
)

// withLostKeys configures one replica per key, and makes the last node a spare.
func withLostKeys(o *sim.Options) {
	o.Fatal = func(string, error) {} // see restartForRepair
	for i := range o.Config.Keyspaces {
		ks := &o.Config.Keyspaces[i]
		ks.N, ks.R, ks.W = 1, 1, 1
	}
	o.Spare = []string{o.Config.Nodes[len(o.Config.Nodes)-1].ID}
}

// lostKeysMove damages the only copy of a key, then restarts and replaces its node. The key must
// still be reported as lost, rather than absent, on the new node.
func lostKeysMove(s *stage, ctx context.Context) error {
	const old, successor = "n1", "n2"
	s.ids = []string{old}
	if err := inOrder(
		func() error { return s.fillTables(ctx, notes) },
		func() error { return s.damageKey(old, 0, flipBit) },
		func() error { return s.restartForRepair(ctx, old) },
		func() error { return errors.Join(s.c.Stop(ctx, old), s.c.Start(ctx, old)) },
	); err != nil {
		return err
	}
	s.expectLostKey(ctx, old)

	if err := errors.Join(s.c.Boot(ctx, successor), s.wait(ctx, 5*time.Second)); err != nil {
		return err
	}
	if _, err := s.c.Node(old).Membership().Join(ctx, s.c.Member(successor), old, false); err != nil {
		return err
	}
	if err := s.until(ctx, convergeTimeout, "the old node has left", func() bool {
		return len(s.c.Node(successor).Membership().Transfers().Waiting) == 0 && s.c.Node(old).Keys() == 0
	}); err != nil {
		return err
	}
	s.ids = []string{successor}
	s.expectLostKey(ctx, successor)

	if _, err := s.write(ctx, call{via: successor, keyspace: notes, key: "0", value: `["new"]`}); err != nil {
		return err
	}
	if s.warnsOfLostKeys(successor) {
		s.violatef("status reports a lost key that was written again")
	}
	return s.expect(ctx, notes, "0", `["new"]`)
}

func (s *stage) warnsOfLostKeys(id string) bool {
	return strings.Contains(strings.Join(s.c.Node(id).Cluster().Info().Warnings, " "), "no intact copy")
}

// expectLostKey checks that status, reads and listings all show key 0 as existing but unreadable.
func (s *stage) expectLostKey(ctx context.Context, via string) {
	if !s.warnsOfLostKeys(via) {
		s.violatef("the status of %s does not report the loss", via)
	}
	if keys := s.unreadableKeys(ctx, via, notes, coordinator.Options{}); !slices.Equal(keys, []int{0}) {
		s.violatef("reads of keys %v via %s fail, want only key 0", keys, via)
	}
	page, err := s.c.Node(via).Requests().List(ctx, coordinator.ListRequest{Keyspace: notes, Limit: 100})
	if err != nil || len(page.Entries) != damageKeys {
		s.violatef("%s lists %d of %d keys: %v", via, len(page.Entries), damageKeys, err)
	}
}
