//go:build !linux

package resolver

import "testing"

// executableMappings is implemented only on Linux.
func executableMappings(*testing.T) int { return 0 }

// watchMemory is implemented only on Linux.
func watchMemory(*testing.T) func() int { return func() int { return 0 } }

// reservedBytes is implemented only on Linux.
func reservedBytes(*testing.T) int { return 0 }
