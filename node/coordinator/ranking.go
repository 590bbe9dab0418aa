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
	// lookupTime is how long a lookup of receipts usually takes, in nanoseconds.
	lookupTime atomic.Int64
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

// recordLookup adds a sample to lookupTime. One prompt reply resets it, because a node that has just
// returned is the most likely to have receipts that others lack.
func (s *replicaStats) recordLookup(sample time.Duration) {
	usual := time.Duration(s.lookupTime.Load())
	s.lookupTime.Store(int64(min(sample, usual+(sample-usual)/8)))
}

func (ps *peerCalls) statsOf(node string) *replicaStats {
	s, ok := ps.stats.Load(node)
	if !ok {
		s, _ = ps.stats.LoadOrStore(node, new(replicaStats))
	}
	return s.(*replicaStats)
}

// rankForRead returns the primaries in the order in which a read asks them, and the time after which
// a read that needs the given number of replies is overdue.
//
// Nodes whose average reply would be overdue come last. The rest are ordered by proximity, then by
// reads in flight, and ties rotate with turn. A slow node cannot raise the limit that it is measured
// against, as long as a quorum exists without it.
func (ps *peerCalls) rankForRead(primaries []string, need int, turn uint64) (ranked []string, overdue time.Duration) {
	type candidate struct {
		node     string
		latency  time.Duration
		farness  int
		inflight int64
	}
	candidates := make([]candidate, 0, 8)
	latencies := make([]time.Duration, 0, 8)
	for _, node := range primaries {
		if node == ps.self {
			latencies = append(latencies, 0)
			continue
		}
		s := ps.statsOf(node)
		latency := time.Duration(s.latency.Load())
		if latency == 0 {
			latency = ps.members.Distance(node)
		}
		candidates = append(candidates, candidate{node, latency, ps.members.Farness(node), s.inflight.Load()})
		latencies = append(latencies, latency)
	}
	slices.Sort(latencies)
	// The fastest possible quorum is as slow as its slowest node.
	quorumSize := min(max(need, 1), len(latencies))
	overdue = max(overdueFactor*latencies[quorumSize-1], minOverdue)
	if n := uint64(len(candidates)); n > 1 {
		// Rotate the candidates. The sort is stable, so equal ones take turns.
		candidates = append(candidates, candidates[:turn%n]...)[turn%n:]
	}
	slices.SortStableFunc(candidates, func(a, b candidate) int {
		return cmp.Or(
			cmp.Compare(max(a.latency, overdue), max(b.latency, overdue)), // equal unless one would be overdue
			cmp.Compare(a.farness, b.farness),
			cmp.Compare(a.inflight, b.inflight),
		)
	})
	ranked = make([]string, 0, len(primaries))
	for _, r := range candidates {
		ranked = append(ranked, r.node)
	}
	if len(ranked) < len(primaries) {
		ranked = append(ranked, ps.self) // the read takes this copy directly, unless it is incomplete
	}
	if overdue > baseHedgeDelay {
		overdue = min(overdue, ps.hedgeDelay(primaries...))
	}
	return ranked, overdue
}
