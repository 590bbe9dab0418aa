package drill

import (
	"context"
	"errors"
	"fmt"
	"time"

	"dynamo/node/coordinator"
)

// strict returns options under which only primaries count toward a quorum.
func strict() coordinator.Options { return coordinator.Options{PrimariesOnly: true} }

// hintHoldersLosePower checks that hints are durable. One of a write's W copies is a hint. The disk
// with the other copy is lost just as the fallbacks lose power.
func hintHoldersLosePower(s *stage, ctx context.Context) error {
	key, at, err := s.pickKey(notes, 0)
	if err != nil {
		return err
	}
	if err := s.powerCut(ctx, at[1], at[2]); err != nil {
		return err
	}
	if err := s.wait(ctx, detectionDelay); err != nil {
		return err
	}
	if _, err := s.write(ctx, call{via: at[0], keyspace: notes, key: key, value: "v"}); err != nil {
		return err
	}
	if err := s.powerCut(ctx, at[0], at[3], at[4]); err != nil {
		return err
	}
	s.c.Wipe(at[0])
	return s.expect(ctx, notes, key, "v")
}

// hintUpdatedDuringHandoff adds a write to a hint between its delivery and the acknowledgement. The
// only other disk with that write is then lost.
func hintUpdatedDuringHandoff(s *stage, ctx context.Context) error {
	key, at, err := s.pickKey(notes, 0)
	if err != nil {
		return err
	}
	if err := s.powerCut(ctx, at[1], at[2]); err != nil {
		return err
	}
	if err := s.wait(ctx, detectionDelay); err != nil {
		return err
	}
	if _, err := s.write(ctx, call{via: at[0], keyspace: notes, key: key, value: "v1"}); err != nil {
		return err
	}
	hintTarget := ""
	for id := range s.c.Node(at[3]).Disk().HintStats() {
		hintTarget = id
	}
	if hintTarget == "" {
		return fmt.Errorf("drill: %s holds no hint", at[3])
	}
	s.c.Cut([]string{at[0]}, []string{hintTarget})
	s.slow(at[3], hintTarget, 200*time.Millisecond, 200*time.Millisecond, 0)
	if err := s.c.Boot(ctx, hintTarget); err != nil {
		return err
	}
	if err := s.until(ctx, time.Minute, "the hint is delivered", func() bool { return s.holds(hintTarget, key, "v1") }); err != nil {
		return err
	}
	if _, err := s.write(ctx, call{via: at[0], keyspace: notes, key: key, value: "v2"}); err != nil {
		return err
	}
	if err := s.powerCut(ctx, at[0]); err != nil {
		return err
	}
	s.c.Wipe(at[0])
	if err := s.wait(ctx, detectionDelay); err != nil {
		return err
	}
	return s.expect(ctx, notes, key, "v1", "v2")
}

// wipedDiskWrites checks that a wiped node does not reuse dots. It writes a key again before it can
// reach the replicas that have its earlier write.
func wipedDiskWrites(s *stage, ctx context.Context) error {
	key, at, err := s.pickKey(notes, 0)
	if err != nil {
		return err
	}
	if _, err := s.write(ctx, call{via: at[0], keyspace: notes, key: key, value: "v1", Options: coordinator.Options{W: coordinator.QuorumAll}}); err != nil {
		return err
	}
	if err := s.powerCut(ctx, at[0]); err != nil {
		return err
	}
	s.c.Wipe(at[0])
	return s.writeIsolated(ctx, notes, key, at, "v1", "v2")
}

// writeIsolated boots the first primary, partitioned from the other primaries, and writes the last
// value through it. All values must survive as siblings.
func (s *stage) writeIsolated(ctx context.Context, keyspace, key string, at []string, values ...string) error {
	s.c.Cut([]string{at[0], at[3], at[4]}, at[1:3])
	if err := s.wait(ctx, detectionDelay); err != nil {
		return err
	}
	if err := s.boot(ctx, at[0]); err != nil {
		return err
	}
	if err := s.wait(ctx, detectionDelay); err != nil {
		return err
	}
	if _, err := s.write(ctx, call{via: at[0], keyspace: keyspace, key: key, value: values[len(values)-1]}); err != nil {
		return err
	}
	return s.expect(ctx, keyspace, key, values...)
}

