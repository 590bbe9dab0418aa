package repair

import (
	"time"

	"dynamo/node/model/causal"
)

// A frequently written key is never unchanged for settle_after, but its context accumulates actors
// that no longer write, for example after unclean shutdowns. An actor is spent once it cannot write
// again and none of its versions is live anywhere. This is permanent, so each replica may prune the
// actor independently, regardless of concurrent writes and of tokens that still name it.
//
// All primaries must report the actor as spent, with the same counter, in two settle rounds that
// are settle_after apart. By the second round, no message that could carry one of its versions is
// still in flight, and a disk restored from a snapshot also has the actor as spent. See
// docs/internals/decisions/0010-contexts-stay-small.md. Tests in node/model/causal show that each
// condition is necessary.

// maxBusyKeys limits the frequently written keys per pass and in a spentTracker.
const maxBusyKeys = 1024

// spentActor records when an actor was first found to be spent (unable to write again, and without
// live versions), and its counter at that time.
type spentActor struct {
	since   time.Time
	counter uint64
}

// spentTracker tracks the spent actors of frequently written keys. It is not safe for concurrent use.
type spentTracker map[string]*trackedKey

// trackedKey has the actors of a key that were spent in the last round that checked it.
type trackedKey struct {
	actors      map[causal.Actor]spentActor
	lastChecked time.Time
}

// prune returns o without the actors that have been spent for at least age. All primaries must
// store o. The actors in open can still write.
func (s spentTracker) prune(key string, o causal.Object, open []causal.Actor, now time.Time, age time.Duration) causal.Object {
	k := s[key]
	if k == nil {
		if len(s) >= maxBusyKeys {
			return o
		}
		k = &trackedKey{}
		s[key] = k
	}
	previous := k.actors
	k.actors = make(map[causal.Actor]spentActor)
	k.lastChecked = now
	needed := o.Prune(open).Context
	for _, seen := range o.Context {
		if needed.Counter(seen.Actor) > 0 {
			continue // it can still write, or has a live version
		}
		before, ok := previous[seen.Actor]
		if !ok || before.counter < seen.Counter {
			before = spentActor{now, seen.Counter}
		}
		k.actors[seen.Actor] = before
		if now.Sub(before.since) < age {
			open = append(open, seen.Actor) // keep it until it has been spent for long enough
		}
	}
	return o.Prune(open)
}

// forget drops the keys that have not been visited for longer than age.
func (s spentTracker) forget(now time.Time, age time.Duration) {
	for key, k := range s {
		if now.Sub(k.lastChecked) > age {
			delete(s, key)
		}
	}
}

// anyBefore reports whether some actor has been spent since before t.
func (s spentTracker) anyBefore(t time.Time) bool {
	for _, k := range s {
		for _, a := range k.actors {
			if a.since.Before(t) {
				return true
			}
		}
	}
	return false
}
