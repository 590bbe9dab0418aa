//go:build !unix

package main

// openFileLimit returns 0, meaning unknown.
func openFileLimit() int { return 0 }
