package drill

import (
	"fmt"
	"time"

	"dynamo/node/config"
	"dynamo/node/model/causal"
	"dynamo/node/replication/coordinator"
	"dynamo/sim"
	"dynamo/sim/history"
)

const (
	// lifetime is the TTL of most values in these drills.
	lifetime = 10 * time.Second
	// sweepDelay is long enough for a node to read the other clocks, or to drop expired values.
	sweepDelay = 6 * time.Second
)

func expiryDrills() []Drill {
	return []Drill{
		{"repair-does-not-revive-expired", history.Expires, 4, repairDoesNotReviveExpired, nil},
		{"late-loser-stays-hidden", history.Expires, 4, lateLoserStaysHidden, withLatest},
		{"expired-siblings-make-room", history.Expires, 3, expiredSiblingsMakeRoom, withFewSiblings},
		{"one-of-two-clocks-is-wrong", history.Expires, 2, oneOfTwoClocksIsWrong, withTwoCopies},
		{"all-clocks-jump-and-return", history.Expires, 3, allClocksJumpAndReturn, nil},
		{"lone-node-starts-years-ahead", history.Expires, 3, loneNodeStartsYearsAhead, nil},
		{"keeper-follows-404", history.Expires, 4, keeperFollows404, withLatest},
		{"cart-restarts-after-expiry", history.Expires, 3, cartRestartsAfterExpiry, withCartBaskets},
		{"merged-siblings-expire-apart", history.Expires, 3, siblingsWithTTLs(0, 2*settleAfter, 7, cartWithTea(6)), withTwoWayCarts},
		{"exact-siblings-share-deadline", history.Expires, 3, siblingsWithTTLs(0, 2*settleAfter, 8), withCartBaskets},
		{"later-sibling-clears-deadline", history.Expires, 3, siblingsWithTTLs(2*settleAfter, 0, 8, cartWithTea(8)), withCartBaskets},
	}
}

func withTwoCopies(o *sim.Options) {
	o.Config.Replication = config.Replication{N: 2, R: 2, W: 2}
	for i := range o.Config.Keyspaces {
		o.Config.Keyspaces[i].N = 2
	}
}

func withCartBaskets(o *sim.Options) {
	withBaskets(o)
	o.Config.Keyspaces[len(o.Config.Keyspaces)-1].Resolver = config.BuiltinPrefix + "cart"
}

func withTwoWayCarts(o *sim.Options) {
	withCartBaskets(o)
	o.Config.Keyspaces[len(o.Config.Keyspaces)-1].Ancestors = false
}

func withFewSiblings(o *sim.Options) {
	o.Config.Limits.MaxSiblings, o.Config.Limits.SiblingRefusal = 2, 4
}

func (s *stage) writeExpiring(q sim.Call, ttl time.Duration) {
	q.TTL = &ttl
	s.Put(q)
}

// replaceExpiring reads a key and overwrites it.
func (s *stage) replaceExpiring(q sim.Call, ttl time.Duration) {
	q.Token = s.Get(q).Token
	s.writeExpiring(q, ttl)
}

// expectAfter waits and then reads a key, without ending the faults.
func (s *stage) expectAfter(d time.Duration, q sim.Call, want ...string) {
	s.Wait(d)
	s.ExpectNow(q, want...)
}

// repairDoesNotReviveExpired overwrites a permanent value with an expiring one while a replica is
// down. The others must free its space meanwhile, also after a restart and on a full disk, and
// neither value may return.
func repairDoesNotReviveExpired(s *stage) {
	key, at := s.pickKey(notes, 0)
	q := sim.Call{Via: at[0], Keyspace: notes, Key: key, Value: "permanent", Options: coordinator.Options{W: coordinator.QuorumAll}}
	q.Token = s.Put(q)
	s.Stop(at[2])
	q.Value, q.W = "expiring", 2
	s.writeExpiring(q, lifetime)
	s.PowerCut(at[0], at[1])
	s.Start(at[0], at[1])
	s.SetFree(at[0], 1<<20)
	s.Wait(lifetime + sweepDelay)
	if s.holds(at[0], key, q.Value) || s.holds(at[1], key, q.Value) {
		s.Errorf("a replica still stores the expired value")
	}
	s.SetFree(at[0], ampleBytes)
	s.Expect(notes, key)
	s.expectKeys(2*settleAfter, 0)
}

// lateLoserStaysHidden delivers a permanent lww value after the newer one has expired.
func lateLoserStaysHidden(s *stage) {
	key, at := s.pickKey(latest, 0)
	s.Cut(at[:1], at[1:])
	s.Put(sim.Call{Via: at[0], Keyspace: latest, Key: key, Value: "loser"})
	s.Wait(detectionDelay)
	q := sim.Call{Via: at[1], Keyspace: latest, Key: key, Value: "winner"}
	s.writeExpiring(q, time.Second)
	s.expectAfter(time.Second+sweepDelay, q)
	s.Heal()
	q.R = coordinator.QuorumAll
	s.Until(sim.ConvergeTimeout, "all replicas answer", func() bool {
		a, err := s.TryGet(q)
		if got := sim.Values(a); err == nil && len(got) > 0 {
			s.Errorf("%s/%s via %s is %q, want no value", latest, key, q.Via, got)
		}
		return err == nil
	})
	s.Expect(latest, key)
}

// expiredSiblingsMakeRoom writes more short-lived siblings than the sibling limit allows. All
// writes must succeed, because expired siblings do not count.
func expiredSiblingsMakeRoom(s *stage) {
	q := sim.Call{Via: s.IDs[0], Keyspace: notes, Key: "k", Value: "permanent"}
	s.Put(q)
	for i := range 2 * s.limits.SiblingRefusal {
		q.Value, q.TTL = fmt.Sprint(i), new(100*time.Millisecond)
		if _, err := s.TryPut(q); err != nil {
			s.Errorf("write %d: %v", i, err)
			return
		}
		s.expectAfter(200*time.Millisecond, q, "permanent")
	}
}

