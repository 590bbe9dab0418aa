package cluster

import (
	"context"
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
