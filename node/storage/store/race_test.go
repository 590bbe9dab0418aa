//go:build race

package store

// underRace shortens the tests that process much data, which take minutes under the race detector.
const underRace = true
