//go:build !unix

package usercache

// isPrivate cannot tell who owns a directory here.
func isPrivate(string) bool { return false }
