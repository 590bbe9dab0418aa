package repair

import (
	"time"

	"dynamo/node/model/merkle"
	"dynamo/node/model/record"
)

// changedTreeScans is how often within settle_after garbage collection scans a tree that changes, but has no key due.
// Its new garbage is not due before settle_after, so these scans only look for crowded contexts; see spent.go.
const changedTreeScans = 25

// treeScan is the result of counting the garbage of a tree. It lets later passes skip the count.
type treeScan struct {
	// root and scannedAt are from before the scan.
	root      merkle.Digest
	scannedAt time.Time
	// wanted are the flags that counted as garbage.
	wanted record.EntryFlags
	// nextDue is the time from the scan until more garbage is due.
	nextDue time.Duration
	// hasCandidates also covers the busy keys, which backlog omits.
	hasCandidates bool
	backlog       Backlog
}

// stillValid reports whether the scan that next describes can be skipped.
func (c treeScan) stillValid(next treeScan, settleAfter time.Duration) bool {
	validFor := c.nextDue
	if next.root != c.root {
		if c.hasCandidates {
			return false
		}
		validFor = min(validFor, settleAfter/changedTreeScans)
	}
	return next.wanted == c.wanted && next.scannedAt.Sub(c.scannedAt).Abs() < validFor
}
