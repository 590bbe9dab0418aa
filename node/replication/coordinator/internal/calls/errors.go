package calls

import (
	"context"
	"errors"

	"dynamo/node/problem"
	"dynamo/node/replication/replica"
	"dynamo/node/storage/store"
)

// RefusalCode returns the code of an error that means that a node is up but cannot serve requests now,
// and "" for other errors. The node has stored nothing, so another one may take its place.
func RefusalCode(err error) problem.Code {
	var code problem.Code
	if e, ok := errors.AsType[*problem.Error](err); ok && !e.MaybeStored {
		code = e.Code
	}
	switch {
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

// LacksQuorum reports whether an attempt has failed because too few replicas answered, and has stored nothing.
func LacksQuorum(err error) bool {
	e, ok := errors.AsType[*problem.Error](err)
	return ok && e.Code == problem.QuorumUnmet && !e.MaybeStored
}

// AsProblem converts an error, which must not be nil, to the one that the client receives.
func AsProblem(err error) *problem.Error {
	if e, ok := errors.AsType[*problem.Error](replica.AsProblem(err)); ok {
		return e
	}
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return &problem.Error{Code: problem.QuorumUnmet, Detail: "the deadline passed", Retryable: true, MaybeStored: true, Err: err}
	}
	return &problem.Error{Code: problem.Internal, Detail: "internal error", Err: err}
}
