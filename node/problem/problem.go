// Package problem is what a request can fail with, from the disk of a node to the client: stable codes, and the one error that bears them.
package problem

import (
	"fmt"

	"dynamo/node/schema"
)

// Code is a stable error code.
type Code string

// The codes that clients see.
const (
	BadRequest         Code = "bad_request"
	BadContext         Code = "bad_context"
	BadKey             Code = "bad_key"
	Unauthorized       Code = "unauthorized"
	Forbidden          Code = "forbidden"
	NotFound           Code = "not_found"
	KeyspaceUnknown    Code = "keyspace_unknown"
	MethodNotAllowed   Code = "method_not_allowed"
	Conflict           Code = "conflict"
	TooManySiblings    Code = "too_many_siblings"
	StaleContext       Code = "stale_context"
	PreconditionFailed Code = "precondition_failed"
	TooLarge           Code = "too_large"
	UnsupportedMedia   Code = "unsupported_media_type"
	ResolverInvalid    Code = "resolver_invalid"
	ResolverUnlawful   Code = "resolver_unlawful"
	OperationRefused   Code = "operation_refused"
	HistoryUnreachable Code = "history_unreachable"
	Overloaded         Code = "overloaded"
	QuorumUnmet        Code = "quorum_unmet"
	NotReady           Code = "not_ready"
	DiskFull           Code = "disk_full"
	Internal           Code = "internal"
)

// The codes that only nodes see.
const (
	// Timeout says that the handler of a request gave up at its caller's deadline.
	Timeout Code = "timeout"
	// Fenced refuses an object that may have been on its way since before a settle round.
	Fenced Code = "fenced"
	// NotMember refuses the messages of a node that is no member any more; connections outlive a membership.
	NotMember Code = "not_a_member"
)

// UnknownPathDetail is the detail of NotFound for a path without a route. It must not change:
// the Go client uses it to tell a wrong endpoint from a missing key, with nodes of any release.
const UnknownPathDetail = "there is nothing at this path"

// Error is a refused or failed request. It is the same for the node that reports it, those that it passes on its way, and the client.
type Error struct {
	// Code is for programs, Detail for people.
	Code   Code
	Detail string
	// Retryable says that the same request may succeed later.
	Retryable bool
	// MaybeStored says that the write may have reached some replicas all the same.
	MaybeStored bool
	// Local says that the transport of the caller refused, and the other node was not asked: this tells nothing about that node.
	Local bool
	// Check is the law check that a resolver did not pass, nil for other errors.
	Check *schema.ResolverCheck
	// Err is the cause, for the log. It does not leave the node.
	Err error
}

// Error implements error.
func (e *Error) Error() string { return fmt.Sprintf("%s: %s", e.Code, e.Detail) }

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Err }
