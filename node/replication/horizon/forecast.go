package horizon

// A short horizon shows only once the space for history is full, which can take hours. So each node also measures how
// fast its writes add history, and warns if that rate will leave much less than settle_after.

import (
	"fmt"
	"math/bits"
	"strings"
	"time"

	"dynamo/node/storage/store"
)

const (
	// The rate is measured over up to maxSamples samples, one for each reportInterval. That is half a minute.
	minSamples = 3
	maxSamples = 7
	// A node warns if it expects less than settle_after divided by warningDivisor.
	warningDivisor = 2
)

// sample is the history that writes had added at some time.
type sample struct {
	at      time.Time
	written store.HistorySize
}

func (t *Tracker) addSample() {
	var samples []sample
	if old := t.samples.Load(); old != nil {
		samples = append(samples, (*old)[max(len(*old)-maxSamples+1, 0):]...)
	}
	samples = append(samples, sample{t.opts.ClusterNow(), t.opts.Store.HistoryStats().Written})
	t.samples.Store(&samples)
}

// expectedHistory returns the history that the present rate of writes adds in one settle_after. That rate is the lower
// of those in the two halves of the samples, so that a short burst does not count.
func (t *Tracker) expectedHistory() store.HistorySize {
	samples := t.samples.Load()
	if samples == nil || len(*samples) < minSamples {
		return store.HistorySize{}
	}
	extrapolate := func(from, to sample) store.HistorySize {
		factor := float64(t.opts.SettleAfter) / float64(max(to.at.Sub(from.at), reportInterval))
		return store.HistorySize{
			LogBytes:     int64(factor * float64(to.written.LogBytes-from.written.LogBytes)),
			ReceiptBytes: int64(factor * float64(to.written.ReceiptBytes-from.written.ReceiptBytes)),
		}
	}
	s := *samples
	first, second := extrapolate(s[0], s[len(s)/2]), extrapolate(s[len(s)/2], s[len(s)-1])
	return store.HistorySize{LogBytes: min(first.LogBytes, second.LogBytes), ReceiptBytes: min(first.ReceiptBytes, second.ReceiptBytes)}
}

// RateWarnings has a warning if this node's present rate of writes will cut the horizon well below settle_after.
func (t *Tracker) RateWarnings() []string {
	stats, history := t.opts.Store.HistoryStats(), t.expectedHistory()
	limit, needed := min(stats.MaxBytes, stats.RoomBytes), history.NeededBytes()
	if needed <= limit {
		return nil
	}
	timeFor := func(h store.HistorySize) time.Duration {
		return time.Duration(float64(t.opts.SettleAfter) * float64(limit) / float64(max(h.NeededBytes(), limit, 1)))
	}
	// Receipts have a minimum age, whatever their size.
	horizon := max(timeFor(history), min(t.opts.Store.MinReceiptAge(), timeFor(store.HistorySize{LogBytes: history.LogBytes})))
	if horizon >= t.opts.SettleAfter/warningDivisor {
		return nil
	}
	action := "raise limits.history_bytes to " + roundSizeUp(needed)
	if stats.RoomBytes < needed {
		action = "add disk space, and let limits.history_bytes be " + roundSizeUp(needed)
	}
	return []string{fmt.Sprintf("at the present rate of writes, node %s has space for a horizon of about %s, but settle_after is %s: "+
		"older retries and contexts will be refused; %s", t.opts.Self, formatDuration(roundHorizon(horizon)), formatDuration(t.opts.SettleAfter), action)}
}

// roundHorizon keeps one significant digit of the hours, minutes or seconds.
func roundHorizon(d time.Duration) time.Duration {
	for _, unit := range []time.Duration{100 * time.Hour, 10 * time.Hour, time.Hour, 10 * time.Minute, time.Minute, 10 * time.Second} {
		if d >= unit {
			return d.Round(unit)
		}
	}
	return max(d.Round(time.Second), time.Second)
}

// formatDuration writes 2h instead of 2h0m0s.
func formatDuration(d time.Duration) string {
	return strings.Replace(strings.Replace(d.String(), "m0s", "m", 1), "h0m", "h", 1)
}

// roundSizeUp returns the next power of two, as the cluster file writes it.
func roundSizeUp(bytes int64) string {
	mib := uint64(1) << bits.Len64(uint64(bytes-1)>>20)
	if mib < 1024 {
		return fmt.Sprint(mib, "MiB")
	}
	return fmt.Sprint(mib/1024, "GiB")
}
