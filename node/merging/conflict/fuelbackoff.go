package conflict

import (
	"hash/maphash"
	"time"

	"dynamo/resolver"
)

// maxFuelBackoffs limits the keys per keyspace that have a fuelBackoff.
const maxFuelBackoffs = 256

// fuelBackoff delays merges of a key that exhausted the fuel. Every write changes the siblings and
// misses the merge cache, so each would cost the full fuel again. Unless the siblings shrink, the
// key backs off like a cached failure.
type fuelBackoff struct {
	bytes    int
	failures int
	until    time.Time
}

// inFuelBackoff reports whether to skip the merge of a key whose siblings have the given total
// size.
func (w *breakers) inFuelBackoff(p Policy, key []byte, bytes int) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	d := w.getLocked(p)
	if d == nil {
		return false
	}
	s, ok := d.fuelBackoff[maphash.Bytes(w.seed, key)]
	return ok && bytes >= s.bytes && w.now().Before(s.until)
}

// updateFuelBackoff records whether a merge exhausted the fuel.
func (w *breakers) updateFuelBackoff(p Policy, key []byte, bytes int, v mergeResult) {
	w.mu.Lock()
	defer w.mu.Unlock()
	d := w.getLocked(p)
	if d == nil {
		return
	}
	id := maphash.Bytes(w.seed, key)
	if v.code != string(resolver.CodeFuel) {
		if v.code == "" {
			delete(d.fuelBackoff, id)
		}
		return
	}
	s, known := d.fuelBackoff[id]
	if !known && len(d.fuelBackoff) >= maxFuelBackoffs {
		next, until := id, time.Time{}
		for other, o := range d.fuelBackoff {
			if until.IsZero() || o.until.Before(until) {
				next, until = other, o.until
			}
		}
		delete(d.fuelBackoff, next) // evict the entry that expires first
	}
	if d.fuelBackoff == nil {
		d.fuelBackoff = make(map[uint64]fuelBackoff)
	}
	s.bytes, s.failures = bytes, s.failures+1
	s.until = w.now().Add(mergeResult{code: v.code, failures: s.failures}.ttl())
	d.fuelBackoff[id] = s
}
