package store

import (
	"encoding/binary"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/internal/assert"
	"dynamo/node/model/causal"
	"dynamo/node/model/ring"
	"dynamo/node/storage/store/internal/receiptlog"
)

// A load that fills every period shortens the life of its own receipts only. Those of a small keyspace last for
// HistoryAge, also across restarts, and are removed after that.
func TestBulkLoadKeepsReceiptsOfOtherKeyspaces(t *testing.T) {
	const (
		periodsPerAge = 6
		loadReceipts  = 200
		// The keyspace of the load lies between the other two in each partition.
		small, loaded, alsoSmall = 1, 2, 3
	)
	var step atomic.Int64
	o := testOptions(vfs.NewMem(), 1)
	o.HistoryAge = periodsPerAge * receiptlog.MinPeriod
	o.HistoryBytes = receiptShare * loadReceipts * receiptlog.TypicalBytes
	o.Now = func() time.Time { return time.Unix(1e9, 0).Add(time.Duration(step.Load()) * receiptlog.MinPeriod) }
	s := mustOpen(t, o)
	load := func(now byte) {
		for p := range ring.Partition(2) {
			mustUpdate(t, s, own(p, loaded, "k"), Sync, func(r Record) (Record, error) {
				r = withValue(r, "v")
				r.Receipts = []causal.Receipt{testReceipt(now)}
				for i := range uint16(loadReceipts / 2) {
					receipt := testReceipt(now)
					binary.BigEndian.PutUint16(receipt.ID[1:], i+1)
					r.Receipts = append(r.Receipts, receipt)
				}
				return r, nil
			})
		}
	}
	smallKeys := []Ref{own(0, small, "k"), own(1, alsoSmall, "k")}
	for now := byte(1); now <= 2*periodsPerAge; now++ {
		if now%5 == 0 {
			assert.OK(t, s.SaveClock(0))
			assert.OK(t, s.Close())
			s = mustOpen(t, o)
			load(0) // a restart estimates the size of the current period anew
		}
		load(now)
		for _, ref := range smallKeys {
			storeReceipt(t, s, ref, now)
		}
		step.Add(1)
		assert.OK(t, s.trimHistory(t.Context()))

		for n := byte(1); n <= now; n++ {
			age := now + 1 - n
			for _, ref := range smallKeys {
				kept := hasReceipt(t, s, ref, n)
				if (!kept && age <= periodsPerAge) || (kept && age > periodsPerAge+2) {
					t.Fatalf("step %d: the receipt of step %d in keyspace %d is kept: %t", now, n, ref.Keyspace, kept)
				}
			}
			kept := hasReceipt(t, s, own(0, loaded, "k"), n)
			if (!kept && age <= 1) || (kept && age > 2) {
				t.Fatalf("step %d: the load's receipt of step %d is kept: %t", now, n, kept)
			}
		}
	}
}
