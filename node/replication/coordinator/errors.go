package coordinator

import (
	"errors"

	"dynamo/node/cluster/keyspaces"
	"dynamo/node/model/record"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator/internal/calls"
	"dynamo/node/replication/replica"
)

// AsError converts err to the *problem.Error that the client receives. It returns nil for nil.
func AsError(err error) error {
	if err == nil {
		return nil
	}
	return calls.AsProblem(err)
}

// errNotAdmitted is the cause of the error for a write that was refused before its key's queue. No other node
// is tried, because that would start a second queue for the key.
var errNotAdmitted = errors.New("coordinator: not admitted to the key's queue")

// refusalCode returns the code of a refusal after which another node may take a write, and "" for other errors.
func refusalCode(err error) problem.Code {
	if errors.Is(err, errNotAdmitted) {
		return ""
	}
	return calls.RefusalCode(err)
}

// UnknownKeyspace returns the error for a keyspace that does not exist.
func UnknownKeyspace(name string) error { return keyspaces.Unknown(name) }

// MetadataError converts the error of a metadata change for the client. It returns nil for nil.
func MetadataError(err error) error { return keyspaces.MetadataError(err) }

// valueLost is the error for a write that depends on a value of which no copy is intact.
func valueLost(p *requestPlan) error {
	err := record.ErrLost
	if p.View.HasLostKeysIn(p.Target.KeyspaceID, replica.Ref(p.View, p.Target, "").Partition) {
		err = record.ErrMayBeLost
	}
	return &problem.Error{Code: problem.QuorumUnmet, Detail: err.Error(), Retryable: true, Err: err}
}

// coordinatorLost is the error for a forwarded write with an unknown outcome.
func coordinatorLost() *problem.Error {
	return &problem.Error{Code: problem.QuorumUnmet, Detail: "another node accepted this write and became unreachable; it may still be applied", Retryable: true, MaybeStored: true}
}

var errHistoryUnreachable = errors.New("versions that this request depends on may be on an unreachable node")

func historyUnreachable() error {
	return &problem.Error{
		Code: problem.HistoryUnreachable, Retryable: true, Err: errHistoryUnreachable,
		Detail: errHistoryUnreachable.Error() + "; repeat it, preferably through another node",
	}
}

func resolverNotReady(err error) error {
	return &problem.Error{Code: problem.NotReady, Detail: "the resolver is not ready on this node: " + err.Error(), Retryable: true}
}
