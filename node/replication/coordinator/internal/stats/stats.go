// Package stats counts the events of a node's requests, for its metrics and its status.
package stats

import (
	"sync/atomic"

	"dynamo/node/model/causal"
)

// Counters are those of one node. The zero value is empty, and safe for concurrent use.
type Counters struct {
	Merges
	Votes  Votes
	Reuses Reuses
}

// Merges counts the events of exact merges; see coordinator.MergeStats.
type Merges struct {
	Stale, Expired, Unreachable, Unmerged      atomic.Uint64
	HistoryMissing, Queued, Checkpoints        atomic.Uint64
	DeferredWrites, DeferredReads, ReplaySteps atomic.Uint64
	Merging                                    atomic.Int64
}

// CountMinted counts the versions that a commit group has stored.
func (s *Merges) CountMinted(minted []causal.Version) {
	for i := range minted {
		switch v := &minted[i]; {
		case v.IsBundle():
		case v.Change().Kind == causal.KindCheckpoint:
			s.Checkpoints.Add(1)
		case v.Deferred():
			s.DeferredWrites.Add(1)
		default:
			s.Queued.Add(1)
		}
	}
}

// Votes counts conditional writes; see coordinator.VoteStats.
type Votes struct{ Stored, Refused atomic.Uint64 }
