package sim

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"dynamo/node/base/jobs"
	"dynamo/node/schema"
)

// canStopPause is the pause between the attempts of CanStop.
const canStopPause = 500 * time.Millisecond

// CanStop is "dynamo cluster can-stop" through the node via. It returns nil if it is safe, and otherwise
// the reasons.
func (c *Cluster) CanStop(ctx context.Context, via string, q schema.StopQuery, retryFor time.Duration) error {
	for waited := time.Duration(0); ; waited += canStopPause {
		n := c.Node(via)
		if n == nil {
			return fmt.Errorf("%s is down", via)
		}
		verdict, err := n.Cluster().CanStop(ctx, q)
		if err != nil || verdict.Safe {
			return err
		}
		q.Resume = verdict.Resume
		if q.Resume == "" && waited >= retryFor {
			return errors.New(strings.Join(verdict.Reasons, "; "))
		}
		if !jobs.Pause(ctx, canStopPause) {
			return ctx.Err()
		}
	}
}

// AwaitCanWipe waits until the cluster can do without a node and its disk.
func (h *Harness) AwaitCanWipe(id string) {
	h.Helper()
	if err := h.CanStop(h.Ctx, id, schema.StopQuery{Node: id, Wipe: true}, ConvergeTimeout); err != nil {
		h.Fatalf("%s cannot be wiped after %v: %w", id, ConvergeTimeout, err)
	}
}
