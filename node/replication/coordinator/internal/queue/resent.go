package queue

// A device learns the time at which the key has stored each of its changes. If a restore loses the change, the device sends
// it again with that time, and the queue puts it in its first order; see replay/resent.go.

import (
	"errors"

	"dynamo/node/merging/replay"
	"dynamo/node/model/causal"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator/internal/classify"
	"dynamo/node/replication/replica"
)

// orderMs returns causal.Document.OrderMs.
func orderMs(ch classify.Change, current causal.Value) uint64 {
	if ch.StoredMs == 0 && ch.BuildsOnLost {
		return max(ch.Value.TimeMs, current.TimeMs+1)
	}
	return ch.StoredMs
}

// resend returns the current value with a change that a restore has lost.
func (g *commitGroup) resend(ch classify.Change, current causal.Value) (causal.Value, error) {
	doc := causal.Document{Base: *ch.Base, Value: ch.Value, OrderMs: ch.StoredMs}
	value, err := g.planner.Resend(current, doc, g.restored(ch.StoredMs))
	switch {
	case errors.Is(err, replay.ErrResentGone) && g.partial:
		return value, valueUnknown()
	case errors.Is(err, replay.ErrResentGone):
		return value, &problem.Error{Code: problem.PreconditionFailed, Detail: err.Error()}
	case errors.Is(err, replay.ErrResentDependent), errors.Is(err, replay.ErrResentUndoes), errors.Is(err, replay.ErrResentUnordered):
		return value, &problem.Error{Code: problem.OperationRefused, Detail: err.Error()}
	}
	return value, err
}

// restored tells on which versions a change with that time builds.
func (g *commitGroup) restored(storedMs uint64) replay.Restored {
	v, ks := g.p.View, g.p.Keyspace
	era := v.Era(ks)
	hasTimes := v.RewrittenPointMs(ks) == 0
	switch {
	case len(era.Origins) == 0, int64(storedMs) < era.Origins[0].BeganMs:
		// The backup may have later changes, which other devices have sent again after an earlier restore.
		return replay.Restored{UpToMs: storedMs, HasTimes: hasTimes}
	case hasTimes:
		return replay.Restored{UpToMs: uint64(v.RestorePointMs(ks)), HasTimes: true}
	}
	return replay.Restored{UpToMs: uint64(era.BeganMs)}
}

// storedMs returns the time of the version that a device's write has made, or 0.
func (g *commitGroup) storedMs(e *Entry, written replica.Written) uint64 {
	if !e.IsFromDevice() {
		return 0
	}
	if v := findVersion(written, e.ID); v != nil {
		return v.TimeMs
	}
	return 0
}
