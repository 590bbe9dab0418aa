//go:build !race

package storm

const underRace = false
