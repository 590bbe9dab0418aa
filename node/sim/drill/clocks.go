package drill

import (
	"context"
	"time"

	"dynamo/node/causal"
	"dynamo/node/config"
	"dynamo/node/coordinator"
	"dynamo/node/sim"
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
func skewedWritersLeaveAWinner(s *stage, ctx context.Context) error {
	key, at, err := s.pickKey(latest, 0)
	if err != nil {
		return err
	}
	s.c.SetClock(at[0], time.Second, 0)
	s.c.SetClock(at[3], -time.Second, 0)
	s.c.Cut(at[:1], at[1:3], at[3:])
	if err := s.wait(ctx, detectionDelay); err != nil {
		return err
	}
	token, err := s.write(ctx, call{via: at[0], keyspace: latest, key: key, value: "x"})
	if err != nil {
		return err
	}
	if _, err := s.write(ctx, call{via: at[1], keyspace: latest, key: key, value: "y", Options: coordinator.Options{W: 2}}); err != nil {
		return err
	}
	if _, err := s.write(ctx, call{via: at[3], keyspace: latest, key: key, value: "w", token: token}); err != nil {
		return err
	}
	s.c.Heal()
	s.c.Cut(at[:2], at[2:])
	err = s.until(ctx, convergeTimeout, "each pair picks a winner", func() bool {
		return s.holds(at[1], key, "x") && s.holds(at[3], key, "y")
	})
	if err != nil {
		return err
	}
	return s.expect(ctx, latest, key, "x")
}

// slowClockOverwrites replaces a value through a node that has not received it yet and whose clock
// is behind the value's timestamp.
func slowClockOverwrites(s *stage, ctx context.Context) error {
	for i, kind := range []string{"put", "batch", "conditional", "delete"} {
		key, _, err := s.pickKey(latest, i)
		if err != nil {
			return err
		}
		first, second := s.ids[0], s.ids[1]
		s.c.SetClock(second, -time.Second, 0)
		s.slow(first, second, 300*time.Millisecond, 400*time.Millisecond, 0)
		token, err := s.write(ctx, call{via: first, keyspace: latest, key: key, value: "old", Options: coordinator.Options{W: 3}})
		if err != nil {
			return err
		}
		req := coordinator.WriteRequest{Keyspace: latest, Key: []byte(key), Token: token, Value: causal.Value{Bytes: []byte(kind)}}
		want := []string{kind}
		switch kind {
		case "conditional":
			req.IfMatch = "*"
		case "delete":
			req.Token, req.Value, want = "", causal.Value{Deleted: true}, nil
		}
		if kind == "batch" {
			err = s.writeBatch(ctx, second, []coordinator.WriteRequest{req})
		} else {
			err = s.writeRequest(ctx, second, req)
		}
		if err != nil {
			return err
		}
		if err := s.expect(ctx, latest, key, want...); err != nil {
			return err
		}
	}
	return nil
}

// clockWasYearsAhead writes a key through a node whose clock is far ahead. After the clock has been
// corrected, the last of several concurrent writes must win. An offset of an hour is tested too,
// because later writes cannot recognize such a timestamp as wrong.
func clockWasYearsAhead(s *stage, ctx context.Context) error {
	for i, offset := range []time.Duration{tenYears, time.Hour} {
		key, at, err := s.pickKey(latest, i)
		if err != nil {
			return err
		}
		s.c.SetClock(at[0], offset, 0)
		first := call{via: at[0], keyspace: latest, key: key, value: "first", Options: coordinator.Options{W: coordinator.QuorumAll}}
		if _, err := s.write(ctx, first); err != nil {
			return err
		}
		s.c.SetClock(at[0], 0, 0)
		if err := s.expectLastWriteWins(ctx, key, at); err != nil {
			return err
		}
	}
	return nil
}

// allClocksWereAhead stores a timestamp far in the future. After the clocks have been corrected, the
// last write must win, and a write that reaches all replicas must get the right time.
func allClocksWereAhead(s *stage, ctx context.Context) error {
	key, at, err := s.pickKey(latest, 0)
	if err != nil {
		return err
	}
	setClocks := func(offset time.Duration) error {
		for _, id := range at {
			s.c.SetClock(id, offset, 0)
		}
		return s.wait(ctx, 4*detectionDelay)
	}
	write := func(offset time.Duration) error {
		req := coordinator.WriteRequest{Keyspace: latest, Key: []byte(key), Value: causal.Value{Bytes: []byte("v")}}
		req.W = coordinator.QuorumAll
		if err := s.writeBatch(ctx, at[0], []coordinator.WriteRequest{req}); err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(ctx, s.limits.RequestTimeout)
		defer cancel()
		got, err := s.c.Node(at[1]).Requests().Get(ctx, coordinator.ReadRequest{Keyspace: latest, Key: req.Key})
		want := s.opts.Now().Add(offset)
		if err == nil && (got.Value == nil || want.Sub(time.UnixMilli(int64(got.Value.TimeMs))).Abs() > time.Minute) {
			s.violatef("got %+v, want a value written at %v", got.Value, want)
		}
		return err
	}
	return inOrder(
		func() error { return setClocks(tenYears) },
		func() error { return write(tenYears) },
		func() error { return setClocks(0) },
		func() error { return s.expectLastWriteWins(ctx, key, at) },
		func() error { return s.wait(ctx, detectionDelay) },
		func() error { return write(0) },
		func() error { return s.expectLastWriteWins(ctx, key, at) },
	)
}

// expectLastWriteWins writes twice on one side of a network partition, then once on the other.
func (s *stage) expectLastWriteWins(ctx context.Context, key string, at []string) error {
	s.c.Cut(at[:2], at[2:])
	for i, value := range []string{"early", "early again", "late"} {
		if err := s.wait(ctx, detectionDelay); err != nil {
			return err
		}
		if _, err := s.write(ctx, call{via: at[i], keyspace: latest, key: key, value: value}); err != nil {
			return err
		}
	}
	return s.expect(ctx, latest, key, "late")
}
