package testcluster

import (
	"context"
	"testing"
	"time"

	"dynamo/internal/subprocess"
)

// Timeout bounds every wait. It turns a hang into a failure with a message and is not a claim
// about speed, so it is far longer than anything takes on an overloaded machine.
const Timeout = 2 * time.Minute

// Poll calls condition until it returns nil. After timeout it returns the condition's last error.
func Poll(ctx context.Context, timeout time.Duration, condition func(context.Context) error) error {
	return subprocess.Poll(ctx, timeout, condition)
}

// Eventually calls condition until it returns nil, and fails the test after Timeout.
func Eventually(t testing.TB, description string, condition func() error) {
	t.Helper()
	if err := Poll(t.Context(), Timeout, func(context.Context) error { return condition() }); err != nil {
		t.Fatalf("%s: %v", description, err)
	}
}
