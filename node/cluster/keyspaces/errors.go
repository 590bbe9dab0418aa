package keyspaces

import (
	"errors"
	"fmt"

	"dynamo/node/cluster"
	"dynamo/node/problem"
)

// Unknown returns the error for a keyspace that does not exist.
func Unknown(name string) error {
	const nextStep = `"dynamo keyspace list" shows the existing ones, and "dynamo keyspace create" adds one`
	return &problem.Error{Code: problem.KeyspaceUnknown, Detail: fmt.Sprintf("there is no keyspace %q; %s", name, nextStep)}
}

// Missing returns the error for a name that is not in use in v. During an undelete it is not
// a 404, because another node may already have reported success.
func Missing(v *cluster.View, name string) error {
	if v.Restoring(name) {
		return &problem.Error{Code: problem.NotReady, Detail: "keyspace " + name + " is being undeleted", Retryable: true}
	}
	return Unknown(name)
}

// MetadataError converts the error of a metadata change for the client. It returns nil for nil.
func MetadataError(err error) error {
	if e, ok := errors.AsType[*problem.Error](err); ok {
		return e
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(err, cluster.ErrNotParticipating), errors.Is(err, cluster.ErrUnreachable):
		return &problem.Error{Code: problem.NotReady, Detail: err.Error(), Retryable: true, Err: err}
	case errors.Is(err, cluster.ErrImmutable), errors.Is(err, cluster.ErrConflict):
		return &problem.Error{Code: problem.Conflict, Detail: err.Error(), Err: err}
	case errors.Is(err, cluster.ErrUnknown):
		return &problem.Error{Code: problem.KeyspaceUnknown, Detail: err.Error(), Err: err}
	}
	return &problem.Error{Code: problem.Internal, Detail: "the cluster metadata could not be changed", Err: err}
}
