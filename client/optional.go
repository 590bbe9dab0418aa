package client

// With exact merges, a replacement and the first value of a key are better off with a condition, which orders
// them among their rivals. But a condition needs a majority of the key's primaries, and these writes must succeed
// without one. So their condition is optional. The TypeScript and Python clients do the same.

import (
	"context"
	"errors"
	"net/http"

	"dynamo/node/problem"
)

// optionalCondition is a put in its two forms. They have the same idempotency key.
type optionalCondition struct {
	conditional, plain CallOptions
	// isLast means that the caller will not read the key again if the condition fails.
	isLast bool
}

// putWithOptionalCondition sends the conditional form. If no node can check the condition, or it fails in the
// last attempt, it sends the plain form and marks the result as partial. With Strict, it returns the error instead.
func (c *Client) putWithOptionalCondition(ctx context.Context, keyspace, key string, value []byte, o optionalCondition) (Result, error) {
	o.conditional.hasAlternative = !o.plain.Strict
	r, err := c.PutWithResult(ctx, keyspace, key, value, o.conditional)
	needsPlainPut := isConditionUnavailable(err) || (o.isLast && IsPreconditionFailed(err))
	if o.plain.Strict || !needsPlainPut {
		return r, err
	}
	o.plain.inherited.inexact = inexactPartial
	return c.PutWithResult(ctx, keyspace, key, value, o.plain)
}

// isConditionUnavailable reports whether a conditional write has stored nothing, for a reason that need not
// stop a plain write. An overload would stop both.
func isConditionUnavailable(err error) bool {
	e, ok := errors.AsType[*Error](err)
	if !ok || MaybeStored(err) {
		return false
	}
	isUnavailable := e.Status == http.StatusServiceUnavailable && e.Code != string(problem.Overloaded)
	return isUnavailable || e.Code == string(problem.DiskFull)
}

func isNotReady(err error) bool { return isRefusal(err, problem.NotReady) }

// hasKeyChanged reports whether a write was refused because of another one, so that it may succeed after a new read.
func hasKeyChanged(err error) bool {
	_, isUnsent := errors.AsType[notWrittenError](err)
	return !isUnsent && (IsStaleContext(err) || IsPreconditionFailed(err))
}
