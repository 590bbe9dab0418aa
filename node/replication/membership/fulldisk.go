package membership

import (
	"context"
	"slices"

	"dynamo/internal/slicesx"
	"dynamo/node/cluster"
	"dynamo/node/cluster/reporting"
	"dynamo/node/model/ring"
	"dynamo/node/schema"
)

// A join also moves some replicas between the existing members. If a full disk refuses them, the leader adds a ring
// in which only the joiners gain replicas; see ring/insert.go. As after a cancellation, the move then ends once the
// owners in that newest ring are filled.
//
// A join begins with the ordinary ring, which has the better balance. So a disk that
// fills up during the move is handled like one that was full before.

// Inserter adds rings with inserted members.
type Inserter interface {
	PlaceInserted(ctx context.Context, rings string) error
}

// stepsPerDiskCheck is the number of steps of a move after which the leader asks for full disks again.
const stepsPerDiskCheck = 10

// avoidFullDisks adds a ring if that unblocks the current move.
func (m *Mover) avoidFullDisks(v *cluster.View) error {
	m.movingSteps++
	if m.movingSteps%stepsPerDiskCheck != 0 {
		return nil
	}
	if _, hasJoiners := v.InsertJoiners(v.History()); !hasJoiners || len(v.Receivers(v.Ring)) == 0 {
		return nil
	}
	reports := reporting.CollectHealth(m.ctx, m.opts.Transport, cluster.IDs(v.Holders())).Nodes
	full := fullDisks(reports)
	// No ring is added while a member is down, for the reason given at readyJoiners.
	if m.ringAvoiding(v, v.History(), v.Ring, full) == nil || !m.allRunning(v) {
		return nil
	}
	m.opts.Logger.Info("reassigning partitions to avoid full disks", "nodes", full)
	return m.opts.Inserter.PlaceInserted(m.ctx, v.Rings())
}

// canAvoid reports whether avoidFullDisks can spare a full member the replicas of the current move.
func (m *Mover) canAvoid(v *cluster.View, id string) bool {
	return m.ringAvoiding(v, v.History(), v.Ring, []string{id}) != nil
}

// ringAvoiding returns a ring that gives the full members no replica, in place of planned, the ring of history. It
// returns nil if there is no need, or if inserting the joiners does not help.
func (m *Mover) ringAvoiding(v *cluster.View, history []ring.Member, planned *ring.Ring, full []string) *ring.Ring {
	avoidsFull := func(r *ring.Ring) bool {
		return slicesx.All(v.Receivers(r), func(id string) bool { return !slices.Contains(full, id) })
	}
	history, hasJoiners := v.InsertJoiners(history)
	if m.opts.Inserter == nil || !hasJoiners || avoidsFull(planned) {
		return nil
	}
	inserted, err := v.RingOf(history)
	if err != nil || !avoidsFull(inserted) {
		return nil
	}
	return inserted
}

// fullDisks returns the members that have no space, or have refused a transfer for lack of it.
func fullDisks(reports []schema.NodeHealth) (ids []string) {
	for _, n := range reports {
		if reporting.DiskFull(n) {
			ids = append(ids, n.ID)
		}
		if n.HealthReport != nil && n.TransferNeedsSpace != "" {
			ids = append(ids, n.TransferNeedsSpace)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}
