//go:build !unix

package platform

// OpenFileLimit returns 0, meaning unknown.
func OpenFileLimit() int { return 0 }
