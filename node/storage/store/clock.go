package store

import (
	"cmp"
	"encoding/json"
	"fmt"
	"sync/atomic"
	"time"

	"dynamo/node/model/clock"
	"dynamo/node/storage/store/internal/absence"
	"dynamo/node/storage/store/internal/engine"
)

// metaClock is the name of savedClock in the metadata.
const metaClock = "clock-v1"

// savedClock is the state of the clocks that outlasts a restart, stored as JSON.
type savedClock struct {
	LocalMs        int64  `json:"local_ms"`
	WallMs         int64  `json:"wall_ms"`
	HintDowntimeMs int64  `json:"hint_downtime_ms,omitempty"`
	TrustedMs      uint64 `json:"trusted_ms,omitempty"`
	WallLeadMs     int64  `json:"wall_lead_ms,omitempty"`
	// Absences and ObservedMs are the state of the absence.Log.
	Absences   []absence.Period `json:"absences,omitempty"`
	ObservedMs int64            `json:"observed_ms,omitempty"`
}

// ageClock gives the times in index entries, hints, receipts and the version log.
type ageClock struct {
	engine.Clock
	// hintDowntimeMs is the downtime that the clock has skipped since the store last had no hints.
	hintDowntimeMs atomic.Int64
	// trustedMs is the argument of the last SaveClock before Open.
	trustedMs uint64
	// openedMs is the reading at Open.
	openedMs int64
	// wallLeadMs is the most that the wall clock has been ahead of this clock at any Open.
	wallLeadMs int64
}

// openClock continues the clock of the previous run. Without one, it starts at the wall clock's time, which
// is also what earlier releases have stored.
func (s *Store) openClock() error {
	b, found, err := s.Meta(metaClock)
	if err != nil {
		return err
	}
	if !found {
		s.clock.Local = clock.NewLocal(s.now)
		s.clock.openedMs = s.clock.Now().UnixMilli()
		return nil
	}
	var saved savedClock
	if err := json.Unmarshal(b, &saved); err != nil {
		return fmt.Errorf("metadata %q: %w", metaClock, err)
	}
	local, skipped := clock.ResumeLocal(s.now, clock.Checkpoint{Local: time.UnixMilli(saved.LocalMs), Wall: time.UnixMilli(saved.WallMs)})
	s.clock.Local = local
	s.clock.openedMs = local.Now().UnixMilli()
	s.clock.wallLeadMs = max(saved.WallLeadMs, s.now().UnixMilli()-s.clock.openedMs)
	s.clock.trustedMs = saved.TrustedMs
	if s.history.memberAbsent != nil {
		s.history.absences.Resume(saved.Absences, cmp.Or(saved.ObservedMs, saved.LocalMs))
	}
	s.clock.hintDowntimeMs.Store(saved.HintDowntimeMs + skipped.Milliseconds())
	return nil
}

// Clock returns the clock that tells the age of the times that the store reports, such as Entry.Changed
// and Hint.First. They must not be compared with the wall clock.
func (s *Store) Clock() *clock.Local { return s.clock.Local }

// OpenedAt returns the wall clock's time at Open. If that clock has been set back, it returns a later time instead, so
// that the results of successive runs grow. Each run must call SaveClock for that.
func (s *Store) OpenedAt() time.Time { return time.UnixMilli(s.clock.openedMs + s.clock.wallLeadMs) }

// SavedTrustedMs returns what the previous run last passed to SaveClock, or 0.
func (s *Store) SavedTrustedMs() uint64 { return s.clock.trustedMs }

// SaveClock durably stores the reading of Clock, from which the next Open continues, and the node's
// [clock.Clock.TrustedMs]. It does nothing while the disk takes no writes: an old reading only makes things
// look younger.
func (s *Store) SaveClock(trustedMs uint64) error {
	if s.writesBlocked() {
		return nil
	}
	s.forgetHintDowntime()
	absences, observedMs := s.history.absences.Save()
	now := s.clock.Checkpoint()
	b, err := json.Marshal(savedClock{
		LocalMs:        now.Local.UnixMilli(),
		WallMs:         now.Wall.UnixMilli(),
		HintDowntimeMs: s.clock.hintDowntimeMs.Load(),
		TrustedMs:      trustedMs,
		WallLeadMs:     s.clock.wallLeadMs,
		Absences:       absences,
		ObservedMs:     observedMs,
	})
	if err != nil {
		return fmt.Errorf("store: saving the clock: %w", err)
	}
	return s.PutMeta(metaClock, b)
}

// forgetHintDowntime resets the downtime if there are no hints, because none has waited through it.
func (s *Store) forgetHintDowntime() {
	if s.hints.Empty() {
		s.clock.hintDowntimeMs.Store(0)
	}
}

// hintWait returns how long a hint has waited at most, including the time that this node was down.
func (c *ageClock) hintWait(first time.Time) time.Duration {
	return c.Age(first) + time.Duration(c.hintDowntimeMs.Load())*time.Millisecond
}
