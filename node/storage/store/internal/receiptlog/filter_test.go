package receiptlog

import (
	"encoding/binary"
	"errors"
	"testing"

	"dynamo/internal/assert"
)

func TestReceiptFilterOfNewPeriodFitsTheSameLoad(t *testing.T) {
	const previous = 10 * minFilterWords * receiptsPerWord
	var f receiptFilter
	f.initEmpty(previous)
	for n := range uint64(previous + previous/2) {
		if f.add(binary.BigEndian.AppendUint64(nil, n)) {
			t.Fatalf("a rebuild is due after %d receipts", n+1)
		}
	}
}

// A rebuild must keep the receipts that are added during its scan. If it fails, it must exclude none.
func TestReceiptFilterRebuild(t *testing.T) {
	stored, concurrent, absent := []byte("\x01stored."), []byte("\x02concurr"), []byte("\x03absent.")
	var f receiptFilter
	f.initUnknown(1)
	if !f.needsRebuild() || !f.mayContain(stored) {
		t.Fatal("an unknown filter needs no rebuild, or excludes a receipt")
	}

	errScan := errors.New("scan failed")
	err := f.rebuild(func(func([]byte)) error { return errScan })
	if !errors.Is(err, errScan) || f.needsRebuild() || !f.mayContain(stored) {
		t.Fatalf("after a failed scan: got %v, needsRebuild %t, mayContain %t", err, f.needsRebuild(), f.mayContain(stored))
	}

	assert.OK(t, f.rebuild(func(add func([]byte)) error {
		if !f.mayContain(stored) {
			t.Error("the unfinished filter answers lookups")
		}
		f.add(concurrent)
		add(stored)
		return nil
	}))
	if !f.mayContain(stored) || !f.mayContain(concurrent) || f.mayContain(absent) {
		t.Errorf("got %t, %t and %t for the stored, the concurrent and the absent receipt",
			f.mayContain(stored), f.mayContain(concurrent), f.mayContain(absent))
	}
}