// unsyncedTailIsLost loses the unsynced end of a WAL, which holds dots that other replicas have
// seen. The node must not reuse them.
func unsyncedTailIsLost(s *stage, ctx context.Context) error {
	key, at, err := s.pickKey(buffered, 0)
	if err != nil {
		return err
	}
	all := coordinator.Options{W: coordinator.QuorumAll}
	if _, err := s.write(ctx, call{via: at[0], keyspace: buffered, key: key, value: "v1", Options: all}); err != nil {
		return err
	}
	for i := range 8 { // sync the WAL up to here
		if _, err := s.write(ctx, call{via: at[0], keyspace: notes, key: fmt.Sprint("other", i), value: "v"}); err != nil {
			return err
		}
	}
	if _, err := s.write(ctx, call{via: at[0], keyspace: buffered, key: key, value: "v2", Options: all}); err != nil {
		return err
	}
	if err := s.powerCut(ctx, at[0]); err != nil {
		return err
	}
	return s.writeIsolated(ctx, buffered, key, at, "v1", "v2", "v3")
}

// writeIsForwardedTwice slows the first primary, so that a write is also forwarded to the second.
// Only one may apply it: a delete with the write's context must leave no value.
func writeIsForwardedTwice(s *stage, ctx context.Context) error {
	var keys []string
	for i := range 4 {
		key, at, err := s.pickKey(notes, i)
		if err != nil {
			return err
		}
		keys = append(keys, key)
		s.slow(at[4], at[0], 150*time.Millisecond, 700*time.Millisecond, 0.5)
		token, err := s.write(ctx, call{via: at[4], keyspace: notes, key: key, value: "v"})
		if err != nil {
			return err
		}
		if _, err := s.write(ctx, call{via: at[1], keyspace: notes, key: key, token: token}); err != nil {
			return err
		}
		if err := s.wait(ctx, detectionDelay); err != nil { // the request to the slow primary may be in flight
			return err
		}
		s.c.ClearSlow()
	}
	for _, key := range keys {
		if err := s.expect(ctx, notes, key); err != nil {
			return err
		}
	}
	return nil
}

// strictReadSeesWrite checks that a strict read with R + W > N sees an acknowledged write, even
// through a node that missed it.
func strictReadSeesWrite(s *stage, ctx context.Context) error {
	key, at, err := s.pickKey(notes, 0)
	if err != nil {
		return err
	}
	s.c.Cut(at[2:3], at[:2])
	if _, err := s.write(ctx, call{via: at[0], keyspace: notes, key: key, value: "v", Options: strict()}); err != nil {
		return err
	}
	s.c.Heal()
	return s.expectStrict(ctx, at[2], key, "v")
}

// expectStrict checks a key's value with a strict read, and again after convergence.
func (s *stage) expectStrict(ctx context.Context, via, key, value string) error {
	got, _, err := s.read(ctx, call{via: via, keyspace: notes, key: key, Options: strict()})
	if err != nil {
		return err
	}
	if len(got) != 1 || got[0] != value {
		s.violatef("%s via %s is %q, want %q", key, via, got, value)
	}
	return s.expect(ctx, notes, key, value)
}

// recoveringNodeIsRead lets a wiped node reply before the replica that has the value. Its reply
// must not count toward R.
func recoveringNodeIsRead(s *stage, ctx context.Context) error {
	return s.readDuringRecovery(ctx, false)
}

// recoveringNodeIsRestarted is like recoveringNodeIsRead, with a graceful restart before the read.
func recoveringNodeIsRestarted(s *stage, ctx context.Context) error {
	return s.readDuringRecovery(ctx, true)
}

