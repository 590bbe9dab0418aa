package problems

import (
	"errors"
	"fmt"
	"testing"

	"dynamo/node/problem"
	"dynamo/node/storage/store"
)

// After a failed sync the write may be on disk, and the error must say so.
func TestFailedDisk(t *testing.T) {
	err := AsError(fmt.Errorf("%w: sync of the write-ahead log: input/output error", store.ErrFailed))
	e, ok := errors.AsType[*problem.Error](err)
	if !ok || e.Code != problem.NotReady || !e.Retryable || !e.MaybeStored || !errors.Is(err, store.ErrFailed) {
		t.Errorf("unexpected result: %+v", e)
	}
	if RefusalCode(err) != "" {
		t.Error("a failed sync counts as a refusal, so the write would be retried elsewhere")
	}
}

func TestAsErrorKeepsNil(t *testing.T) {
	if err := AsError(nil); err != nil {
		t.Errorf("got %v, want nil", err)
	}
}
