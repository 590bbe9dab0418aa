package keyspaces

import (
	"errors"
	"testing"
	"time"

	"dynamo/node/problem"
	"dynamo/node/schema"
	"dynamo/tests/teststate"
)

func TestNegativeQuotaIsRefused(t *testing.T) {
	file := parseFile(t, 1, "")
	k := New(noTransfers{teststate.Open(t, file, time.Now)}, file)
	_, _, err := k.PutKeyspace(t.Context(), "notes", schema.KeyspaceChange{MaxBytes: new(int64(-1))})
	if e, ok := errors.AsType[*problem.Error](err); !ok || e.Code != problem.BadRequest {
		t.Errorf("got %v, want bad_request", err)
	}
}
