package horizon

import (
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/config"
	"dynamo/node/storage/store"
	"dynamo/tests/teststate"
)

type emptyStore struct{}

func (emptyStore) HistoryStats() store.HistoryStats { return store.HistoryStats{} }
func (emptyStore) MinReceiptAge() time.Duration     { return 10 * time.Minute }

func TestHorizonFollowsNewestLoss(t *testing.T) {
	const day = 25 * time.Hour
	now := time.Unix(1e9, 0)
	state := teststate.Open(t, config.Builtin(t.TempDir()), time.Now)
	keyspace := state.View().Keyspaces()[0].ID()
	tracker := New(Options{Self: "n1", SettleAfter: day, Members: state, Store: emptyStore{}, ClusterNow: func() time.Time { return now }})
	lose := func(age time.Duration) { assert.OK(t, tracker.ReportReceiptLoss(t.Context(), []uint64{keyspace}, age)) }
	expect := func(horizon, covered, late time.Duration) {
		t.Helper()
		if got := tracker.Keyspaces()[0]; got.Seconds != horizon.Seconds() || (got.ShortenedBy != "") != (horizon < day) {
			t.Errorf("got %+v, want %v", got, horizon)
		}
		if !tracker.Covers(keyspace, covered) || tracker.Covers(keyspace, late) {
			t.Errorf("the limit for retries is not between %v and %v", covered, late)
		}
	}
	expect(day, 24*time.Hour, day)
	lose(2 * time.Hour)
	lose(5 * time.Hour)
	expect(2*time.Hour, time.Hour, 2*time.Hour)
	lose(time.Second)
	expect(time.Second, 9*time.Minute, 10*time.Minute)
	now = now.Add(day)
	expect(day, 24*time.Hour, day)

	// The clocks had been a year ahead.
	now = now.AddDate(-1, 0, 0)
	expect(day, 24*time.Hour, day)
	lose(time.Hour)
	expect(time.Hour, 30*time.Minute, time.Hour)
}
