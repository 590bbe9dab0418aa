package shop

import (
	"context"
	"errors"
	"fmt"
	"time"

	"dynamo/client"
)

var (
	// ErrNotYet makes Poll try again.
	ErrNotYet = errors.New("not yet")
	// ErrMismatch reports a response that violates the store's guarantees.
	ErrMismatch = errors.New("mismatch")
	// errNotCart reports a value that this program cannot have written.
	errNotCart = errors.New("not a cart")
	// ErrExited stops the wait for a node whose process has exited.
	ErrExited = errors.New("the process has exited")
)

// UnmergedError reports a read that returned siblings instead of a merged cart.
type UnmergedError struct {
	via, key string
	siblings int
	// code is the resolver's error code, or "" if there is no resolver.
	code string
}

// Error implements error.
func (e *UnmergedError) Error() string {
	why := "the keyspace has no active resolver"
	if e.code != "" {
		why = "the resolver failed: " + e.code
	}
	return fmt.Sprintf("read of %s via %s: %d siblings and no merged cart: %s", e.key, e.via, e.siblings, why)
}

// Transient reports whether a retry may succeed: the error is marked retryable, the node was
// unreachable, or it has not received a new resolver yet.
func Transient(err error) bool {
	if e, ok := errors.AsType[*client.Error](err); ok {
		return e.Retryable || e.Status == 503
	}
	if e, ok := errors.AsType[*UnmergedError](err); ok {
		return e.code != ""
	}
	return !isPermanent(err)
}

// Poll calls attempt until it succeeds, fails permanently or ctx is done. It returns the last error.
func Poll(ctx context.Context, attempt func(context.Context) error) error {
	tick := time.NewTicker(PollInterval)
	defer tick.Stop()
	for {
		err := attempt(ctx)
		if err == nil || !Transient(err) {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-tick.C:
		}
	}
}

// isPermanent reports whether retrying cannot fix err.
func isPermanent(err error) bool {
	return errors.Is(err, ErrMismatch) || errors.Is(err, errNotCart) || errors.Is(err, ErrExited)
}

// IsCode reports whether err is a response with the given error code.
func IsCode(err error, code string) bool {
	e, ok := errors.AsType[*client.Error](err)
	return ok && e.Code == code
}
