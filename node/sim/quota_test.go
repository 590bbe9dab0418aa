package sim

import (
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/problem"
	"dynamo/node/schema"
)

func TestMaxBytesNeedsFormat5(t *testing.T) {
	simulateUnstarted(t, formatOptions(), func(t *testing.T, h *Harness) {
		setMaxBytes := func(bytes int64) error {
			_, _, err := h.Node("n1").Keyspaces().PutKeyspace(h.Ctx, "default", schema.KeyspaceChange{MaxBytes: &bytes})
			return err
		}
		runWithFormat(h, 5, "n1", "n2")
		runWithFormat(h, 4, "n3")
		if err := setMaxBytes(1 << 30); !isCode(err, problem.Conflict) || !strings.Contains(err.Error(), "n3 runs release 0.4") {
			t.Errorf("got %v, want a conflict that names n3", err)
		}
		assert.OK(t, setMaxBytes(0))
		runWithFormat(h, 5, "n3")
		if err := setMaxBytes(-1); !isCode(err, problem.BadRequest) {
			t.Errorf("negative limit: got %v, want bad_request", err)
		}
		assert.OK(t, setMaxBytes(1<<30))
		time.Sleep(5 * time.Second)
		wantFormat(h, 5, 5, "n1", "n2", "n3")
	})
}
