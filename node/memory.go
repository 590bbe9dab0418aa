package node

import "dynamo/node/config"

// minInflightBytes leaves room for the largest batch request.
const minInflightBytes = 32 << 20

// fitMemory lowers the default of max_inflight_bytes to a quarter of the node's memory, if that is
// known. Any other configured value is kept.
func fitMemory(l config.Limits, memoryBytes int64) config.Limits {
	if memoryBytes > 0 && l.MaxInflightBytes == config.DefaultLimits().MaxInflightBytes {
		l.MaxInflightBytes = min(l.MaxInflightBytes, max(memoryBytes/4, minInflightBytes, int64(l.MaxValueBytes)))
	}
	return l
}

// memTableBytes returns the size of the store's memtables. Writes stall when memtables, dirty records
// and journal buffers reach about ten times that size, which is a third of the node's memory at most.
func memTableBytes(memoryBytes int64) int {
	const minBytes, maxBytes = 16 << 10, 32 << 20
	if memoryBytes <= 0 {
		return maxBytes
	}
	return int(min(max(memoryBytes/32, minBytes), maxBytes))
}
