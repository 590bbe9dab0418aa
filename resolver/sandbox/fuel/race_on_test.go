//go:build race

package fuel_test

// raceEnabled reports whether the race detector is on.
const raceEnabled = true
