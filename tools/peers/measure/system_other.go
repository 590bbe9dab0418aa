//go:build !linux

package measure

func inMemory(string) bool { return false }
