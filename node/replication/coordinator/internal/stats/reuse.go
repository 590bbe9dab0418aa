package stats

import (
	"maps"
	"slices"
	"sync"
	"time"

	"dynamo/node/merging/replay"
)

// reuseReportTime is how long a node reports that a context was used for two different writes.
const reuseReportTime = 15 * time.Minute

// Reuses remembers where clients have lately done that. It is a bug of the application, which gets no error for it, so
// an operator should learn of it. The zero value is empty, and safe for concurrent use.
type Reuses struct {
	mu struct {
		sync.Mutex
		// last has the time of the latest reuse in each keyspace.
		last map[string]time.Time
	}
}

// Note records the keyspace of a response if that has the mark for a reused context.
func (r *Reuses) Note(keyspace, inexact string, now time.Time) {
	if inexact != replay.InexactReused {
		return
	}
	mu := &r.mu
	mu.Lock()
	defer mu.Unlock()
	if mu.last == nil {
		mu.last = make(map[string]time.Time)
	}
	mu.last[keyspace] = now
}

// Keyspaces returns the keyspaces in which this node has marked a response as reused-context in the last 15
// minutes, in order.
func (r *Reuses) Keyspaces(now time.Time) []string {
	mu := &r.mu
	mu.Lock()
	defer mu.Unlock()
	maps.DeleteFunc(mu.last, func(_ string, at time.Time) bool { return now.Sub(at) > reuseReportTime })
	return slices.Sorted(maps.Keys(mu.last))
}
