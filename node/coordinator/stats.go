package coordinator

import (
	"sync/atomic"

	"dynamo/node/causal"
	"dynamo/node/conflict"
	"dynamo/node/internal/replay"
	"dynamo/node/problem"
)

// MergeStats counts the events of exact merges on this node since it started.
type MergeStats struct {
	// Inexact counts answers that were marked as inexact, by reason.
	Inexact map[string]uint64
	// Refused counts writes and operations that could not be merged exactly, by error code.
	Refused map[problem.Code]uint64
	// HistoryMissing counts reads that got siblings because no exact merge was possible.
	HistoryMissing uint64
	// Queued counts the writes that key queues have stored, and Checkpoints their checkpoints.
	Queued, Checkpoints uint64
}

type mergeCounters struct {
	noContext, concurrentDelete, legacy   atomic.Uint64
	stale, expired, unreachable, unmerged atomic.Uint64
	historyMissing, queued, checkpoints   atomic.Uint64
}

// MergeStats returns the current counts.
func (c *Coordinator) MergeStats() MergeStats {
	s := &c.stats
	return MergeStats{
		Inexact: map[string]uint64{
			replay.InexactNoContext: s.noContext.Load(),
			replay.InexactDelete:    s.concurrentDelete.Load(),
			replay.InexactLegacy:    s.legacy.Load(),
		},
		Refused: map[problem.Code]uint64{
			problem.StaleContext:       s.stale.Load(),
			problem.BadContext:         s.expired.Load(),
			problem.HistoryUnreachable: s.unreachable.Load(),
			problem.Conflict:           s.unmerged.Load(),
		},
		HistoryMissing: s.historyMissing.Load(), Queued: s.queued.Load(), Checkpoints: s.checkpoints.Load(),
	}
}

func (s *mergeCounters) countInexact(reason string) {
	switch reason {
	case replay.InexactNoContext:
		s.noContext.Add(1)
	case replay.InexactDelete:
		s.concurrentDelete.Add(1)
	case replay.InexactLegacy:
		s.legacy.Add(1)
	}
}

func (s *mergeCounters) countRead(a Response) {
	s.countInexact(a.Inexact)
	if a.ResolverError == conflict.CodeHistoryMissing {
		s.historyMissing.Add(1)
	}
}

func (s *mergeCounters) countBatch(minted []causal.Version) {
	for i := range minted {
		if minted[i].Change().Kind == causal.KindCheckpoint {
			s.checkpoints.Add(1)
		} else {
			s.queued.Add(1)
		}
	}
}
