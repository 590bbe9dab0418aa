// Package testenv gives tests their sizes, seeds, random sources and module cache.
package testenv

import (
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"testing"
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

// FirstSeed returns the first of the consecutive seeds that a randomized test runs. It is $TEST_SEED if
// that is set. Otherwise it is 0 under -short, so that the quick tests always get the same inputs, and
// new in each long run.
func FirstSeed(t testing.TB) uint64 {
	t.Helper()
	var seed uint64
	switch text := os.Getenv("TEST_SEED"); {
	case text != "":
		var err error
		seed, err = strconv.ParseUint(text, 10, 63)
		if err != nil {
			t.Fatalf("TEST_SEED: %v", err)
		}
	case !testing.Short():
		seed = uint64(rand.Uint32())
	}
	t.Logf("TEST_SEED=%d repeats these seeds", seed)
	return seed
}

// Size returns short under -short, and long otherwise.
func Size[T any](short, long T) T {
	if testing.Short() {
		return short
	}
	return long
}

// Sample returns every nth case under -short, starting with the first, and all cases otherwise.
func Sample[T any](n int, cases []T) []T {
	var sample []T
	for i := 0; i < len(cases); i += Size(n, 1) {
		sample = append(sample, cases[i])
	}
	return sample
}
