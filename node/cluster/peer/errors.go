package peer

import (
	"context"
	"errors"
	"fmt"
	"os"

	"dynamo/node/model/wire"
	"dynamo/node/problem"
)

// ErrUnreachable means that a connection could not be established or broke before the reply.
// [*UnreachableError] and [*Refused] match it with errors.Is.
var ErrUnreachable = errors.New("peer unreachable")

// ErrClosed is the cause of calls that failed because this transport was closed.
var ErrClosed = errors.New("peer transport closed")

// UnreachableError reports a failed dial or a broken connection. It matches ErrUnreachable.
type UnreachableError struct {
	Node string
	// MaybeSent is false if the request never left this node, so it is safe to retry elsewhere.
	MaybeSent bool
	// Cause is never nil.
	Cause error
}

// Error implements error.
func (e *UnreachableError) Error() string {
	return fmt.Sprintf("node %s is unreachable: %v", e.Node, e.Cause)
}

// Unwrap returns the cause.
func (e *UnreachableError) Unwrap() error { return e.Cause }

// Is makes it match ErrUnreachable.
func (e *UnreachableError) Is(target error) bool { return target == ErrUnreachable }

// timeoutError is the cause of a connection that this node has given up. The peer may only be paused, so it
// matches os.ErrDeadlineExceeded.
type timeoutError string

func (e timeoutError) Error() string      { return string(e) }
func (timeoutError) Is(target error) bool { return target == os.ErrDeadlineExceeded }

// Refused reports that one node rejected the other during the handshake. No request was sent. It
// matches ErrUnreachable.
type Refused struct {
	// Node is the peer's ID, if known.
	Node string
	// Reason is phrased from this node's point of view.
	Reason string
	// Outsider means that an authenticated peer does not consider this node a member.
	Outsider bool
	// ByPeer means that the peer rejected this node.
	ByPeer bool
}

// Error implements error.
func (r *Refused) Error() string {
	if r.ByPeer {
		return fmt.Sprintf("refused by peer %s: %s", r.Node, r.Reason)
	}
	return fmt.Sprintf("refused peer %s: %s", r.Node, r.Reason)
}

// Is makes it match ErrUnreachable.
func (r *Refused) Is(target error) bool { return target == ErrUnreachable }

// failureOf converts a handler's error to a message, omitting local fields such as the wrapped cause.
func failureOf(err error) *wire.Failure {
	var e *problem.Error
	switch {
	case errors.As(err, &e):
		return &wire.Failure{Why: problem.Error{Code: e.Code, Detail: e.Detail, Retryable: e.Retryable, MaybeStored: e.MaybeStored}}
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		return &wire.Failure{Why: problem.Error{Code: problem.Timeout, Detail: err.Error(), Retryable: true, MaybeStored: true}}
	}
	return &wire.Failure{Why: problem.Error{Code: problem.Internal, Detail: err.Error(), MaybeStored: true}}
}

// callResult converts a Failure, or a reply of the wrong kind, to an error.
func callResult(node string, request, reply wire.Message) (wire.Message, error) {
	return checkReply(node, request.Kind(), reply)
}

func checkReply(node string, request wire.Kind, reply wire.Message) (wire.Message, error) {
	if f, ok := reply.(*wire.Failure); ok {
		why := f.Why
		return nil, &why
	}
	if want := request.Reply(); reply.Kind() != want {
		return nil, &problem.Error{
			Code:        problem.Internal,
			Detail:      fmt.Sprintf("node %s answered %s with %s, not %s", node, request, reply.Kind(), want),
			MaybeStored: true,
		}
	}
	return reply, nil
}
