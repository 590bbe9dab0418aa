package store

import (
	"crypto/sha256"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/internal/assert"
	"dynamo/node/model/causal"
	"dynamo/node/model/record"
	"dynamo/node/storage/store/internal/receiptlog"
)

func testReceipt(n byte) causal.Receipt {
	return causal.Receipt{ID: causal.WriteID{n}, Request: 7, Dot: causal.Dot{Actor: testActor(1), Counter: uint64(n)}, ExpiresMs: 9}
}

func storeReceipt(t *testing.T, s *Store, ref Ref, n byte) {
	t.Helper()
	mustUpdate(t, s, ref, Sync, func(r Record) (Record, error) {
		r = withValue(r, "v")
		r.Receipts = []causal.Receipt{testReceipt(n)}
		return r, nil
	})
}

func hasReceipt(t *testing.T, s *Store, ref Ref, n byte) bool {
	t.Helper()
	found, err := s.Receipts(ref, []causal.WriteID{{n}})
	assert.OK(t, err)
	if len(found) > 0 && !s.MayHaveReceipts(ref, []causal.WriteID{{n}}) {
		t.Fatalf("receipt %d exists, but MayHaveReceipts returned false", n)
	}
	scanned := false
	assert.OK(t, s.ScanReceipts(ref, func(r causal.Receipt) bool {
		scanned = scanned || r == testReceipt(n)
		return true
	}))
	if scanned != (len(found) == 1 && found[0] == testReceipt(n)) {
		t.Fatalf("receipt %d: the lookup has %v, but the scan %t", n, found, scanned)
	}
	return scanned
}

func TestReceiptsBelongToOneKey(t *testing.T) {
	s := mustOpen(t, testOptions(vfs.NewMem(), 1))
	storeReceipt(t, s, own(0, 1, "k"), 1)
	if !hasReceipt(t, s, own(0, 1, "k"), 1) || hasReceipt(t, s, own(0, 1, "k"), 2) ||
		hasReceipt(t, s, own(0, 1, "other"), 1) || hasReceipt(t, s, own(0, 2, "k"), 1) {
		t.Error("the receipt is missing, or was found for another id, key or keyspace")
	}
}

// A receipt is kept for one period at least and two at most, also across restarts.
func TestReceiptLifetime(t *testing.T) {
	for _, tc := range []struct {
		name        string
		age, period time.Duration
		bytes       int64
	}{
		{"settle_after", time.Hour, time.Hour, 1 << 30},
		{"short settle_after", time.Second, receiptlog.MinPeriod, 1 << 30},
		{"little space", 25 * time.Hour, receiptlog.MinPeriod, 8},
	} {
		t.Run(tc.name, func(t *testing.T) {
			const stepsPerPeriod = 4
			var step atomic.Int64
			o, ref := testOptions(vfs.NewMem(), 1), own(0, 1, "k")
			o.HistoryAge, o.HistoryBytes = tc.age, tc.bytes
			o.Now = func() time.Time {
				return time.Unix(1e9, 0).Add(time.Duration(step.Load()) * tc.period / stepsPerPeriod)
			}
			s := mustOpen(t, o)
			for now := byte(1); now <= 5*stepsPerPeriod; now++ {
				storeReceipt(t, s, ref, now)
				if now%7 == 0 {
					assert.OK(t, s.SaveClock(0))
					assert.OK(t, s.Close())
					s = mustOpen(t, o)
				}
				step.Add(1)
				assert.OK(t, s.trimHistory(t.Context()))
				for n := byte(1); n <= now; n++ {
					if age, kept := now+1-n, hasReceipt(t, s, ref, n); (kept && age > 2*stepsPerPeriod) || (!kept && age <= stepsPerPeriod) {
						t.Fatalf("step %d: the receipt of step %d is kept: %t", now, n, kept)
					}
				}
			}
			for range 2 {
				step.Add(int64(max(tc.age, tc.period)/tc.period) * stepsPerPeriod)
				assert.OK(t, s.trimHistory(t.Context()))
			}
			if size := s.HistoryStats().ReceiptBytes; size != 0 {
				t.Errorf("an idle store keeps %d bytes of receipts", size)
			}
		})
	}
}

// A receipt that is still in memory when its period is removed must not reach the database afterwards.
func TestTrimRemovesDirtyReceipts(t *testing.T) {
	var hours atomic.Int64
	o := testOptions(vfs.NewMem(), 1)
	o.HistoryAge = time.Hour
	o.Now = func() time.Time { return time.Unix(1e9, 0).Add(time.Duration(hours.Load()) * time.Hour) }
	s := mustOpen(t, o)
	storeReceipt(t, s, own(0, 1, "k"), 1)
	for range 2 {
		hours.Add(1)
		assert.OK(t, s.receipts.Trim(1<<30, false))
	}
	mustClose(t, s)
	if hasReceipt(t, mustOpen(t, o), own(0, 1, "k"), 1) {
		t.Error("the receipt is back after a restart")
	}
}

// The test builds the database key as release 0.4 does.
func TestReceiptOfRelease04IsFound(t *testing.T) {
	r := testReceipt(1)
	ofKey := sha256.Sum256([]byte("k"))
	ofWrite := sha256.Sum256(append(r.ID[:], 'k'))
	const period, partition, keyspace = "\x00\x00\x01\xa0\x00\x00\x00\x00", "\x00\x00\x00\x05", "\x00\x00\x00\x00\x00\x00\x00\x07"
	key := slices.Concat([]byte("r"+period+partition+keyspace), ofKey[:8], ofWrite[:8])

	o := testOptions(vfs.NewMem(), 1)
	s := mustOpen(t, o)
	putRaw(t, s, key, record.AppendBlob(nil, key, causal.AppendReceipt(nil, r)))
	assert.OK(t, s.db.Flush())
	mustClose(t, s)
	if !hasReceipt(t, mustOpen(t, o), own(5, 7, "k"), 1) {
		t.Error("the receipt was not found")
	}
}

// Handoff must not send all receipts of a busy key, unless the hint is from a release that did not tell them apart.
func TestReceiptsOfHint(t *testing.T) {
	s := mustOpen(t, testOptions(vfs.NewMem(), 1))
	replica := own(0, 1, "k")
	hint := replica
	hint.HintFor = "n2"
	expect := func(n byte) {
		t.Helper()
		var got []causal.Receipt
		assert.OK(t, s.ScanReceipts(hint, func(r causal.Receipt) bool {
			got = append(got, r)
			return true
		}))
		if len(got) != 1 || got[0] != testReceipt(n) {
			t.Errorf("got %v, want receipt %d", got, n)
		}
	}
	storeReceipt(t, s, replica, 1)
	expect(1)
	storeReceipt(t, s, hint, 2)
	expect(2)
	if !hasReceipt(t, s, replica, 2) {
		t.Error("a lookup misses the receipt of the hint")
	}
}
