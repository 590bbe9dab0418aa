//go:build race

package resolver

// raceEnabled lets tests use smaller modules. The race detector slows compilation about sixfold.
const raceEnabled = true
