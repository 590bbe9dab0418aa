package node

import "dynamo/node/coordinator"

// Code written for release 0.1 must still compile. apidiff does not follow aliases in other packages.
var _ func(*Node) []coordinator.PartitionCopy = (*Node).Partitions
