package repair

import (
	"context"
	"slices"
	"time"

	"dynamo/internal/slicesx"
	"dynamo/node/causal"
	"dynamo/node/store"
	"dynamo/node/wire"
)

// Hurry is the former name of TriggerAntiEntropy.
//
// Deprecated: Use [Repairer.TriggerAntiEntropy].
func (r *Repairer) Hurry() { r.TriggerAntiEntropy() }

// MenderOptions is the former name of CorruptionOptions.
//
// Deprecated: Use [CorruptionOptions].
type MenderOptions = CorruptionOptions

// Mender is the former name of CorruptionRepairer.
//
// Deprecated: Use [CorruptionRepairer].
type Mender = CorruptionRepairer

// MenderStats is the former name of CorruptionStats.
//
// Deprecated: Use [CorruptionStats].
type MenderStats = CorruptionStats

// StartMender is the former name of StartCorruptionRepairer.
//
// Deprecated: Use [StartCorruptionRepairer].
func StartMender(o CorruptionOptions) *CorruptionRepairer { return StartCorruptionRepairer(o) }

// Corrupt is the former name of Enqueue.
//
// Deprecated: Use [CorruptionRepairer.Enqueue].
func (m *CorruptionRepairer) Corrupt(ref store.Ref) { m.Enqueue(ref) }

// Stale is the former name of EnqueueReadRepair.
//
// Deprecated: Use [Repairer.EnqueueReadRepair].
func (r *Repairer) Stale(node string, t wire.Target, o causal.Object, generation uint64) {
	r.EnqueueReadRepair(node, t, o, generation)
}

// Unsure is the former name of Recovering.
//
// Deprecated: Use [Repairer.Backlog].
func (r *Repairer) Unsure() bool { return r.Recovering() }

// Foreground is the former name of ObserveClientLatency.
//
// Deprecated: Use [Repairer.ObserveClientLatency].
func (r *Repairer) Foreground(d time.Duration) { r.ObserveClientLatency(d) }

// Correct is the former name of AdjustBytes.
//
// Deprecated: Use [Throttle.AdjustBytes].
func (t *Throttle) Correct(n int) { t.AdjustBytes(n) }

// HistorySource finds versions in the logs of other nodes.
//
// Deprecated: A Repairer asks the other nodes itself, and takes no HistorySource.
type HistorySource func(ctx context.Context, t wire.Target, dots causal.Dots, found func(causal.Version)) (unreachable causal.Dots)

// Recovering reports whether this node is comparing its replicas with the other members.
//
// Deprecated: Use [Repairer.Backlog].
func (r *Repairer) Recovering() bool { return r.Backlog().Recovering() }

// Refilling reports whether this node's disk has replaced another one or has lost keys, and is not filled yet.
//
// Deprecated: Use [Repairer.Backlog].
func (r *Repairer) Refilling() bool { return r.Backlog().Refilling() }

// Unfetched lists the owners whose data this node has not fetched since it started empty.
//
// Deprecated: Use [Repairer.Backlog].
func (r *Repairer) Unfetched() []string { return r.Backlog().Unfetched() }

// MissingSources lists the owners from which this node must still fetch a tree.
//
// Deprecated: Use [Repairer.Backlog].
func (r *Repairer) MissingSources(id store.TreeID) []string {
	v := r.opts.View()
	ks, ok := v.StoredByID(id.Keyspace)
	if !ok || uint64(id.Partition) >= uint64(v.Ring.Q()) || !slices.Contains(v.Owners(id.Partition, ks), r.opts.Self) {
		return nil
	}
	return r.Backlog().Replica(v.Owners(id.Partition, ks)).Missing
}

// RefillBlockers lists the members that are down, and from which this node has yet to fill its new disk.
//
// Deprecated: Use [Repairer.Backlog].
func (r *Repairer) RefillBlockers() []string {
	return slicesx.Without(r.Backlog().Unfilled(), r.opts.Members.Responding)
}

// LostVotes reports whether this node has lost votes, and has not restored all of them.
//
// Deprecated: Use [Repairer.Backlog].
func (r *Repairer) LostVotes() bool { return r.Backlog().LostVotes() }

// MissingVoteSources lists the members from which this node has yet to restore its votes.
//
// Deprecated: Use [Repairer.Backlog].
func (r *Repairer) MissingVoteSources() []string { return r.Backlog().VoteSources() }

// ReceiptSources is the same as MissingVoteSources.
//
// Deprecated: Use [Repairer.Backlog].
func (r *Repairer) ReceiptSources() []string { return r.Backlog().VoteSources() }

// VoteBlockers lists the MissingVoteSources that are down, unless a new disk is being filled.
//
// Deprecated: Use [Repairer.Backlog].
func (r *Repairer) VoteBlockers() []string {
	lacks := r.Backlog()
	if lacks.Refilling() {
		return nil
	}
	return slicesx.Without(lacks.VoteSources(), r.opts.Members.Responding)
}

// CopyingVotes reports whether some of the MissingVoteSources are responding.
//
// Deprecated: Use [Repairer.Backlog].
func (r *Repairer) CopyingVotes() bool { return r.Backlog().CopyingVotes(r.opts.Members.Responding) }
