package route

const (
	MaxSpares         = maxSpares
	AssumedPartitions = assumedPartitions
)
