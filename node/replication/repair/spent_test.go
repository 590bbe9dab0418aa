package repair

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"dynamo/node/model/causal"
)

// TestSpentActorsArePruned follows a frequently written key through hourly settle rounds.
func TestSpentActorsArePruned(t *testing.T) {
	incarnation := func(n uint32) causal.Actor {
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
	write(incarnation(1), nil)
	write(incarnation(2), nil) // a sibling that stays live
	write(incarnation(3), o.Context.Join(nil)[:1])
	write(incarnation(4), causal.Context{{Actor: incarnation(3), Counter: 1}})
	// Actors 1 and 3 have no live version, 2 has one, and 4 is still writing.
	for range 25 {
		round("k", incarnation(4), 1, 2, 3, 4)
		now = now.Add(time.Hour)
		write(incarnation(4), causal.Context{{Actor: incarnation(4), Counter: o.Context.Counter(incarnation(4))}})
	}
	round("k", incarnation(4), 2, 4)
	round("other", incarnation(4), 1, 2, 3, 4)
	// A delayed write of actor 1 arrives and is superseded.
	o.Context = o.Context.With(causal.Dot{Actor: incarnation(1), Counter: 2})
	round("k", incarnation(4), 1, 2, 4)
	now = now.Add(time.Hour)
	s.forget(now, 30*time.Minute)
	if len(s) > 0 {
		t.Errorf("got %d tracked keys, want 0", len(s))
	}
	for i := range maxBusyKeys + 1 {
		s.prune(fmt.Sprint(i), o, nil, now, time.Hour)
	}
	if len(s) != maxBusyKeys {
		t.Errorf("got %d tracked keys, want %d", len(s), maxBusyKeys)
	}
}
