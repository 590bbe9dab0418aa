//go:build !darwin

package platform

// sysctlMemory is needed only on macOS.
func sysctlMemory() int64 { return noLimit }
