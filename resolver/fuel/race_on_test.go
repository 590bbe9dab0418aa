//go:build race

package fuel_test

// raced says that the race detector is on.
const raced = true
