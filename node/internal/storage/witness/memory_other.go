//go:build !linux

package witness

// isPrivateMemory reports false, because only Linux has a standard directory in memory.
func isPrivateMemory(string) bool { return false }
