package coordinator

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"dynamo/node/internal/model/quorum"
	"dynamo/node/internal/requests/keyspaces"
	"dynamo/node/problem"
	"dynamo/node/record"
	"dynamo/node/replica"
	"dynamo/node/store"
)

// AsError converts err to the *problem.Error that the client receives. It returns nil for nil.
func AsError(err error) error {
	if err == nil {
		return nil
	}
	return asProblem(err)
}

// asProblem is like AsError, for an error that is not nil.
func asProblem(err error) *problem.Error {
	if e, ok := errors.AsType[*problem.Error](replica.AsProblem(err)); ok {
		return e
	}
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return &problem.Error{Code: problem.QuorumUnmet, Detail: "the deadline passed", Retryable: true, MaybeStored: true, Err: err}
	}
	return &problem.Error{Code: problem.Internal, Detail: "internal error", Err: err}
}

// UnknownKeyspace returns the error for a keyspace that does not exist.
func UnknownKeyspace(name string) error { return keyspaces.Unknown(name) }

// MetadataError converts the error of a metadata change for the client. It returns nil for nil.
func MetadataError(err error) error { return keyspaces.MetadataError(err) }

// refusalCode returns the code of an error that means that a node is up but cannot serve requests now,
// and "" for other errors. The node has stored nothing, so another one may take its place.
func refusalCode(err error) problem.Code {
	var code problem.Code
	if e, ok := errors.AsType[*problem.Error](err); ok && !e.MaybeStored {
		code = e.Code
	}
	switch {
	case errors.Is(err, errNotAdmitted):
		return ""
	case code == problem.Overloaded, code == problem.NotReady, code == problem.DiskFull:
		return code
	case errors.Is(err, store.ErrDiskFull):
		return problem.DiskFull
	case errors.Is(err, store.ErrStalled):
		return problem.NotReady
	case errors.Is(err, store.ErrHintsFull):
		return problem.Overloaded
	}
	return ""
}

// lacksQuorum reports whether an attempt has failed because too few replicas answered, and has stored nothing.
func lacksQuorum(err error) bool {
	e, ok := errors.AsType[*problem.Error](err)
	return ok && e.Code == problem.QuorumUnmet && !e.MaybeStored
}

// commonRefusal returns the code with which all failed nodes have refused, or else QuorumUnmet.
func commonRefusal(failures []quorum.Failure) problem.Code {
	code := problem.QuorumUnmet
	for i, f := range failures {
		next := refusalCode(f.Err)
		if next == "" || (i > 0 && next != code) {
			return problem.QuorumUnmet
		}
		code = next
	}
	return code
}

// quorumUnmet returns an error with the counts and the error of each node.
func quorumUnmet(request string, have, need int, failures []quorum.Failure) *problem.Error {
	var b strings.Builder
	fmt.Fprintf(&b, "%s needs %d replicas, %d answered", request, need, have)
	separator := "; "
	for _, f := range failures {
		fmt.Fprintf(&b, "%s%s: %v", separator, f.Node, f.Err)
		separator = ", "
	}
	return &problem.Error{Code: problem.QuorumUnmet, Detail: b.String(), Retryable: true}
}

// valueLost is the error for a write that depends on a value of which no copy is intact.
func valueLost() error {
	return &problem.Error{Code: problem.QuorumUnmet, Detail: record.ErrLost.Error(), Retryable: true, Err: record.ErrLost}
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
