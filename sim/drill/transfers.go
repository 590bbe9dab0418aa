package drill

import (
	"fmt"
	"slices"
	"time"

	"dynamo/internal/slicesx"
	"dynamo/node/cluster"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
	"dynamo/sim"
)

// exclude removes nodes from the set that is started and checked.
func (s *stage) exclude(ids ...string) {
	s.IDs = slicesx.Without(s.IDs, func(id string) bool { return slices.Contains(ids, id) })
}

// areRemoved reports whether via considers all the given members removed.
func (s *stage) areRemoved(via string, ids ...string) bool {
	return !slices.ContainsFunc(s.Node(via).Cluster().Info().Members, func(m schema.MemberInfo) bool {
		return slices.Contains(ids, m.ID) && m.Status != string(cluster.Removed)
	})
}

// isDrained reports whether, according to via, a member has transferred all its partitions.
func (s *stage) isDrained(via, id string) bool {
	info := s.Node(via).Cluster().Info()
	i := slices.IndexFunc(info.Members, func(m schema.MemberInfo) bool { return m.ID == id })
	return !info.Moving && info.Members[i].Partitions == 0
}

// keysWithOwners returns n keys whose primaries are the first three nodes of at.
func (s *stage) keysWithOwners(at []string, n int) (keys []string) {
	for i := 1; len(keys) < n; i++ {
		key, other := s.pickKey(notes, i)
		if slices.Equal(at[:3], other[:3]) {
			keys = append(keys, key)
		}
	}
	return keys
}

// farLatency is the one-way delay between distant nodes. It makes transfers slow enough to overlap
// with requests.
const farLatency = 150 * time.Millisecond

// ownersLeave decommissions two of a key's three owners at once while the key is written and read.
// Each read must see the preceding write. Two more keys have the same owners: one is read
// throughout, and the other only after the transfer, so that read repair cannot hide its loss.
func ownersLeave(s *stage) {
	key, at := s.pickKey(notes, 0)
	idleKeys := s.keysWithOwners(at, 2)
	for _, key := range idleKeys {
		s.Put(sim.Call{Via: at[3], Keyspace: notes, Key: key, Value: "still", Options: strict()})
	}
	token := s.Put(sim.Call{Via: at[3], Keyspace: notes, Key: key, Value: "v0", Options: strict()})
	for _, id := range at[1:3] {
		s.MustDo(s.Node(at[0]).Membership().Leave(s.Ctx, id, false))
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
			s.Fatalf("the nodes did not finish leaving under load")
		}
		via := s.IDs[i%len(s.IDs)]
		want := map[string]string{key: last, idleKeys[0]: "still"}
		if s.isDrained(via, at[1]) {
			want[idleKeys[1]] = "still"
		}
		for key, want := range want {
			if !s.ExpectNow(sim.Call{Via: via, Keyspace: notes, Key: key, Options: strict()}, want) {
				return
			}
		}
		last = fmt.Sprint("v", i)
		token = s.Put(sim.Call{Via: via, Keyspace: notes, Key: key, Value: last, Token: token, Options: strict()})
		s.Wait(10 * time.Millisecond)
	}
	s.Expect(notes, key, last)
}

// removedDiskReturns removes a stopped node and adds it again with its old disk. A value that was
// deleted in between must not reappear.
func removedDiskReturns(s *stage) {
	key, at := s.pickKey(notes, 0)
	all := coordinator.Options{W: coordinator.QuorumAll}
	token := s.Put(sim.Call{Via: at[0], Keyspace: notes, Key: key, Value: "v", Options: all})
	s.Stop(at[2])
	s.exclude(at[2])
	s.MustDo(s.Node(at[0]).Membership().Remove(s.Ctx, at[2], false))
	s.Until(sim.ConvergeTimeout, "the removed node's replicas are restored", func() bool { return !s.Node(at[0]).Cluster().Info().Moving })
	s.Put(sim.Call{Via: at[0], Keyspace: notes, Key: key, Token: token})
	s.Wait(3 * settleAfter)
	s.MustDo(s.Node(at[0]).Membership().Join(s.Ctx, s.Member(at[2]), "", false))
	s.Boot(at[2])
	s.Wait(time.Minute)
	s.Expect(notes, key)
}
