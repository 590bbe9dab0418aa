package store

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/internal/assert"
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
