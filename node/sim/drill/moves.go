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

// leave takes nodes out of those that are asked in the end.
func (s *stage) leave(ids ...string) {
	s.ids = slices.DeleteFunc(slices.Clone(s.ids), func(id string) bool { return slices.Contains(ids, id) })
}

// gone reports whether a node knows that members have left.
func (s *stage) gone(via string, ids ...string) bool {
	return !slices.ContainsFunc(s.c.Node(via).Cluster().Info().Members, func(m schema.MemberInfo) bool {
		return slices.Contains(ids, m.ID) && m.Status != string(cluster.Removed)
	})
}

// handedOver reports whether a node knows that a member has no partitions any more.
func (s *stage) handedOver(via, id string) bool {
	info := s.c.Node(via).Cluster().Info()
	i := slices.IndexFunc(info.Members, func(m schema.MemberInfo) bool { return m.ID == id })
	return !info.Moving && info.Members[i].Partitions == 0
}

// neighbours draws so many keys with the same owners as another one.
func (s *stage) neighbours(at []string, n int) (keys []string, err error) {
	for i := 1; len(keys) < n; i++ {
		key, other, err := s.cast(notes, i)
		if err != nil {
			return nil, err
		}
		if slices.Equal(at[:3], other[:3]) {
			keys = append(keys, key)
		}
	}
	return keys, nil
}

// distance is how long messages take between nodes that are far from each other: copying what is there takes a while then.
const distance = 150 * time.Millisecond

// ownersLeave: two of a key's three owners leave at once, while it is written and read. Each read must see the write before
// it, whichever owners it asks. A key beside it that is only read must be there all along, and one that nobody touches, so that
// no read repairs it, when the new owners answer alone.
func ownersLeave(s *stage, ctx context.Context) error {
	key, at, err := s.cast(notes, 0)
	if err != nil {
		return err
	}
	beside, err := s.neighbours(at, 2)
	if err != nil {
		return err
	}
	for _, key := range beside {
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
			s.slow(old, new, distance, distance, 0)
		}
	}
	s.leave(at[1:3]...)
	last := "v0"
	for i := 1; !s.gone(at[0], at[1:3]...); i++ {
		if i > 2000 {
			return errors.New("nodes do not come to leave while somebody writes")
		}
		via := s.ids[i%len(s.ids)]
		want := map[string]string{key: last, beside[0]: "still"}
		if s.handedOver(via, at[1]) {
			want[beside[1]] = "still"
		}
		for key, want := range want {
			got, _, err := s.read(ctx, call{via: via, keyspace: notes, key: key, Options: strict()})
			if err != nil {
				return err
			}
			if !slices.Equal(got, []string{want}) {
				s.breaks("%s via %s is %q and should be %q", key, via, got, want)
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

// removedDiskReturns: a node is removed while it is down, and made a member again with the disk that it had, which knows nothing
// of what was deleted since.
func removedDiskReturns(s *stage, ctx context.Context) error {
	key, at, err := s.cast(notes, 0)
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
	s.leave(at[2])
	if _, err := s.c.Node(at[0]).Membership().Remove(ctx, at[2], false); err != nil {
		return err
	}
	if err := s.until(ctx, convergeTimeout, "the copies of a removed node are made up", func() bool { return !s.c.Node(at[0]).Cluster().Info().Moving }); err != nil {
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
