package coordinator

import "dynamo/node/cluster/keyspaces"

// UnknownKeyspace returns the error for a keyspace that does not exist.
func UnknownKeyspace(name string) error { return keyspaces.Unknown(name) }

// MetadataError converts the error of a metadata change for the client. It returns nil for nil.
func MetadataError(err error) error { return keyspaces.MetadataError(err) }
