package drill

import (
	"context"
	"fmt"
	"slices"
	"time"

	"dynamo/node/model/wire"
	"dynamo/node/schema"
	"dynamo/sim"
)

// resize starts changing N of the keyspace notes, without waiting for the transfers.
func (s *stage) resize(via string, n int) { s.resizeKeyspace(via, notes, n) }

func (s *stage) resizeKeyspace(via, keyspace string, n int) {
	ctx, cancel := context.WithTimeout(s.Ctx, 10*time.Millisecond)
	defer cancel()
	_, _, err := s.Node(via).Keyspaces().PutKeyspace(ctx, keyspace, schema.KeyspaceChange{N: &n})
	s.Must(err)
}

// resized reports whether, according to via, the keyspace notes has finished changing to N = n.
func (s *stage) resized(via string, n int) bool {
	k, err := s.Node(via).Keyspaces().Keyspace(notes)
	return err == nil && k.N == n && !k.Moving
}

// replicationFactorChanges raises and lowers N while a key is written and read. Each read must see
// the preceding write, through any node. Idle keys with the same owners, which get no read repair,
// must stay readable throughout.
func replicationFactorChanges(s *stage) {
	key, at := s.pickKey(notes, 0)
	idleKeys := s.keysWithOwners(at, 8)
	for _, key := range idleKeys {
		s.Put(sim.Call{Via: at[3], Keyspace: notes, Key: key, Value: "still", Options: strict()})
	}
	for i, a := range at { // slow down the transfers
		for _, b := range at[i+1:] {
			s.slow(a, b, farLatency, farLatency, 0)
		}
	}
	last, token := "", ""
	for step, n := range []int{1, 5, 2} {
		s.resize(at[step], n)
		for i := 0; !s.resized(at[0], n) || !s.resized(at[4], n); i++ {
			if i > 2000 {
				s.Fatalf("the change to N=%d did not finish under load", n)
			}
			via := s.IDs[i%len(s.IDs)]
			if (last != "" && !s.checkStrictRead(via, key, last)) || (i == 0 && !s.checkStrictRead(via, idleKeys[step], "still")) {
				return
			}
			last = fmt.Sprint("v", step, ".", i)
			token = s.Put(sim.Call{Via: via, Keyspace: notes, Key: key, Value: last, Token: token, Options: strict()})
		}
	}
	s.resize(at[0], 1)
	for _, n := range []int{1, 5} {
		if n == 5 {
			s.resize(at[0], n)
			for i, a := range at { // the only replica is distant, so the others reach a quorum without it
				for _, b := range at[i+1:] {
					if i == 0 {
						s.slow(a, b, 4*farLatency, 4*farLatency, 0)
					} else {
						s.slow(a, b, 0, farLatency/20, 0)
					}
				}
			}
		}
		for i, via := range at[1:] {
			s.Until(sim.ConvergeTimeout, fmt.Sprint("N is ", n), func() bool { return s.resized(via, n) })
			if n == 5 && !s.checkStrictRead(via, idleKeys[3+i], "still") {
				return
			}
		}
	}
	s.Expect(notes, idleKeys[7], "still")
	s.Expect(notes, key, last)
}

// oldRingAwaitsTransfer raises N from 1 to 5 while no object can move. The new owners are a quorum by themselves
// and answer first, so a read finds the value only as long as it also needs the old owner.
func oldRingAwaitsTransfer(s *stage) {
	key, at := s.pickKey(notes, 0)
	awaitN := func(n int) {
		for _, id := range at {
			s.Until(sim.ConvergeTimeout, fmt.Sprint("N is ", n), func() bool { return s.resized(id, n) })
		}
	}
	s.resize(at[0], 1)
	awaitN(1)
	s.Put(sim.Call{Via: at[0], Keyspace: notes, Key: key, Value: "v", Options: strict()})

	s.lose(wire.KindObjectsGet, wire.KindObjectsPut)
	s.resize(at[0], 5)
	s.Wait(30 * time.Second)
	s.slow(at[0], at[4], farLatency, farLatency, 0)
	s.checkStrictRead(at[4], key, "v")
	if s.resized(at[0], 5) {
		s.Errorf("the change to N=5 has finished without its transfers")
	}

	s.lose()
	awaitN(5)
	s.Expect(notes, key, "v")
}

// checkStrictRead reports whether a strict read of a key in notes returns want, and records a
// violation if not.
func (s *stage) checkStrictRead(via, key, want string) bool {
	a, err := s.TryGet(sim.Call{Via: via, Keyspace: notes, Key: key, Options: strict()})
	if got := sim.Values(a); err != nil || !slices.Equal(got, []string{want}) {
		s.Errorf("%s via %s is %q, want %q: %v", key, via, got, want, err)
		return false
	}
	return true
}
