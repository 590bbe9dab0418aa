package repair

import (
	"context"
	"time"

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
// Deprecated: Use [Repairer.Recovering].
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
