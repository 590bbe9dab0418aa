package calls

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"
)

const (
	// A read is overdue after overdueFactor times the average latency of the fastest quorum, but not
	// before MinOverdue.
	overdueFactor = 8
	MinOverdue    = 5 * time.Millisecond
)

// KeyGroups is the number of groups into which keys are hashed, so that the memory of refusals is bounded.
const KeyGroups = 1024

// NodeStats describes how another node has been answering reads, partial writes and votes.
type NodeStats struct {
	Inflight atomic.Int64
	// latency is a moving average in nanoseconds, or 0 before the first reply.
	latency atomic.Int64
	// Full means that the node's last reply to a read came from a full disk. Such a read asks the other replicas too.
	Full atomic.Bool
	// LookupTime is how long a lookup of receipts usually takes, in nanoseconds.
	LookupTime atomic.Int64
	// voteTime is like latency, for the acceptance of a proposal.
	voteTime atomic.Int64
	// Abstains means that the node's last answer to a Prepare was an error, or a promise that does not count alone.
	Abstains atomic.Bool
	// WholeUntil has, for each group of keys, the Unix time in nanoseconds until which the node
	// is sent whole objects.
	WholeUntil [KeyGroups]atomic.Int64
}

// Record adds a sample. The average falls faster than it rises, because a slow node gets few reads
// with which to show that it has recovered. Concurrent samples may overwrite each other.
func (s *NodeStats) Record(sample time.Duration) { addSample(&s.latency, sample) }

// RecordVote is like Record, for the time that the node has taken to accept a proposal.
func (s *NodeStats) RecordVote(sample time.Duration) { addSample(&s.voteTime, sample) }

func addSample(to *atomic.Int64, sample time.Duration) {
	switch average := to.Load(); {
	case average == 0:
		to.Store(int64(sample))
	case int64(sample) < average/overdueFactor:
		to.Store(average / 2)
	default:
		to.Store(average + (int64(sample)-average)/16)
	}
}

// VoteTime returns how long a node usually takes to accept a proposal: a round trip and a sync.
func (ps *Peers) VoteTime(node string) time.Duration {
	return max(time.Duration(ps.StatsOf(node).voteTime.Load()), ps.Members.Distance(node))
}

// RecordLookup adds a sample to LookupTime. One prompt reply resets it, because a node that has just
// returned is the most likely to have receipts that others lack.
func (s *NodeStats) RecordLookup(sample time.Duration) {
	usual := time.Duration(s.LookupTime.Load())
	s.LookupTime.Store(int64(min(sample, usual+(sample-usual)/8)))
}

// StatsOf returns the statistics of a node.
func (ps *Peers) StatsOf(node string) *NodeStats {
	s, ok := ps.stats.Load(node)
	if !ok {
		s, _ = ps.stats.LoadOrStore(node, new(NodeStats))
	}
	return s.(*NodeStats)
}

// RankForRead returns the primaries in the order in which a read asks them, and the time after which
// a read that needs the given number of replies is overdue.
//
// The nodes that answer in time come first. They are ordered by proximity, then by the round trips that their last reply
// has cost, then by reads in flight, and ties rotate with turn. Then come the nodes whose average reply would be overdue,
// those that seem to be down, and this node. A slow node cannot raise the limit that it is measured against, as long as
// a quorum exists without it.
func (ps *Peers) RankForRead(primaries []string, need int, turn uint64) (ranked []string, overdue time.Duration) {
	type candidate struct {
		node       string
		isDown     bool
		latency    time.Duration
		farness    int
		roundTrips int
		inflight   int64
	}
	candidates := make([]candidate, 0, 8)
	latencies := make([]time.Duration, 0, 8)
	for _, node := range primaries {
		if node == ps.Self {
			latencies = append(latencies, 0)
			continue
		}
		s := ps.StatsOf(node)
		latency := time.Duration(s.latency.Load())
		if latency == 0 {
			latency = ps.Members.Distance(node)
		}
		roundTrips := 1
		if s.Full.Load() {
			roundTrips = 2
		}
		candidates = append(candidates, candidate{node, ps.Unreachable(node), latency, ps.Members.Farness(node), roundTrips, s.Inflight.Load()})
		latencies = append(latencies, latency)
	}
	slices.Sort(latencies)
	// The fastest possible quorum is as slow as its slowest node.
	quorumSize := min(max(need, 1), len(latencies))
	overdue = max(overdueFactor*latencies[quorumSize-1], MinOverdue)
	if n := uint64(len(candidates)); n > 1 {
		// Rotate the candidates. The sort is stable, so equal ones take turns.
		candidates = append(candidates, candidates[:turn%n]...)[turn%n:]
	}
	slices.SortStableFunc(candidates, func(a, b candidate) int {
		switch {
		case a.isDown && !b.isDown:
			return 1
		case b.isDown && !a.isDown:
			return -1
		}
		return cmp.Or(
			cmp.Compare(max(a.latency, overdue), max(b.latency, overdue)), // equal unless one would be overdue
			cmp.Compare(a.farness, b.farness),
			cmp.Compare(a.roundTrips, b.roundTrips),
			cmp.Compare(a.inflight, b.inflight),
		)
	})
	ranked = make([]string, 0, len(primaries))
	for _, r := range candidates {
		ranked = append(ranked, r.node)
	}
	if len(ranked) < len(primaries) {
		ranked = append(ranked, ps.Self) // the read takes this copy directly, unless it is incomplete
	}
	if overdue > BaseHedgeDelay {
		overdue = min(overdue, ps.HedgeDelay(primaries...))
	}
	return ranked, overdue
}
