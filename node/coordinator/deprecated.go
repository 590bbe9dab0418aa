package coordinator

import "dynamo/node/schema"

// PartitionCopy is the type that Node.Partitions returned in release 0.1.
//
// Deprecated: Use [schema.PartitionCopy].
type PartitionCopy = schema.PartitionCopy
