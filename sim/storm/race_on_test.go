//go:build race

package storm

// underRace is used to skip tests that take minutes with the race detector.
const underRace = true
