package drill

import (
	"net/http"
	"time"

	"dynamo/node/config"
	"dynamo/node/replication/coordinator"
	"dynamo/sim"
	"dynamo/sim/history"
	"dynamo/sim/oracle"
)

// withBaskets adds a keyspace of sets with removals.
func withBaskets(o *sim.Options) {
	o.Config.Keyspaces = append(o.Config.Keyspaces, config.Keyspace{
		Name: baskets, N: 3, R: 2, W: 2, Conflict: config.PolicyResolver, Durability: config.DurabilitySync, MaxValueBytes: 1 << 16,
		Resolver: config.BuiltinPrefix + "set-union", Ancestors: true,
	})
}

// withTwoWayBaskets is like withBaskets, but without ancestors.
func withTwoWayBaskets(o *sim.Options) {
	withBaskets(o)
	o.Config.Keyspaces[len(o.Config.Keyspaces)-1].Ancestors = false
}

// withUnmergedBaskets is like withBaskets, but without a resolver. Writes then record neither a write ID nor the
// value that they were based on, so later merges depend on the superseded versions kept in the object.
func withUnmergedBaskets(o *sim.Options) {
	withBaskets(o)
	ks := &o.Config.Keyspaces[len(o.Config.Keyspaces)-1]
	ks.Conflict, ks.Resolver = config.PolicySiblings, ""
}

// lateResolverDrills repeats the drills of baskets in a keyspace that gets its resolver after the writes.
func lateResolverDrills() []Drill {
	drill := func(name string, play func(*stage)) Drill {
		return Drill{name + "-before-resolver", history.NoResurrection, 3, play, withUnmergedBaskets}
	}
	return []Drill{
		drill("removed-beside-a-cut", removeDuringPartition),
		drill("removed-among-three", removeAmongThreeSiblings),
		drill("write-is-repeated", writeIsRepeated),
		drill("written-on-one-of-two", writtenOnOneOfTwo),
		drill("written-twice-on-one-of-two", writtenTwiceOnOneOfTwo),
	}
}

// basket is a key of the keyspace baskets, with its three primaries.
type basket struct {
	*stage
	key string
	at  []string
}

func (s *stage) basket() *basket {
	key, at := s.pickKey(baskets, 0)
	return &basket{s, key, at}
}

// put writes through a primary and returns the response's token. A w of 0 selects the default
// quorum.
func (b *basket) put(via int, token, value string, w coordinator.Quorum) string {
	return b.Put(sim.Call{Via: b.at[via], Keyspace: baskets, Key: b.key, Value: value, Token: token, Options: coordinator.Options{W: w}})
}

// expectFinal checks the value after the cluster has converged. A keyspace without a resolver gets it first.
func (b *basket) expectFinal(want string) {
	b.Converge()
	if ks, _ := b.Node(b.at[0]).View().Keyspace(baskets); ks.Conflict != config.PolicyResolver {
		upload := oracle.Request{Method: http.MethodPut, Path: "/v1/keyspaces/" + baskets + "/resolver?builtin=set-union"}
		if r := upload.Send(b.Ctx, b.Cluster, b.at[0]); r.Status != http.StatusOK {
			b.Fatalf("upload of the resolver: %v", r)
		}
		b.Wait(detectionDelay)
	}
	b.Expect(baskets, b.key, want)
}

// expectNow checks the values that the first primary returns now.
func (b *basket) expectNow(want ...string) {
	b.ExpectNow(sim.Call{Via: b.at[0], Keyspace: baskets, Key: b.key}, want...)
}

// readSiblingsAreReplaced overwrites two siblings that a client has read, after a third has arrived.
// However the node has stored their merge meanwhile, the client's context must still cover them.
func readSiblingsAreReplaced(s *stage) {
	b := s.basket()
	b.put(0, "", `["a"]`, coordinator.QuorumAll)
	b.put(0, "", `["b"]`, coordinator.QuorumAll)
	read := b.Get(sim.Call{Via: b.at[0], Keyspace: baskets, Key: b.key}).Token
	b.put(0, "", `["c"]`, coordinator.QuorumAll)
	b.put(0, read, `["z"]`, coordinator.QuorumAll)
	b.expectFinal(`["c","z"]`)
}

