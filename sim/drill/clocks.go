package drill

import (
	"context"
	"time"

	"dynamo/node/config"
	"dynamo/node/model/causal"
	"dynamo/node/replication/coordinator"
	"dynamo/sim"
)

const (
	// latest is a last-write-wins keyspace with four replicas.
	latest   = "latest"
	tenYears = 10 * 365 * 24 * time.Hour
)

func withLatest(o *sim.Options) {
	o.Config.Keyspaces = append(o.Config.Keyspaces, config.Keyspace{
		Name: latest, N: 4, R: 3, W: 1, Conflict: config.PolicyLWW, Durability: config.DurabilitySync, MaxValueBytes: 1 << 16,
	})
}

// skewedWritersLeaveAWinner writes x, y and w with descending timestamps, w with the context of x.
// One pair of nodes then drops y for x, and the other drops w for y. If w had superseded x, no
// version would be left.
func skewedWritersLeaveAWinner(s *stage) {
	key, at := s.pickKey(latest, 0)
	s.Cut(at[:1], at[1:3], at[3:])
	s.SetClock(at[0], 0, 0.2) // A node that is cut off cannot notice a drift.
	s.SetClock(at[3], 0, -0.2)
	s.Wait(detectionDelay)
	token := s.Put(sim.Call{Via: at[0], Keyspace: latest, Key: key, Value: "x"})
	s.Put(sim.Call{Via: at[1], Keyspace: latest, Key: key, Value: "y", Options: coordinator.Options{W: 2}})
	s.Put(sim.Call{Via: at[3], Keyspace: latest, Key: key, Value: "w", Token: token})
	s.Heal()
	s.Cut(at[:2], at[2:])
	s.Until(sim.ConvergeTimeout, "each pair picks a winner", func() bool {
		return s.holds(at[1], key, "x") && s.holds(at[3], key, "y")
	})
	s.Expect(latest, key, "x")
}

// slowClockOverwrites replaces a value through a node that has not received it yet and whose clock
// is behind the value's timestamp.
func slowClockOverwrites(s *stage) {
	for i, kind := range []string{"put", "batch", "conditional", "delete"} {
		key, _ := s.pickKey(latest, i)
		first, second := s.IDs[0], s.IDs[1]
		s.SetClock(second, 0, -0.3) // It falls behind between two readings of the other clocks.
		s.Wait(time.Second)
		s.slow(first, second, 300*time.Millisecond, 400*time.Millisecond, 0)
		token := s.Put(sim.Call{Via: first, Keyspace: latest, Key: key, Value: "old", Options: coordinator.Options{W: 3}})
		req := coordinator.WriteRequest{Keyspace: latest, Key: []byte(key), Token: token, Value: causal.Value{Bytes: []byte(kind)}}
		want := []string{kind}
		switch kind {
		case "conditional":
			req.IfMatch = "*"
		case "delete":
			req.Token, req.Value, want = "", causal.Value{Deleted: true}, nil
		}
		if kind == "batch" {
			s.WriteBatch(second, []coordinator.WriteRequest{req})
		} else {
			s.Write(second, req)
		}
		s.Expect(latest, key, want...)
	}
}

// clockWasYearsAhead writes a key through a node whose clock is far ahead. After the clock has been
// corrected, the last of several concurrent writes must win. An offset of an hour is tested too,
// because later writes cannot recognize such a timestamp as wrong.
func clockWasYearsAhead(s *stage) {
	for i, offset := range []time.Duration{tenYears, time.Hour} {
		key, at := s.pickKey(latest, i)
		s.SetClock(at[0], offset, 0)
		first := sim.Call{Via: at[0], Keyspace: latest, Key: key, Value: "first", Options: coordinator.Options{W: coordinator.QuorumAll}}
		s.Put(first)
		s.SetClock(at[0], 0, 0)
		s.expectLastWriteWins(key, at)
	}
}

// allClocksWereAhead stores a timestamp far in the future. After the clocks have been corrected, the
// last write must win, and a write that reaches all replicas must get the right time.
func allClocksWereAhead(s *stage) {
	key, at := s.pickKey(latest, 0)
	setClocks := func(offset time.Duration) {
		for _, id := range at {
			s.SetClock(id, offset, 0)
		}
		s.Wait(4 * detectionDelay)
	}
	write := func(offset time.Duration) {
		req := coordinator.WriteRequest{Keyspace: latest, Key: []byte(key), Value: causal.Value{Bytes: []byte("v")}}
		req.W = coordinator.QuorumAll
		s.WriteBatch(at[0], []coordinator.WriteRequest{req})
		ctx, cancel := context.WithTimeout(s.Ctx, s.limits.RequestTimeout)
		defer cancel()
		got, err := s.Node(at[1]).Requests().Get(ctx, coordinator.ReadRequest{Keyspace: latest, Key: req.Key})
		s.Must(err)
		want := s.opts.Now().Add(offset)
		if got.Value == nil || want.Sub(time.UnixMilli(int64(got.Value.TimeMs))).Abs() > time.Minute {
			s.Errorf("got %+v, want a value written at %v", got.Value, want)
		}
	}
	setClocks(tenYears)
	write(tenYears)
	setClocks(0)
	s.expectLastWriteWins(key, at)
	s.Wait(detectionDelay)
	write(0)
	s.expectLastWriteWins(key, at)
}

// expectLastWriteWins writes twice on one side of a network partition, then once on the other.
func (s *stage) expectLastWriteWins(key string, at []string) {
	s.Cut(at[:2], at[2:])
	for i, value := range []string{"early", "early again", "late"} {
		s.Wait(detectionDelay)
		s.Put(sim.Call{Via: at[i], Keyspace: latest, Key: key, Value: value})
	}
	s.Expect(latest, key, "late")
}
