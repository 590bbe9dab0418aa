package disk

import "sync/atomic"

// Doubt tracks outstanding requests to verify the data on a disk. It is safe for concurrent use.
type Doubt struct{ raised, dismissed atomic.Uint64 }

// Raise requests a verification.
func (d *Doubt) Raise() { d.raised.Add(1) }

// Pending reports whether a request is outstanding. Pass upTo to Dismiss after verifying.
func (d *Doubt) Pending() (upTo uint64, pending bool) {
	upTo = d.raised.Load()
	return upTo, upTo != d.dismissed.Load()
}

// Dismiss completes the requests counted by Pending, but not later ones. Calls must not be concurrent.
func (d *Doubt) Dismiss(upTo uint64) { d.dismissed.Store(upTo) }

// Stop returns the state to record at a graceful shutdown.
func (d *Doubt) Stop() Stop {
	if _, pending := d.Pending(); pending {
		return Doubtful
	}
	return Clean
}