func (s *stage) readDuringRecovery(ctx context.Context, restarted bool) error {
	key, at, err := s.pickKey(notes, 0)
	if err != nil {
		return err
	}
	s.c.Cut(at[2:3], at[:2])
	if _, err := s.write(ctx, call{via: at[0], keyspace: notes, key: key, value: "v", Options: strict()}); err != nil {
		return err
	}
	if err := s.powerCut(ctx, at[0]); err != nil {
		return err
	}
	s.c.Wipe(at[0])
	// The empty node finds the cluster through the replica that lacks the value.
	s.c.Heal()
	s.c.Cut(at[1:2], []string{at[0], at[2]})
	if err := s.boot(ctx, at[0]); err != nil {
		return err
	}
	if !s.c.Node(at[0]).Recovering() {
		return fmt.Errorf("drill: %s is not recovering although its disk was wiped", at[0])
	}
	if restarted {
		if err := errors.Join(s.c.Stop(ctx, at[0]), s.boot(ctx, at[0])); err != nil {
			return err
		}
	}
	s.c.Heal()
	s.c.Cut(at[:1], at[1:2])
	s.slow(at[1], at[2], 100*time.Millisecond, 100*time.Millisecond, 0)
	return s.expectStrict(ctx, at[2], key, "v")
}

// writeTokenOmitsSiblings checks that the token of a write does not cover siblings that the client
// has not seen.
func writeTokenOmitsSiblings(s *stage, ctx context.Context) error {
	key, at, err := s.pickKey(notes, 0)
	if err != nil {
		return err
	}
	if _, err := s.write(ctx, call{via: at[0], keyspace: notes, key: key, value: "v1"}); err != nil {
		return err
	}
	token, err := s.write(ctx, call{via: at[0], keyspace: notes, key: key, value: "v2"})
	if err != nil {
		return err
	}
	if _, err := s.write(ctx, call{via: at[0], keyspace: notes, key: key, value: "v3", token: token}); err != nil {
		return err
	}
	return s.expect(ctx, notes, key, "v1", "v3")
}

// contextOutlivesGC holds a context while garbage collection runs, and writes with it shortly
// before it expires.
func contextOutlivesGC(s *stage, ctx context.Context) error {
	key, at, err := s.pickKey(notes, 0)
	if err != nil {
		return err
	}
	if _, err := s.write(ctx, call{via: at[0], keyspace: notes, key: key, value: "v1"}); err != nil {
		return err
	}
	_, token, err := s.read(ctx, call{via: at[0], keyspace: notes, key: key})
	if err != nil {
		return err
	}
	if _, err := s.write(ctx, call{via: at[1], keyspace: notes, key: key, value: "v2", token: token}); err != nil {
		return err
	}
	if err := s.wait(ctx, contextLifetime-detectionDelay); err != nil {
		return err
	}
	if _, err := s.write(ctx, call{via: at[0], keyspace: notes, key: key, value: "v3"}); err != nil {
		return err
	}
	if _, err := s.write(ctx, call{via: at[2], keyspace: notes, key: key, value: "v4", token: token}); err != nil {
		return err
	}
	return s.expect(ctx, notes, key, "v2", "v3", "v4")
}

// deleteWhileNodeIsDown deletes a key while a replica with its value is down for longer than
// settle_after. The value must not reappear.
func deleteWhileNodeIsDown(s *stage, ctx context.Context) error {
	key, at, err := s.pickKey(notes, 0)
	if err != nil {
		return err
	}
	token, err := s.write(ctx, call{via: at[0], keyspace: notes, key: key, value: "v", Options: coordinator.Options{W: coordinator.QuorumAll}})
	if err != nil {
		return err
	}
	if err := s.c.Stop(ctx, at[2]); err != nil {
		return err
	}
	if err := s.wait(ctx, detectionDelay); err != nil {
		return err
	}
	if _, err := s.write(ctx, call{via: at[0], keyspace: notes, key: key, token: token}); err != nil {
		return err
	}
	if err := s.wait(ctx, 2*settleAfter); err != nil {
		return err
	}
	return s.expect(ctx, notes, key)
}

