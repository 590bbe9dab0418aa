package store

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/internal/assert"
	"dynamo/node/model/wire"
)

func TestCopyReceiptsInPages(t *testing.T) {
	from, to := mustOpen(t, testOptions(vfs.NewMem(), 1)), mustOpen(t, testOptions(vfs.NewMem(), 2))
	const receipts = 7
	for n := range byte(receipts) {
		storeReceipt(t, from, own(1, uint64(1+n%2), "k"), 1+n)
	}
	storeReceipt(t, from, own(2, 1, "k"), 9)
	for range 2 { // the second copy adds nothing
		copied := 0
		for after, more := []byte(nil), true; more; more = after != nil {
			page, next, err := from.PartitionReceipts(1, after, 3)
			assert.OK(t, err)
			assert.OK(t, to.AddReceipts(1, page))
			after, copied = next, copied+len(page)
		}
		if copied != receipts {
			t.Errorf("got %d receipts, want %d", copied, receipts)
		}
	}
	for n := range byte(receipts) {
		if !hasReceipt(t, to, own(1, uint64(1+n%2), "k"), 1+n) {
			t.Errorf("receipt %d is missing", 1+n)
		}
	}
	if hasReceipt(t, to, own(2, 1, "k"), 9) {
		t.Error("a receipt of another partition was copied")
	}
}

// Keys without receipts lie between the selected ones, and other keys have receipts too.
func TestMissedReceiptsOfSomeKeys(t *testing.T) {
	s := mustOpen(t, testOptions(vfs.NewMem(), 1))
	var keys []wire.KnownReceipts
	want := 0
	for i := range 60 {
		ref := own(1, 1, numberedKey(i))
		for n := range byte(i % 3) {
			storeReceipt(t, s, ref, 1+n)
		}
		if i%2 == 0 {
			keys, want = append(keys, wire.KnownReceipts{Key: ref.Key}), want+i%3
		}
	}
	for _, limit := range []int{1, 2, 7, 100} {
		found := make(map[wire.ReceiptEntry]bool)
		read := 0
		for after, more := []byte(nil), true; more; more = after != nil {
			page, next, err := s.MissedReceipts(TreeID{Partition: 1, Keyspace: 1}, keys, after, limit)
			assert.OK(t, err)
			for _, e := range page {
				found[e] = true
			}
			after, read = next, read+len(page)
		}
		if len(found) != want || read != want {
			t.Errorf("limit %d: got %d receipts, %d of them distinct, want %d", limit, read, len(found), want)
		}
	}
}
