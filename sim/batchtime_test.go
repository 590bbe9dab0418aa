package sim

import (
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
)

// numberedPuts returns puts of the values count-1 down to 0, so that a tie of timestamps picks a wrong one.
func numberedPuts(count int, keyOf func(i int) string) (lines []schema.BatchLine) {
	for i := range count {
		lines = append(lines, lineOf("put", keyOf(i), fmt.Sprint(count-1-i)))
	}
	return lines
}

func wantStored(t *testing.T, results []schema.BatchResult) {
	t.Helper()
	for i, r := range results {
		if r.Status != http.StatusNoContent {
			t.Errorf("line %d: got %s (%s)", i, summaryOf(r), r.Detail)
			return
		}
	}
}

// The writers outnumber the slots for steps and those for whole batches.
func TestRepeatedPutsDelayNoOtherBatch(t *testing.T) {
	const writers, puts = 40, 100
	simulateBatches(t, 3, func(t *testing.T, h *Harness) {
		var all sync.WaitGroup
		defer all.Wait()
		for w := range writers {
			lines := numberedPuts(puts, func(int) string { return fmt.Sprint("sensor", w) })
			all.Go(func() { wantStored(t, postBatch(t, h, "n1", "lww", "", lines...)) })
		}
		h.Wait(5 * time.Millisecond)
		start := time.Now()
		wantStored(t, postBatch(t, h, "n1", "lww", "", numberedPuts(50, func(i int) string { return fmt.Sprint("other", i) })...))
		if took := time.Since(start); took > puts*time.Millisecond/2 {
			t.Errorf("a batch of other keys took %v", took)
		}
	})
}

func TestRepeatedPutsHaveNoFutureTimestamps(t *testing.T) {
	const puts = 60
	simulateBatches(t, 5, func(t *testing.T, h *Harness) {
		for _, keyspace := range []string{"lww", "newest"} {
			// With the short timeout, the puts take several steps.
			for _, query := range []string{"", "?timeout=40ms"} {
				for _, via := range []string{"n1", "n2", "n3"} {
					key := fmt.Sprint(via, query)
					start := time.Now()
					wantStored(t, postBatch(t, h, via, keyspace+query, "", numberedPuts(puts, func(int) string { return key })...))
					end := time.Now()
					got := h.Get(Call{Via: via, Keyspace: keyspace, Key: key, Options: coordinator.Options{R: coordinator.QuorumAll}}).Value
					if got == nil || string(got.Bytes) != "0" || int64(got.TimeMs) > end.UnixMilli() || int64(got.TimeMs) < start.UnixMilli() {
						t.Errorf("%s%s via %s: got %+v, want 0 from between %d and %d", keyspace, query, via, got, start.UnixMilli(), end.UnixMilli())
					}
				}
			}
		}
	})
}

// Two batches wait for a quorum, and would fill the slots. The third needs only this node.
func TestSilentNodesDelayNoOtherBatch(t *testing.T) {
	simulateBatches(t, 3, func(t *testing.T, h *Harness) {
		lines := numberedPuts(50, func(i int) string { return fmt.Sprint("k", i) })
		h.Cut([]string{"n1"}, []string{"n2", "n3"})
		h.Wait(5 * time.Second)
		var all sync.WaitGroup
		defer all.Wait()
		for range 2 {
			all.Go(func() { postBatch(t, h, "n1", "lww?timeout=10s", "", lines...) })
		}
		h.Wait(time.Second)
		start := time.Now()
		wantStored(t, postBatch(t, h, "n1", "lww?w=1", "", lines...))
		if took := time.Since(start); took > time.Second {
			t.Errorf("the batch took %v", took)
		}
	})
}
