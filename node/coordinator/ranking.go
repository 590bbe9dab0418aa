package coordinator

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"
)

const (
	// A read is overdue after overdueFactor times the average latency of the fastest quorum, but not
	// before minOverdue.
	overdueFactor = 8
	minOverdue    = 5 * time.Millisecond
)

// replicaStats describes how another node has been answering reads and partial writes.
type replicaStats struct {
	inflight atomic.Int64
	// latency is a moving average in nanoseconds, or 0 before the first reply.
	latency atomic.Int64
	// wholeUntil has, for each group of keys, the Unix time in nanoseconds until which the node
	// is sent whole objects.
	wholeUntil [keyGroups]atomic.Int64
}

// record adds a sample. The average falls faster than it rises, because a slow node gets few reads
// with which to show that it has recovered. Concurrent samples may overwrite each other.
func (s *replicaStats) record(sample time.Duration) {
	switch average := s.latency.Load(); {
	case average == 0:
		s.latency.Store(int64(sample))
	case int64(sample) < average/overdueFactor:
		s.latency.Store(average / 2)
	default:
		s.latency.Store(average + (int64(sample)-average)/16)
	}
}

func (c *Coordinator) statsOf(node string) *replicaStats {
	s, ok := c.replicaStats.Load(node)
	if !ok {
		s, _ = c.replicaStats.LoadOrStore(node, new(replicaStats))
	}
	return s.(*replicaStats)
}

// rankForRead returns the primaries in the order in which a read asks them, and the time after which
// a read that needs the given number of replies is overdue.
//
// Nodes whose average reply would be overdue come last. The rest are ordered by proximity, then by
// reads in flight, and ties rotate with turn. A slow node cannot raise the limit that it is measured
// against, as long as a quorum exists without it.
func (c *Coordinator) rankForRead(primaries []string, need int, turn uint64) (ranked []string, overdue time.Duration) {
	type candidate struct {
		node     string
		latency  time.Duration
		farness  int
		inflight int64
	}
	candidates, latencies := make([]candidate, 0, 8), make([]time.Duration, 0, 8)
	for _, node := range primaries {
		if node == c.settings.Self {
			latencies = append(latencies, 0)
			continue
		}
		s := c.statsOf(node)
		latency := time.Duration(s.latency.Load())
		if latency == 0 {
			latency = c.settings.Members.Distance(node)
		}
		candidates = append(candidates, candidate{node, latency, c.settings.Members.Farness(node), s.inflight.Load()})
		latencies = append(latencies, latency)
	}
	slices.Sort(latencies)
	overdue = max(overdueFactor*latencies[min(max(need, 1), len(latencies))-1], minOverdue)
	if n := uint64(len(candidates)); n > 1 {
		candidates = append(candidates, candidates[:turn%n]...)[turn%n:]
	}
	slices.SortStableFunc(candidates, func(a, b candidate) int {
		return cmp.Or(
			cmp.Compare(max(a.latency, overdue), max(b.latency, overdue)),
			cmp.Compare(a.farness, b.farness),
			cmp.Compare(a.inflight, b.inflight),
		)
	})
	ranked = make([]string, 0, len(primaries))
	for _, r := range candidates {
		ranked = append(ranked, r.node)
	}
	if len(ranked) < len(primaries) {
		ranked = append(ranked, c.settings.Self) // the read takes this copy directly, unless it is incomplete
	}
	if overdue > baseHedgeDelay {
		overdue = min(overdue, c.hedgeDelay(primaries...))
	}
	return ranked, overdue
}
