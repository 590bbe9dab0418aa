//go:build race

package sim

// raceEnabled is used to skip tests that take minutes under the race detector.
const raceEnabled = true
