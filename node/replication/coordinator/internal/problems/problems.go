// Package problems has the errors that several steps of a request return to its client.
package problems

import (
	"errors"

	"dynamo/node/problem"
	"dynamo/node/replication/coordinator/internal/calls"
)

// AsError converts err to the *problem.Error that the client receives. It returns nil for nil.
func AsError(err error) error {
	if err == nil {
		return nil
	}
	return calls.AsProblem(err)
}

// ErrNotAdmitted is the cause of the error for a write that was refused before its key's queue. No other node
// is tried, because that would start a second queue for the key.
var ErrNotAdmitted = errors.New("coordinator: not admitted to the key's queue")

// RefusalCode returns the code of a refusal after which another node may take a write, and "" for other errors.
func RefusalCode(err error) problem.Code {
	if errors.Is(err, ErrNotAdmitted) {
		return ""
	}
	return calls.RefusalCode(err)
}

var ErrHistoryUnreachable = errors.New("versions that this request depends on may be on an unreachable node")

// HistoryUnreachable is the error for a request that needs versions which no reachable node has.
func HistoryUnreachable() error {
	return &problem.Error{
		Code: problem.HistoryUnreachable, Retryable: true, Err: ErrHistoryUnreachable,
		Detail: ErrHistoryUnreachable.Error() + "; repeat it, preferably through another node",
	}
}

// ResolverNotReady is the error for a request that needs a resolver which this node cannot run yet.
func ResolverNotReady(err error) error {
	return &problem.Error{Code: problem.NotReady, Detail: "the resolver is not ready on this node: " + err.Error(), Retryable: true}
}

// BadContext is the error for a context that cannot be used.
func BadContext(err error) *problem.Error {
	return &problem.Error{Code: problem.BadContext, Detail: err.Error(), Err: err}
}

// StillMerging is the error for a request that cannot wait for the end of a long merge.
func StillMerging() error {
	return &problem.Error{Code: problem.NotReady, Detail: "the key's siblings are still being merged; retry shortly", Retryable: true}
}

// NotPrimary refuses a round on a fallback. Before a node that has lost its disk votes again, it waits for
// the running rounds of the other primaries. It would miss a round on any other node.
func NotPrimary() error {
	return &problem.Error{Code: problem.NotReady, Detail: "only a primary of the key can decide a conditional write", Retryable: true}
}

// RetryTooLate is the error for a retry from beyond the horizon whose first attempt is not found.
func RetryTooLate() error {
	return &problem.Error{
		Code: problem.RetryTooLate, MaybeStored: true,
		Detail: "the first attempt is older than the horizon of the keyspace, so it is not known whether it was stored; " +
			"this attempt stored nothing: read the key to see whether it has the change",
	}
}
