package testcluster

import (
	"context"
	"fmt"
	"testing"
	"time"
)

// Timeout bounds every wait. It turns a hang into a failure with a message and is not a claim
// about speed, so it is far longer than anything takes on an overloaded machine.
const Timeout = 2 * time.Minute

const pollInterval = 40 * time.Millisecond

// Poll calls condition until it returns nil. After timeout it returns the condition's last error.
func Poll(ctx context.Context, timeout time.Duration, condition func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var last error
	for {
		err := condition(ctx)
		if err == nil {
			return nil
		}
		if last == nil || ctx.Err() == nil {
			last = err // an attempt that was cut short says less than the previous one
		}
		select {
		case <-time.After(pollInterval):
		case <-ctx.Done():
			return fmt.Errorf("not within %v: %w", timeout, last)
		}
	}
}

// Eventually calls condition until it returns nil, and fails the test after Timeout.
func Eventually(t testing.TB, description string, condition func() error) {
	t.Helper()
	if err := Poll(t.Context(), Timeout, func(context.Context) error { return condition() }); err != nil {
		t.Fatalf("%s: %v", description, err)
	}
}
