package replica

import (
	"errors"
	"fmt"

	"dynamo/node/model/causal"
	"dynamo/node/problem"
	"dynamo/node/storage/store"
)

// AsProblem maps errors of the store and of this package to API error codes. Other errors are
// unchanged.
func AsProblem(err error) error {
	if err == nil {
		return nil
	}
	if _, known := errors.AsType[*problem.Error](err); known {
		return err
	}
	if full, ok := errors.AsType[*FullError](err); ok {
		return &problem.Error{
			Code: problem.TooManySiblings, Err: err,
			Detail: fmt.Sprintf("the key holds too many siblings (%d): %s; read it and write with the context of that read", full.Siblings, full.Why),
		}
	}
	if stall, ok := errors.AsType[*store.StallError](err); ok {
		return &problem.Error{Code: problem.NotReady, Detail: "the disk of this node does not keep up: " + stall.Reason, Retryable: true, Err: err}
	}
	switch {
	case errors.Is(err, ErrDropped):
		return &problem.Error{Code: problem.KeyspaceUnknown, Detail: "the keyspace was dropped", Err: err}
	case errors.Is(err, store.ErrUnexpected), errors.Is(err, causal.ErrUnpack):
		return &problem.Error{Code: problem.PastMissing, Detail: "the replica needs the whole object", Retryable: true, Err: err}
	case errors.Is(err, errNotListed):
		return &problem.Error{Code: problem.NotReady, Detail: err.Error(), Retryable: true, Err: err}
	case errors.Is(err, store.ErrHintsFull):
		return &problem.Error{Code: problem.Overloaded, Detail: "hint limit reached (hint_max_bytes); use another node", Retryable: true, Err: err}
	case errors.Is(err, store.ErrDiskFull):
		return &problem.Error{Code: problem.DiskFull, Detail: err.Error(), Retryable: true, Err: err}
	case errors.Is(err, store.ErrFailed):
		// The write may have reached the disk although its sync failed.
		return &problem.Error{Code: problem.NotReady, Detail: "the disk of this node failed; the node is shutting down", Retryable: true, MaybeStored: true, Err: err}
	case errors.Is(err, store.ErrClosed):
		return &problem.Error{Code: problem.NotReady, Detail: "the node is stopping", Retryable: true, Err: err}
	}
	return err
}