// replicaLacksPast writes while the only other reachable replica has missed earlier versions, so that it
// refuses a partial object. Then the coordinator's disk is lost.
func replicaLacksPast(s *stage) {
	b := s.basket()
	token := b.put(0, "", `["a"]`, coordinator.QuorumAll)
	s.Cut(b.at[1:2], []string{b.at[0], b.at[2]})
	token = b.put(0, token, `["a","b"]`, 0)
	token = b.put(0, token, `["a","b","c"]`, 0)
	s.Heal()
	s.Cut(b.at[2:], b.at[:2])
	b.put(0, token, `["a","b","c","d"]`, 0)
	s.PowerCut(b.at[0])
	s.Wipe(b.at[0])
	b.expectFinal(`["a","b","c","d"]`)
}

// removeDuringPartition removes an element on one side of a network partition and adds another on
// the other side.
func removeDuringPartition(s *stage) {
	b := s.basket()
	first := b.put(0, "", `["a","b"]`, coordinator.QuorumAll)
	s.Cut(b.at[:1], b.at[1:])
	b.put(0, first, `["b"]`, 1)
	b.put(1, first, `["a","b","c"]`, 1)
	b.expectFinal(`["b","c"]`)
}

// removeAmongThreeSiblings merges x, y and w. Version p added element a, and x removed it. The
// common ancestor of all three is o, which lacks a, so merging against o alone would miss the
// removal:
//
//	o ─> p ─> x
//	│    └──> y
//	└──> w
func removeAmongThreeSiblings(s *stage) {
	b := s.basket()
	o := b.put(0, "", `["o"]`, 0)
	p := b.put(0, o, `["a","o"]`, 0)
	b.put(0, o, `["o","w"]`, 0)
	b.put(0, p, `["o"]`, 0)
	b.put(0, p, `["a","o","y"]`, 0)
	b.expectFinal(`["o","w","y"]`)
}

// writeIsRepeated retries a write, as a client library does after a timeout, and then removes the
// element that it added.
func writeIsRepeated(s *stage) {
	b := s.basket()
	first := b.put(0, "", `["o"]`, 0)
	b.put(0, first, `["a","o"]`, 0)
	again := b.put(0, first, `["a","o"]`, 0)
	b.put(0, again, `["o"]`, 0)
	b.expectFinal(`["o"]`)
}

// ancestorIsElsewhere creates siblings on two replicas before their common ancestor has arrived
// from the third. The merge must fetch it.
func ancestorIsElsewhere(s *stage) {
	b := s.basket()
	for _, to := range []string{b.at[0], b.at[2]} {
		s.slow(b.at[1], to, 100*time.Millisecond, 100*time.Millisecond, 0)
	}
	o := b.put(1, "", `["a","b"]`, 1)
	b.put(0, o, `["b"]`, 1)
	b.put(2, o, `["a","b","c"]`, 1)
	b.expectNow(`["b","c"]`)
}

// ancestorIsMissing removes e and adds it again. A node that lacks the version without e must not
// merge with an older ancestor, which would lose e. It leaves one sibling out until the network heals.
func ancestorIsMissing(s *stage) {
	b := s.basket()
	first := b.put(0, "", `["a","e"]`, coordinator.QuorumAll)
	s.Cut(b.at[1:2], []string{b.at[0], b.at[2]})
	without := b.put(1, first, `["a"]`, 1)
	b.put(0, without, `["a","e"]`, 1)
	s.Wait(detectionDelay)
	b.put(2, without, `["a","y"]`, 1)
	b.expectNow(`["a","e"]`)
	b.expectFinal(`["a","e","y"]`)
}

// writtenOnOneOfTwo bases two writes on w, a blind write with a sibling. The writers have seen w
// but not its sibling, so a version vector alone cannot describe their common history. One of them
// removes a.
func writtenOnOneOfTwo(s *stage) {
	b := s.basket()
	b.put(0, "", `["s"]`, 0)
	w := b.put(0, "", `["a","b"]`, 0)
	b.put(0, w, `["b"]`, 0)
	b.put(0, w, `["a","b","c"]`, 0)
	b.expectFinal(`["b","c","s"]`)
}

// writtenTwiceOnOneOfTwo is like writtenOnOneOfTwo, but the client that removed a writes again.
func writtenTwiceOnOneOfTwo(s *stage) {
	b := s.basket()
	b.put(0, "", `["s"]`, 0)
	w := b.put(0, "", `["a","b"]`, 0)
	v := b.put(0, w, `["b"]`, 0)
	b.put(0, v, `["b","v"]`, 0)
	b.put(0, w, `["a","b","c"]`, 0)
	b.expectFinal(`["b","c","s","v"]`)
}
