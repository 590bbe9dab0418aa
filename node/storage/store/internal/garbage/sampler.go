package garbage

import (
	"sync/atomic"

	"github.com/klauspost/compress/s2"
)

const (
	// A Sampler examines up to sampleBytes of one record in each sampleIntervalBytes.
	sampleBytes         = 4 << 10
	sampleIntervalBytes = 256 << 10
)

// Sampler estimates the size of records in a table. Compressing each one would slow down writes, so it
// assumes that they compress like the latest sample. It is safe for concurrent use.
type Sampler struct {
	seenBytes atomic.Int64
	// savedPercent is the share of the latest sample that compression has removed.
	savedPercent atomic.Int64
}

// CompressedBytes returns the estimate for a record.
func (c *Sampler) CompressedBytes(raw []byte) int64 {
	size := int64(len(raw))
	seen := c.seenBytes.Add(size)
	if seen/sampleIntervalBytes != (seen-size)/sampleIntervalBytes {
		c.savedPercent.Store(savedPercent(raw))
	}
	return c.Estimate(len(raw))
}

// Estimate is like CompressedBytes for a record of which only the size is known.
func (c *Sampler) Estimate(size int) int64 {
	return int64(size) - int64(size)*c.savedPercent.Load()/100
}

// savedPercent samples the middle of a record, where its value is. S2 is close to the compression of the tables.
func savedPercent(raw []byte) int64 {
	size := min(len(raw), sampleBytes)
	compressed := s2.EstimateBlockSize(raw[(len(raw)-size)/2:][:size])
	if compressed < 0 { // incompressible
		return 0
	}
	return int64(100 * (size - compressed) / size)
}
