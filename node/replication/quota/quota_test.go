package quota

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/node/base/jobs"
	"dynamo/node/cluster"
	"dynamo/node/problem"
)

// slowStore holds 100 live bytes, which it knows only after a count.
type slowStore struct {
	countTime time.Duration
	countErr  error
	counts    atomic.Int32
	counted   atomic.Bool

	tombstoneBytes, historyBytes int64
}

func (s *slowStore) TombstoneBytes(uint64) int64 { return s.tombstoneBytes }

func (s *slowStore) MaxHistoryBytes() int64 { return s.historyBytes }

func (s *slowStore) LiveBytes(uint64) (int64, bool) {
	if s.counted.Load() {
		return 100, true
	}
	return 0, false
}

func (s *slowStore) CountBytes(ctx context.Context, _ uint64) error {
	s.counts.Add(1)
	if !jobs.Pause(ctx, s.countTime) {
		return ctx.Err()
	}
	s.counted.Store(s.countErr == nil)
	return s.countErr
}

func TestTombstonesCountBeyondAllowance(t *testing.T) {
	for _, c := range []struct {
		name                                   string
		maxBytes, historyBytes, tombstoneBytes int64
		wantRemedy                             string // empty if the write is accepted
	}{
		{"history_bytes and the free quota", 150, 1000, 1050, ""},
		{"beyond history_bytes and the free quota", 150, 1000, 1051, "purge deleted keys"},
		{"max_bytes and the free quota", 150, 1, 200, ""},
		{"beyond max_bytes and the free quota", 150, 1, 201, "purge deleted keys"},
		{"values cannot use the allowance", 99, 1000, 0, "delete keys"},
		{"no limit", 0, 1, 1000, ""},
	} {
		s := &slowStore{tombstoneBytes: c.tombstoneBytes, historyBytes: c.historyBytes}
		s.counted.Store(true)
		checker := New("n1", s, slog.New(slog.DiscardHandler))
		err := checker.Check(cluster.Keyspace{Name: "ks", Generation: 1, MaxBytes: c.maxBytes})
		checker.Close()
		e, refused := errors.AsType[*problem.Error](err)
		if refused != (c.wantRemedy != "") || (refused && !strings.Contains(e.Detail, c.wantRemedy)) {
			t.Errorf("%s: got %v, want the remedy %q", c.name, err, c.wantRemedy)
		}
	}
}

func TestCheck(t *testing.T) {
	// A step is a check, after a pause.
	type step struct {
		pause, wantWait time.Duration
		wantRefused     bool
	}
	const brief = 10 * time.Millisecond
	for _, c := range []struct {
		name       string
		maxBytes   int64
		store      *slowStore
		steps      []step
		wantCounts int32
	}{
		{"no limit", 0, &slowStore{}, []step{{}}, 0},
		{"at the limit", 100, &slowStore{countTime: brief}, []step{{wantWait: brief}, {}}, 1},
		{"over the limit", 99, &slowStore{countTime: brief}, []step{{wantWait: brief, wantRefused: true}, {wantRefused: true}}, 1},
		{"long count", 99, &slowStore{countTime: time.Minute}, []step{{wantWait: countWait}, {}, {pause: time.Minute, wantRefused: true}}, 1},
		{"closed during a count", 99, &slowStore{countTime: time.Hour}, []step{{wantWait: countWait}}, 1},
		{
			"failed count", 99, &slowStore{countTime: brief, countErr: errors.New("bad block")},
			[]step{{wantWait: brief}, {pause: time.Second}, {pause: retryPause, wantWait: brief}},
			2,
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				checker := New("n1", c.store, slog.New(slog.DiscardHandler))
				defer checker.Close()
				for i, s := range c.steps {
					time.Sleep(s.pause)
					began := time.Now()
					err := checker.Check(cluster.Keyspace{Name: "ks", Generation: 1, MaxBytes: c.maxBytes})
					e, isProblem := errors.AsType[*problem.Error](err)
					refused := isProblem && e.Code == problem.QuotaExceeded
					if waited := time.Since(began); refused != s.wantRefused || waited != s.wantWait {
						t.Errorf("step %d: got %v after %v; want refused = %v after %v", i, err, waited, s.wantRefused, s.wantWait)
					}
				}
				if got := c.store.counts.Load(); got != c.wantCounts {
					t.Errorf("the keyspace was counted %d times, want %d", got, c.wantCounts)
				}
			})
		})
	}
}
