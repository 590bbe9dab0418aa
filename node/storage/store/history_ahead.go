package store

import (
	"slices"
	"sync/atomic"

	"dynamo/node/model/causal"
	"dynamo/node/storage/store/internal/recordcache"
)

// Each write of a key with a full past evicts one version. Logging that version applies all deltas of the past and
// commits a batch to pebble, which costs little more for sixteen versions than for one. So a write that logs also takes
// the versions that are next in line, and the writes that evict those have nothing to log:
//
//	write   past       logs
//	v101    v100…v69   v68, and v69 to v83 ahead
//	v102    v101…v70   nothing
//	v117    v116…v85   v84, and v85 to v99 ahead
//
// The object stays as it is, so this concerns no other node. Evicting the whole group would also save the commits, but
// writes with older contexts would then need the log, and be refused if that is full or has a gap.
//
// Only the record cache remembers what was logged ahead. Without its entry, a version is logged again when it is
// evicted, which takes space but does no harm.

const (
	// maxAheadVersions is about half a past. An entry's age counts from when it was logged, so the recently
	// superseded versions should wait.
	maxAheadVersions = 15
	// A key may log one version ahead for each aheadShare that it has logged while it was cached. That bounds the
	// duplicates of keys that keep dropping out of the cache.
	aheadShare = 4
)

// erasureCounts counts how often log entries were removed or replaced by markers, other than by age. A node can have a
// key both as a replica and as a hint, and they share their entries. If the hint expires, it thus erases entries that
// the replica has logged ahead. Each actor writes only one key, so few keys share a count.
type erasureCounts [1024]atomic.Uint64

func (e *erasureCounts) of(a causal.Actor) *atomic.Uint64 { return &e[a.Seq%uint64(len(e))] }

func (e *erasureCounts) sum(dots causal.Dots) (total uint64) {
	for _, r := range dots {
		total += e.of(r.Actor).Load()
	}
	return total
}

// add counts an erasure of these dots. It must follow the erasure.
func (e *erasureCounts) add(dots causal.Dots) {
	for _, r := range dots {
		e.of(r.Actor).Add(1)
	}
}

// addMarkers counts the markers that a change has logged.
func (e *erasureCounts) addMarkers(c *change) {
	for i := range c.evicted {
		if v := &c.evicted[i]; v.Expired {
			e.add(v.Label)
		}
	}
}

// stillLogged returns a, or nil if the log may have lost some of its versions.
func (l *versionLog) stillLogged(keyspace uint64, a *recordcache.LoggedAhead) *recordcache.LoggedAhead {
	if a == nil || l.queue(keyspace).start.Bytes > a.Position || l.erasures.sum(a.Dots) != a.Erasures {
		return nil
	}
	return a
}

// logAhead adds the oldest versions of the new past to a change that logs anyway, and sets c.ahead. before is the
// result of stillLogged for the old record.
func (l *versionLog) logAhead(c *change, before *recordcache.LoggedAhead) {
	// Expiry and purges remove the log entries of a key that has no value.
	if !c.object.HasValue() {
		return
	}
	c.ahead = before
	// A change that leaves the object as it is, such as the fill of a gap, does not replace the cache entry.
	if len(c.evicted) == 0 || c.from.hash == c.to.hash {
		return
	}
	after := &recordcache.LoggedAhead{Position: l.queue(c.ref.Keyspace).end.Bytes, Total: len(c.evicted)}
	c.ahead = after
	if before == nil {
		return
	}
	after.Total += before.Total
	count := min(int64(before.Total/aheadShare), maxAheadVersions, l.spareEntries(c.object.ValueBytes()))
	oldest := c.object.OldestPast(int(count))
	dots := make([]causal.Dot, len(oldest))
	c.evicted = slices.Grow(c.evicted, len(oldest))
	for i := range oldest {
		dots[i] = oldest[i].Dot()
		// A concurrent write can leave the past before versions that were logged ahead.
		if before.Dots.Contains(dots[i]) {
			after.Position = before.Position
			continue
		}
		c.evicted = append(c.evicted, oldest[i])
		after.Total++
	}
	after.Dots = causal.DotsOf(dots...)
	after.Erasures = l.erasures.sum(after.Dots)
}

// spareEntries returns how many entries for values of this size fit into the first half of the log. Beyond that,
// nothing is logged ahead: it would displace entries that merges may need, and a large group could carry a small log
// past the size at which operators are warned.
func (l *versionLog) spareEntries(valueBytes int) int64 {
	spareBytes := max(l.limit()/2-l.bytes.Load(), 0)
	return spareBytes / int64(valueBytes+typicalEntryOverhead)
}
