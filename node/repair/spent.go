package repair

import (
	"time"

	"dynamo/node/causal"
)

// A key that is written all the time is never quiet for settle_after, but most actors in its context may be: those of disks that were stopped
// uncleanly write no more. An actor is spent once it can write no more and nothing that it wrote stands anywhere. That is so for good, so the
// contexts of a key may forget it one by one, whenever they like, whatever else is written meanwhile and whatever tokens still name it.
//
// All primaries must show it twice, in settle rounds that are settle_after apart, and with the same counter. Between the two everything has ended
// that was on its way at the first and could still bring what the actor wrote; and a disk that goes back to a snapshot finds it spent, too.
// docs/decisions/0010 has the reasons, and node/causal tries what happens without each of the conditions.

// spentKeys bounds the keys that are not quiet, in a pass and in memory.
const spentKeys = 1024

// sighting is since when an actor has been spent, and how much it had written then.
type sighting struct {
	since   time.Time
	counter uint64
}

// sightings remember the actors of keys that are not quiet. It is not safe for concurrent use.
type sightings map[string]*watchedKey

type watchedKey struct {
	actors map[causal.Actor]sighting
	last   time.Time
}

// prune returns o, which all primaries hold, without the actors that have been spent for so long. Those in open can still write.
func (s sightings) prune(key string, o causal.Object, open []causal.Actor, now time.Time, long time.Duration) causal.Object {
	k := s[key]
	if k == nil {
		if len(s) >= spentKeys {
			return o
		}
		k = &watchedKey{}
		s[key] = k
	}
	was := k.actors
	k.actors, k.last = make(map[causal.Actor]sighting), now
	needed := o.Prune(open).Context
	for _, seen := range o.Context {
		if needed.Counter(seen.Actor) > 0 {
			continue
		}
		before, ok := was[seen.Actor]
		if !ok || before.counter < seen.Counter {
			before = sighting{now, seen.Counter}
		}
		k.actors[seen.Actor] = before
		if now.Sub(before.since) < long {
			open = append(open, seen.Actor)
		}
	}
	return o.Prune(open)
}

// forget drops the keys that were not looked at for so long.
func (s sightings) forget(now time.Time, long time.Duration) {
	for key, k := range s {
		if now.Sub(k.last) > long {
			delete(s, key)
		}
	}
}

// anyBefore reports whether some actor has been spent since before t.
func (s sightings) anyBefore(t time.Time) bool {
	for _, k := range s {
		for _, a := range k.actors {
			if a.since.Before(t) {
				return true
			}
		}
	}
	return false
}