// oneOfTwoClocksIsWrong checks that the wrong clock shortens neither old nor new lifetimes.
func oneOfTwoClocksIsWrong(s *stage) {
	var written []sim.Call
	for i, offset := range []time.Duration{0, -tenYears, tenYears} {
		s.SetClock(s.IDs[0], offset, 0)
		s.Wait(sweepDelay)
		q := sim.Call{Via: s.IDs[0], Keyspace: notes, Key: fmt.Sprint(i), Value: "v"}
		s.writeExpiring(q, time.Hour)
		written = append(written, q)
	}
	for _, q := range written {
		s.Expect(notes, q.Key, q.Value)
	}
}

// allClocksJumpAndReturn sets all clocks years ahead and then corrects them. A value appears
// expired meanwhile, but neither a sweep nor a write may delete it.
func allClocksJumpAndReturn(s *stage) {
	q := sim.Call{Via: s.IDs[0], Keyspace: notes, Key: "k", Value: "before"}
	s.writeExpiring(q, time.Hour)
	for _, id := range s.IDs {
		s.SetClock(id, tenYears, 0)
	}
	s.expectAfter(3*sweepDelay, q)
	q.Value = "during"
	s.Put(q)
	for _, id := range s.IDs {
		s.SetClock(id, 0, 0)
	}
	s.expectAfter(sweepDelay, q, "before", "during")
}

// loneNodeStartsYearsAhead restarts a node with a clock that is years ahead, cut off from the other
// nodes' clocks. It must not delete a value that has not really expired.
func loneNodeStartsYearsAhead(s *stage) {
	q := sim.Call{Via: s.IDs[0], Keyspace: notes, Key: "k", Value: "v"}
	s.writeExpiring(q, time.Hour)
	s.Stop(q.Via)
	s.SetClock(q.Via, tenYears, 0)
	s.Cut(s.IDs[:1], s.IDs[1:])
	s.Boot(q.Via)
	s.Wait(3 * sweepDelay)
	s.Heal()
	s.Wait(sweepDelay)
	s.Expect(notes, q.Key, q.Value)
}

func cartWithTea(n int) string { return fmt.Sprintf(`{"items":{"tea":%d}}`, n) }

// cartRestartsAfterExpiry fills an expired cart again on both sides of a network partition.
func cartRestartsAfterExpiry(s *stage) {
	q := sim.Call{Via: s.IDs[0], Keyspace: baskets, Key: "k", Value: cartWithTea(5), Options: coordinator.Options{W: coordinator.QuorumAll}}
	s.replaceExpiring(q, time.Second)
	s.Cut(s.IDs[:1], s.IDs[1:])
	s.Wait(detectionDelay)
	q.R, q.W = 1, 1
	for i := range 4 {
		q.Via, q.Value = s.IDs[i%2], cartWithTea(1+i/2)
		s.replaceExpiring(q, time.Hour)
	}
	s.Expect(baskets, q.Key, cartWithTea(4))
}

// siblingsWithTTLs changes a quantity of 5 to 6, and then concurrently to 7, with the given TTLs. One of them passes
// after garbage collection could have collapsed the siblings. Reads must show the given quantity before that, and the
// given values after it.
func siblingsWithTTLs(first, second time.Duration, before int, after ...string) func(*stage) {
	return func(s *stage) {
		q := sim.Call{Via: s.IDs[0], Keyspace: baskets, Key: "k", Value: cartWithTea(5)}
		s.replaceExpiring(q, 0)
		q.Token = s.Get(q).Token
		for i, ttl := range []time.Duration{first, second} {
			q.Value = cartWithTea(6 + i)
			s.writeExpiring(q, ttl)
		}
		s.expectAfter(2*settleAfter-time.Second, q, cartWithTea(before))
		s.expectAfter(2*time.Second, q, after...)
		s.expectAfter(2*settleAfter, q, after...)
	}
}

// keeperFollows404 sends puts that keep the deadline to expired keys without exact merges. Such a put creates the key
// if its client has read no value, and only then.
func keeperFollows404(s *stage) {
	for _, keyspace := range []string{notes, latest} {
		key, at := s.pickKey(keyspace, 0)
		q := sim.Call{Via: at[0], Keyspace: keyspace, Key: key, Value: "old"}
		keep := func(via int, token, value string) string {
			resp, err := s.TryWrite(at[via], coordinator.WriteRequest{
				Keyspace: keyspace, Key: []byte(key), Token: token, Keep: coordinator.Keep{TTL: true},
				Value: causal.Value{Bytes: []byte(value)},
			})
			s.Must(err)
			return resp.Token
		}
		for via := range at {
			s.replaceExpiring(q, time.Second)
			read := s.Get(q).Token
			s.expectAfter(2*time.Second, q)
			// The context of this response is newer than the deadline, but still stands for a value.
			written := keep(via, read, "late")
			keep(via, written, "later")
			s.ExpectNow(q)

			keep(via, s.Get(q).Token, "new")
			s.expectAfter(2*time.Second, q, "new")
		}

		// Another client's value comes and goes between the 404 and the put.
		s.replaceExpiring(q, time.Second)
		s.expectAfter(2*time.Second, q)
		notFound := s.Get(q).Token
		s.replaceExpiring(q, time.Second)
		s.expectAfter(2*time.Second, q)
		keep(1, notFound, "new")
		s.ExpectNow(q, "new")
	}
}
