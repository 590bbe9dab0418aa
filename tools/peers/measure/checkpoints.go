package measure

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// This file makes a load pay for its checkpoints. Until a checkpoint, dynamo's writes go only to the journal, so a
// round that ends earlier leaves out a part of their cost.

// maxLastingDuration bounds the measured time of a lasting load that writes too little for a checkpoint.
const maxLastingDuration = 10 * time.Minute

// journalStore is a store that defers a part of the work of its writes to checkpoints.
type journalStore interface {
	// countCheckpoints returns the number of checkpoints that every node has finished since its start.
	countCheckpoints(ctx context.Context) (float64, error)
}

// measureWithCheckpoints is like measureTurns, and counts the checkpoints.
//
// With -lasting, a load with writes goes on after d, and ends with the next turn in which a checkpoint finishes.
// The other stores keep taking turns until then, so that all are measured over the same period.
func (s *session) measureWithCheckpoints(ctx context.Context, clients []*client, d time.Duration, do step) (figures, error) {
	journal, hasJournal := s.store.(journalStore)
	if !hasJournal {
		whileOthersWait := func(*sample) (bool, error) { return s.isCheckpointAwaited(), nil }
		return s.measureTurns(ctx, clients, d, whileOthersWait, do)
	}
	atStart, err := journal.countCheckpoints(ctx)
	if err != nil {
		return nil, err
	}

	count := atStart
	s.awaitsCheckpoint = s.Lasting
	defer func() { s.awaitsCheckpoint = false }()
	untilCheckpoint := func(sum *sample) (hasUnpaidWrites bool, err error) {
		beforeTurn := count
		if count, err = journal.countCheckpoints(ctx); err != nil {
			return false, err
		}
		hasUnpaidWrites = s.Lasting && len(sum.writes) > 0 && count == beforeTurn
		if hasUnpaidWrites && sum.elapsed >= d+maxLastingDuration {
			return false, fmt.Errorf("the load did not end with a checkpoint within %s", d+maxLastingDuration)
		}
		return hasUnpaidWrites, nil
	}
	f, err := s.measureTurns(ctx, clients, d, untilCheckpoint, do)
	if err != nil {
		return nil, err
	}

	f[checkpoints] = count - atStart
	if _, hasWrites := f[writeP50]; hasWrites && count == atStart {
		fmt.Fprintf(s.progress, "WARNING: a load of %s had no checkpoint, which favours dynamo; use -lasting\n", s.mode)
	}
	return f, nil
}

// isCheckpointAwaited reports whether the load of a running store has to go on until a checkpoint.
func (b *bench) isCheckpointAwaited() bool {
	return slices.ContainsFunc(b.sessions, func(s *session) bool { return s.awaitsCheckpoint })
}
