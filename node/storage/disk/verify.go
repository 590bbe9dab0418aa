package disk

import "sync/atomic"

// VerifyRequests tracks outstanding requests to verify the data on a disk. It is safe for concurrent use.
type VerifyRequests struct{ raised, dismissed atomic.Uint64 }

// Raise requests a verification.
func (d *VerifyRequests) Raise() { d.raised.Add(1) }

// Pending reports whether a request is outstanding. Pass upTo to Dismiss after verifying.
func (d *VerifyRequests) Pending() (upTo uint64, pending bool) {
	upTo = d.raised.Load()
	return upTo, upTo != d.dismissed.Load()
}

// Dismiss completes the requests counted by Pending, but not later ones. Calls must not be concurrent.
func (d *VerifyRequests) Dismiss(upTo uint64) { d.dismissed.Store(upTo) }

// Stop returns the state to record at a graceful shutdown.
func (d *VerifyRequests) Stop() Stop {
	if _, pending := d.Pending(); pending {
		return NeedsVerification
	}
	return Clean
}
