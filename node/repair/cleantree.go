package repair

import (
	"time"

	"dynamo/node/merkle"
	"dynamo/node/record"
)

// changedTreeScans is how often within settle_after garbage collection scans a tree that changes, but has no key due.
// Its new garbage is not due before settle_after, so these scans only look for crowded contexts; see spent.go.
const changedTreeScans = 25

// cleanTree describes a scan that has found nothing to collect. It lets later passes skip the tree.
type cleanTree struct {
	// root and scannedAt are from before the scan.
	root      merkle.Digest
	scannedAt time.Time
	// wanted are the flags that counted as garbage.
	wanted record.EntryFlags
	// firstDue is the time from the scan until the oldest garbage is due.
	firstDue time.Duration
}

// stillClean reports whether the scan that next describes can be skipped.
func (c cleanTree) stillClean(next cleanTree, settleAfter time.Duration) bool {
	validFor := c.firstDue
	if next.root != c.root {
		validFor = min(validFor, settleAfter/changedTreeScans)
	}
	return next.wanted == c.wanted && next.scannedAt.Sub(c.scannedAt).Abs() < validFor
}
