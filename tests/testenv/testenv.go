// Package testenv keeps tests independent of the other users of a machine, and of its random source.
package testenv

import (
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
)

// ModuleCache returns the directory in which tests share the machine code of resolver modules. Each user
// has a separate one, because only its owner may access a cache.
func ModuleCache() string {
	return filepath.Join(os.TempDir(), fmt.Sprint("dynamo-test-modules-", os.Getuid()))
}

// Rand returns a random source that depends only on the labels. Stores that need different identities
// must get different labels. The source is not safe for concurrent use.
func Rand(labels ...any) *rand.ChaCha8 {
	return rand.NewChaCha8(sha256.Sum256(fmt.Appendln(nil, labels...)))
}
