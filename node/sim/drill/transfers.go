package drill

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/coordinator"
	"dynamo/node/schema"
)

// exclude removes nodes from the set that is started and checked.
func (s *stage) exclude(ids ...string) {
	s.ids = slices.DeleteFunc(slices.Clone(s.ids), func(id string) bool { return slices.Contains(ids, id) })
}

// areRemoved reports whether via considers all the given members removed.
func (s *stage) areRemoved(via string, ids ...string) bool {
	return !slices.ContainsFunc(s.c.Node(via).Cluster().Info().Members, func(m schema.MemberInfo) bool {
		return slices.Contains(ids, m.ID) && m.Status != string(cluster.Removed)
	})
}

// isDrained reports whether, according to via, a member has transferred all its partitions.
func (s *stage) isDrained(via, id string) bool {
	info := s.c.Node(via).Cluster().Info()
	i := slices.IndexFunc(info.Members, func(m schema.MemberInfo) bool { return m.ID == id })
	return !info.Moving && info.Members[i].Partitions == 0
}

// keysWithOwners returns n keys whose primaries are the first three nodes of at.
func (s *stage) keysWithOwners(at []string, n int) (keys []string, err error) {
	for i := 1; len(keys) < n; i++ {
		key, other, err := s.pickKey(notes, i)
		if err != nil {
			return nil, err
		}
		if slices.Equal(at[:3], other[:3]) {
			keys = append(keys, key)
		}
	}
	return keys, nil
}

// farLatency is the one-way delay between distant nodes. It makes transfers slow enough to overlap
// with requests.
const farLatency = 150 * time.Millisecond

// ownersLeave decommissions two of a key's three owners at once while the key is written and read.
// Each read must see the preceding write. Two more keys have the same owners: one is read
// throughout, and the other only after the transfer, so that read repair cannot hide its loss.
func ownersLeave(s *stage, ctx context.Context) error {
	key, at, err := s.pickKey(notes, 0)
	if err != nil {
		return err
	}
	idleKeys, err := s.keysWithOwners(at, 2)
	if err != nil {
		return err
	}
	for _, key := range idleKeys {
		if _, err := s.write(ctx, call{via: at[3], keyspace: notes, key: key, value: "still", Options: strict()}); err != nil {
			return err
		}
	}
	token, err := s.write(ctx, call{via: at[3], keyspace: notes, key: key, value: "v0", Options: strict()})
	if err != nil {
		return err
	}
	for _, id := range at[1:3] {
		if _, err := s.c.Node(at[0]).Membership().Leave(ctx, id, false); err != nil {
			return err
		}
	}
	for _, old := range at[:3] {
		for _, new := range at[3:] {
			s.slow(old, new, farLatency, farLatency, 0)
		}
	}
	s.exclude(at[1:3]...)
	last := "v0"
	for i := 1; !s.areRemoved(at[0], at[1:3]...); i++ {
		if i > 2000 {
			return errors.New("drill: the nodes did not finish leaving under load")
		}
		via := s.ids[i%len(s.ids)]
		want := map[string]string{key: last, idleKeys[0]: "still"}
		if s.isDrained(via, at[1]) {
			want[idleKeys[1]] = "still"
		}
		for key, want := range want {
			got, _, err := s.read(ctx, call{via: via, keyspace: notes, key: key, Options: strict()})
			if err != nil {
				return err
			}
			if !slices.Equal(got, []string{want}) {
				s.violatef("%s via %s is %q, want %q", key, via, got, want)
				return nil
			}
		}
		last = fmt.Sprint("v", i)
		if token, err = s.write(ctx, call{via: via, keyspace: notes, key: key, value: last, token: token, Options: strict()}); err != nil {
			return err
		}
		if err := s.wait(ctx, 10*time.Millisecond); err != nil {
			return err
		}
	}
	return s.expect(ctx, notes, key, last)
}

// removedDiskReturns removes a stopped node and adds it again with its old disk. A value that was
// deleted in between must not reappear.
func removedDiskReturns(s *stage, ctx context.Context) error {
	key, at, err := s.pickKey(notes, 0)
	if err != nil {
		return err
	}
	all := coordinator.Options{W: coordinator.QuorumAll}
	token, err := s.write(ctx, call{via: at[0], keyspace: notes, key: key, value: "v", Options: all})
	if err != nil {
		return err
	}
	if err := s.c.Stop(ctx, at[2]); err != nil {
		return err
	}
	s.exclude(at[2])
	if _, err := s.c.Node(at[0]).Membership().Remove(ctx, at[2], false); err != nil {
		return err
	}
	if err := s.until(ctx, convergeTimeout, "the removed node's replicas are restored", func() bool { return !s.c.Node(at[0]).Cluster().Info().Moving }); err != nil {
		return err
	}
	if _, err := s.write(ctx, call{via: at[0], keyspace: notes, key: key, token: token}); err != nil {
		return err
	}
	if err := s.wait(ctx, 3*settleAfter); err != nil {
		return err
	}
	if _, err := s.c.Node(at[0]).Membership().Join(ctx, s.c.Member(at[2]), "", false); err != nil {
		return err
	}
	if err := s.c.Boot(ctx, at[2]); err != nil {
		return err
	}
	if err := s.wait(ctx, time.Minute); err != nil {
		return err
	}
	return s.expect(ctx, notes, key)
}
