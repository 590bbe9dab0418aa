package horizon

import (
	"math"
	"strings"
	"testing"
	"time"

	"dynamo/node/storage/store"
)

type fixedStore struct {
	emptyStore
	stats store.HistoryStats
}

func (s *fixedStore) HistoryStats() store.HistoryStats { return s.stats }

func TestRateWarnings(t *testing.T) {
	const gib, unlimited = 1 << 30, math.MaxInt64
	for _, c := range []struct {
		name                string
		perSecond           store.HistorySize
		maxBytes, roomBytes int64
		settleAfter         time.Duration
		want                []string
	}{
		{"no writes", store.HistorySize{}, gib, unlimited, 25 * time.Hour, nil},
		{
			"500 updates a second on 10 GiB",
			store.HistorySize{LogBytes: 150_000, ReceiptBytes: 43_000},
			10 * gib / 4, 4 * gib, 25 * time.Hour,
			[]string{"node n1", "about 2h, but settle_after is 25h:", "add disk space, and let limits.history_bytes be 32GiB"},
		},
		{"the same on 124 GB", store.HistorySize{LogBytes: 150_000, ReceiptBytes: 43_000}, 124e9 / 4, 60e9, 25 * time.Hour, nil},
		{"a little too fast", store.HistorySize{LogBytes: 20_000}, gib, unlimited, 25 * time.Hour, nil},
		{"only the log", store.HistorySize{LogBytes: 100_000}, gib, unlimited, 25 * time.Hour, []string{"about 3h,", "raise limits.history_bytes to 16GiB"}},
		{"data leaves no room", store.HistorySize{LogBytes: 100_000}, 100 * gib, gib / 8, 25 * time.Hour, []string{"about 20m,", "add disk space"}},
		{"receipts keep their minimum age", store.HistorySize{ReceiptBytes: 1 << 20}, 1 << 20, unlimited, 25 * time.Hour, []string{"about 10m,"}},
		{"that age covers settle_after", store.HistorySize{ReceiptBytes: 1 << 20}, 1 << 20, unlimited, 5 * time.Minute, nil},
		{"the log has no minimum age", store.HistorySize{LogBytes: 1 << 20}, 30 << 20, unlimited, 5 * time.Minute, []string{"about 30s, but settle_after is 5m:", "512MiB"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			now := time.Unix(1e9, 0)
			s := &fixedStore{stats: store.HistoryStats{MaxBytes: c.maxBytes, RoomBytes: c.roomBytes}}
			tracker := New(Options{Self: "n1", SettleAfter: c.settleAfter, Store: s, ClusterNow: func() time.Time { return now }})
			for range 2 * maxSamples {
				now = now.Add(reportInterval)
				s.stats.Written.LogBytes += c.perSecond.LogBytes * int64(reportInterval/time.Second)
				s.stats.Written.ReceiptBytes += c.perSecond.ReceiptBytes * int64(reportInterval/time.Second)
				tracker.addSample()
			}
			got := strings.Join(tracker.RateWarnings(), "\n")
			if len(c.want) == 0 && got != "" {
				t.Errorf("got the warning %q, want none", got)
			}
			for _, want := range c.want {
				if !strings.Contains(got, want) {
					t.Errorf("got the warning %q, want %q in it", got, want)
				}
			}
		})
	}
}
