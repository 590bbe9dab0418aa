package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"
)

// A disk that missed a delete must not return after the tombstone has been collected. Two counters
// in the metadata detect such a disk without comparing clocks:
//
//   - The epoch advances only after all members have stored the previous one. The epoch on a disk
//     therefore tells when the disk was last part of the whole cluster, and downtime never puts a
//     member more than one epoch behind.
//   - The horizon is the oldest epoch whose disks have seen everything that was collected. It is
//     raised before a collection, and only to an epoch that all members have stored.
//
// A disk whose epoch is below the horizon is stale.
//
// A collected object has not changed on any primary for settle_after. The horizon can thus be any
// epoch that began more recently, provided that no hints or misplaced copies existed then. Such
// clean epochs begin every eighth of settle_after, and are used for three quarters of it. This
// leaves a margin for clocks, and keeps snapshots valid for more than half of settle_after.

// cleanEpoch is an epoch that began while no member had hints or misplaced replicas. The body of
// the epoch record is a list of them.
type cleanEpoch struct {
	Number  uint64 `json:"number"`
	BeganMs int64  `json:"began_ms"`
}

// Epoch returns the garbage collection epoch.
func (v *View) Epoch() uint64 { return v.doc.records[kindEpoch].version }

// Horizon returns the oldest epoch that a disk with data may have.
func (v *View) Horizon() uint64 { return v.doc.records[kindHorizon].version }

func (s *State) epochInterval() time.Duration { return s.opts.File.Limits.SettleAfter / 8 }

// cleanEpochs returns the clean epochs that are recent enough to be the horizon, oldest first.
func (s *State) cleanEpochs(v *View) []cleanEpoch {
	var epochs []cleanEpoch
	if json.Unmarshal(v.doc.records[kindEpoch].body, &epochs) != nil {
		return nil
	}
	now := s.opts.ClusterNow()
	age := func(e cleanEpoch) time.Duration { return now.Sub(time.UnixMilli(e.BeganMs)) }
	// An epoch in the future means that the clocks were set back. The earlier epochs are then older than they
	// seem, whereas tombstones have kept their age.
	if slices.ContainsFunc(epochs, func(e cleanEpoch) bool { return age(e) < -s.epochInterval() }) {
		return nil
	}
	return slices.DeleteFunc(epochs, func(e cleanEpoch) bool { return age(e) > 6*s.epochInterval() })
}

// EpochDue reports whether it is time for [State.BeginCleanEpoch].
func (s *State) EpochDue() bool {
	epochs := s.cleanEpochs(s.View())
	return len(epochs) == 0 || s.opts.ClusterNow().Sub(time.UnixMilli(epochs[len(epochs)-1].BeganMs)) >= s.epochInterval()
}

// BeginCleanEpoch advances the epoch. The caller has checked that no member has hints or
// misplaced copies.
func (s *State) BeginCleanEpoch(ctx context.Context) error { return s.advanceEpoch(ctx, true) }

func (s *State) advanceEpoch(ctx context.Context, clean bool) error {
	stored, err := s.syncHolders(ctx)
	if err != nil {
		return fmt.Errorf("advance the garbage collection epoch: %w", err)
	}
	_, err = s.applyAndBroadcast(ctx, func(c *change) error {
		if c.old.Epoch() != stored.Epoch() {
			return nil // another node was faster
		}
		number, epochs := c.old.Epoch()+1, s.cleanEpochs(c.old)
		if clean {
			epochs = append(epochs, cleanEpoch{number, s.opts.ClusterNow().UnixMilli()})
		}
		body, err := json.Marshal(epochs)
		c.write(kindEpoch, record{version: number, writer: c.self, body: body})
		return err
	})
	return err
}

// RaiseHorizon raises the horizon and waits until all members have stored it. They then refuse
// disks that are old enough to bring back collected data. In a garbage collection round, it must
// succeed after the fence (which waits for earlier requests) and before anything is changed.
func (s *State) RaiseHorizon(ctx context.Context) error {
	var horizon uint64
	if epochs := s.cleanEpochs(s.View()); len(epochs) > 0 {
		horizon = epochs[0].Number
	} else if err := s.advanceEpoch(ctx, false); err != nil {
		return err
	} else {
		horizon = s.View().Epoch()
	}
	for s.storedHorizon.Load() < horizon {
		// The first iteration stores the epoch on all members, and the second the horizon.
		stored, err := s.syncHolders(ctx)
		if err == nil {
			s.storedHorizon.Store(stored.Horizon())
			horizon = min(horizon, stored.Epoch())
			_, err = s.apply(func(c *change) error {
				c.raiseVersion(kindHorizon, horizon)
				return nil
			})
		}
		if err != nil {
			return fmt.Errorf("raise the garbage collection horizon: %w", err)
		}
	}
	return nil
}

// syncHolders sends the metadata to every member that may store data, and returns the view that
// they have all stored. It fails if any of them does not confirm.
func (s *State) syncHolders(ctx context.Context) (*View, error) {
	before := s.View()
	var unplaced []string
	for _, m := range before.Members {
		if m.Status == Joining && !before.Placed(m.ID) {
			unplaced = append(unplaced, m.ID)
		}
	}
	v, failed := s.syncAll(ctx, unplaced)
	if ids := slices.Sorted(maps.Keys(failed)); len(ids) > 0 {
		return nil, fmt.Errorf("node %s: %w", ids[0], failed[ids[0]])
	}
	if slices.ContainsFunc(unplaced, v.Placed) {
		return nil, errors.New("the ring has changed")
	}
	return v, nil
}