// dropWhileNodeIsDown drops a keyspace while a replica is down. That node must delete its data too.
func dropWhileNodeIsDown(s *stage, ctx context.Context) error {
	for i := range 20 {
		key, at, err := s.pickKey(notes, i)
		if err != nil {
			return err
		}
		if _, err := s.write(ctx, call{via: at[0], keyspace: notes, key: key, value: "v", Options: coordinator.Options{W: coordinator.QuorumAll}}); err != nil {
			return err
		}
	}
	away := s.ids[int(s.opts.Seed)%len(s.ids)]
	if err := s.c.Stop(ctx, away); err != nil {
		return err
	}
	at := s.ids[int(s.opts.Seed+1)%len(s.ids)]
	if err := s.c.Node(at).DropKeyspace(ctx, notes); err != nil {
		return err
	}
	if err := s.wait(ctx, detectionDelay); err != nil {
		return err
	}
	if err := s.converge(ctx); err != nil {
		return err
	}
	if err := s.wait(ctx, time.Minute); err != nil {
		return err
	}
	for _, id := range s.ids {
		if n := s.c.Node(id).Keys(); n > 0 {
			s.violatef("%s still holds %d copies of the keyspace", id, n)
		}
	}
	return nil
}

// strictReadIgnoresFallbacks reads through a primary that reaches only fallbacks, all of which
// missed a write. The read may fail, but must not return a stale result.
func strictReadIgnoresFallbacks(s *stage, ctx context.Context) error {
	key, at, err := s.pickKey(notes, 0)
	if err != nil {
		return err
	}
	s.c.Cut(at[:2], at[2:])
	if _, err := s.write(ctx, call{via: at[0], keyspace: notes, key: key, value: "v", Options: strict()}); err != nil {
		return err
	}
	if got, _, err := s.read(ctx, call{via: at[2], keyspace: notes, key: key, Options: strict()}); err == nil && len(got) != 1 {
		s.violatef("%s via %s is %q, want \"v\"", key, at[2], got)
	}
	return s.expect(ctx, notes, key, "v")
}

// oneClockIsWrong checks that all nodes accept contexts issued by a node whose clock is an hour
// behind.
func oneClockIsWrong(s *stage, ctx context.Context) error {
	key, at, err := s.pickKey(notes, 0)
	if err != nil {
		return err
	}
	token, err := s.write(ctx, call{via: at[0], keyspace: notes, key: key, value: "v0"})
	if err != nil {
		return err
	}
	s.c.SetClock(at[0], -time.Hour, 0)
	if err := s.wait(ctx, contextLifetime/2); err != nil {
		return err
	}
	last := ""
	for i, id := range at {
		last = fmt.Sprint("v", i+1)
		if _, err := s.write(ctx, call{via: id, keyspace: notes, key: key, value: last, token: token}); err != nil {
			s.violatef("the latest context was rejected: %v", err)
			return nil
		}
		if _, token, err = s.read(ctx, call{via: at[0], keyspace: notes, key: key}); err != nil {
			return err
		}
	}
	return s.expect(ctx, notes, key, last)
}

// laggingNodeReplacesWrite overwrites a client's own write, which has a sibling, through a node that
// has received neither. Only the sibling may remain, with or without a precondition.
func laggingNodeReplacesWrite(s *stage, ctx context.Context) error {
	first, lagging := s.ids[0], s.ids[1]
	for i, ifMatch := range []string{"", "*"} {
		key, _, err := s.pickKey(notes, i)
		if err != nil {
			return err
		}
		s.slow(first, lagging, 300*time.Millisecond, 400*time.Millisecond, 0)
		req := coordinator.WriteRequest{Keyspace: notes, Key: []byte(key), IfMatch: ifMatch}
		req.Value.Bytes = []byte("new")
		for _, value := range []string{"sibling", "old"} {
			if req.Token, err = s.write(ctx, call{via: first, keyspace: notes, key: key, value: value}); err != nil {
				return err
			}
		}
		if err := s.writeRequest(ctx, lagging, req); err != nil {
			return err
		}
		if err := s.expect(ctx, notes, key, "new", "sibling"); err != nil {
			return err
		}
	}
	return nil
}
