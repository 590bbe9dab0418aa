package repair

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"dynamo/node/causal"
)

// TestSpentActorsArePruned follows a frequently written key through hourly settle rounds.
func TestSpentActorsArePruned(t *testing.T) {
	life := func(n uint32) causal.Actor {
		return causal.Actor{Node: causal.NodeID{1}, Incarnation: n, Seq: 1}
	}
	s, now, o := make(spentTracker), time.Unix(0, 0), causal.Object{}
	write := func(own causal.Actor, seen causal.Context) {
		o, _ = o.Put(seen, own, causal.Value{Bytes: []byte("v")})
	}
	round := func(key string, open causal.Actor, want ...uint32) {
		t.Helper()
		var got []uint32
		for _, seen := range s.prune(key, o, []causal.Actor{open, {}}, now, 25*time.Hour).Context {
			got = append(got, seen.Actor.Incarnation)
		}
		if !slices.Equal(got, want) {
			t.Errorf("after %v %s keeps %v, want %v", now.Sub(time.Unix(0, 0)), key, got, want)
		}
	}
	write(life(1), nil)
	write(life(2), nil) // a sibling that stays live
	write(life(3), o.Context.Join(nil)[:1])
	write(life(4), causal.Context{{Actor: life(3), Counter: 1}})
	// Actors 1 and 3 have no live version, 2 has one, and 4 is still writing.
	for range 25 {
		round("k", life(4), 1, 2, 3, 4)
		now = now.Add(time.Hour)
		write(life(4), causal.Context{{Actor: life(4), Counter: o.Context.Counter(life(4))}})
	}
	round("k", life(4), 2, 4)
	round("other", life(4), 1, 2, 3, 4)
	// A delayed write of actor 1 arrives and is superseded.
	o.Context = o.Context.With(causal.Dot{Actor: life(1), Counter: 2})
	round("k", life(4), 1, 2, 4)
	now = now.Add(time.Hour)
	s.forget(now, 30*time.Minute)
	if len(s) > 0 {
		t.Errorf("%d keys are remembered", len(s))
	}
	for i := range maxBusyKeys + 1 {
		s.prune(fmt.Sprint(i), o, nil, now, time.Hour)
	}
	if len(s) != maxBusyKeys {
		t.Errorf("%d keys are remembered, want %d", len(s), maxBusyKeys)
	}
}
