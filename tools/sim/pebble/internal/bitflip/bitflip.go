// Package bitflip replaces pebble's search for a flipped bit in a corrupt block. The search only
// improves an error message, and took 5% of the simulator's time, where corruption is frequent.
package bitflip

// CheckSliceForBitFlip finds nothing.
func CheckSliceForBitFlip([]byte, func([]byte) uint32, uint32) (found bool, indexFound, bitFound int) {
	return false, 0, 0
}
