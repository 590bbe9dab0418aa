package coordinator

import (
	"context"

	"dynamo/node/schema"
)

// PartitionCopy is the type that Node.Partitions returned in release 0.1.
//
// Deprecated: Use [schema.PartitionCopy].
type PartitionCopy = schema.PartitionCopy

// Answer is the name of Response in releases before 0.3.
//
// Deprecated: Use [Response].
type Answer = Response

// Remember is the former name of EnableAncestors.
//
// Deprecated: Use [Keyspaces.EnableAncestors].
func (k *Keyspaces) Remember(ctx context.Context) error { return k.EnableAncestors(ctx) }
