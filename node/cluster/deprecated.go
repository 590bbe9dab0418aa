package cluster

import (
	"context"
	"fmt"
	"time"

	"dynamo/node/ring"
)

// Meet is the former name of SyncReachable.
//
// Deprecated: Use [State.SyncReachable].
func (s *State) Meet(ctx context.Context) { s.SyncReachable(ctx) }

// ErrSilent is the former name of ErrOverdue.
//
// Deprecated: Use [ErrOverdue].
var ErrSilent = ErrOverdue

// Wanted is the former name of TargetHistory.
//
// Deprecated: Use [View.TargetHistory].
func (v *View) Wanted(running func(id string) bool) ([]ring.Member, bool) {
	return v.TargetHistory(running)
}

// Places is the former name of NumStayingOwners.
//
// Deprecated: Use [View.NumStayingOwners].
func (v *View) Places() int { return v.NumStayingOwners() }

// Short is the former name of TooFewMembers.
//
// Deprecated: Use [View.TooFewMembers].
func (v *View) Short() bool { return v.TooFewMembers() }

// Trust is the former name of CommitBootstrap.
//
// Deprecated: Use [State.CommitBootstrap].
func (s *State) Trust() error { return s.CommitBootstrap() }

// Apart is the former name of FreshOrExcluded.
//
// Deprecated: Use [State.FreshOrExcluded].
func (s *State) Apart() bool { return s.FreshOrExcluded() }

// Answered is the former name of RecordRTT.
//
// Deprecated: Use [State.RecordRTT].
func (s *State) Answered(id string, took time.Duration) { s.RecordRTT(id, took) }

// ErrApart is the former name of ErrNotParticipating.
//
// Deprecated: Use [ErrNotParticipating].
var ErrApart = ErrNotParticipating

// PutKeyspace creates a keyspace or replaces all of its options but N. A nonzero k.Generation must be
// the current generation. Errors wrap ErrImmutable, ErrUnknown or ErrInvalid.
//
// Deprecated: Use [State.UpdateKeyspace], which does not undo concurrent changes.
func (s *State) PutKeyspace(ctx context.Context, k Keyspace) (*View, error) {
	return s.replaceKeyspace(ctx, k, false)
}

// ResizeKeyspace is like PutKeyspace but allows N to change.
//
// Deprecated: Use [State.UpdateKeyspace].
func (s *State) ResizeKeyspace(ctx context.Context, k Keyspace) (*View, error) {
	return s.replaceKeyspace(ctx, k, true)
}

func (s *State) replaceKeyspace(ctx context.Context, k Keyspace, resize bool) (*View, error) {
	return s.UpdateKeyspace(ctx, k.Name, func(_ *View, current *Keyspace) error {
		switch {
		case k.Generation != 0 && k.Generation != current.Generation:
			return fmt.Errorf("generation %d of keyspace %s was dropped: %w", k.Generation, k.Name, ErrUnknown)
		case current.Generation != 0 && current.N != k.N && !resize:
			return fmt.Errorf("keyspace %s: N is %d and %w", k.Name, current.N, ErrImmutable)
		}
		*current = k
		return nil
	})
}
