//go:build !linux

package conflict

import "time"

// threadTime is not supported on this platform.
func threadTime() (d time.Duration, ok bool) { return 0, false }
