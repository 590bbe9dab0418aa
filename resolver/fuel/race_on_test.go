//go:build race

package fuel_test

// raceEnabled says that the race detector is on.
const raceEnabled = true
