package chaos

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/base/jobs"
	"dynamo/sim/oracle"
	"dynamo/tests/testcluster"
)

// The limits of a storm are short, so that keys become older than the version log. They are still much
// longer than any fault.
const (
	contextLifetime = 30 * time.Second
	settleAfter     = contextLifetime + checkTimeout
	// trimDelay is how long after settle_after a node may still have a version in its log.
	trimDelay = 6 * time.Second
)

func shortLimits() map[string]string {
	return map[string]string{
		"context_lifetime": contextLifetime.String(), "max_timeout": checkTimeout.String(), "settle_after": settleAfter.String(),
	}
}

// ageKeys creates the old keys and waits until their first versions have left the logs. The check of
// the busy key includes them.
func (r *run) ageKeys(w *oracle.Workload) {
	ctx := r.t.Context()
	var err error
	r.oldKeys, err = w.NewOldKeys(ctx, oracle.OldKeyOptions{Now: time.Now, HistoryLifetime: contextLifetime / 2, ReceiptLifetime: contextLifetime, SettleAfter: settleAfter})
	assert.OK(r.t, err)
	for end := time.Now().Add(settleAfter + trimDelay); time.Now().Before(end) && jobs.Pause(ctx, 3*time.Second); {
		r.oldKeys.WriteBusyKey(ctx)
	}
}

// cutOffPrimaries partitions the primaries of the old keys from the other members, and writes the keys
// on both sides. It is the first fault of a storm, because the ring must not be changing.
func (n *nemesis) cutOffPrimaries(ctx context.Context) error {
	primaries, err := n.run.oldKeys.Primaries(ctx)
	if err != nil {
		return err
	}
	f := fault{kind: faultCut, others: primaries}
	for _, s := range n.c.members() {
		if !slices.Contains(primaries, s.ID) {
			f.nodes = append(f.nodes, s.ID)
		}
	}
	if err := n.begin(ctx, f); err != nil {
		return err
	}
	for _, id := range []string{f.nodes[0], f.others[0]} {
		// Writes fail until the nodes have detected the partition.
		err := testcluster.Poll(ctx, testcluster.Timeout, func(ctx context.Context) error {
			if n.run.oldKeys.WriteVia(ctx, n.c.server(id).HTTP) == 0 {
				return errors.New("no write was acknowledged")
			}
			return nil
		})
		if err != nil {
			return fmt.Errorf("write the old keys via %s: %w", id, err)
		}
	}
	if err := n.end(ctx, f); err != nil {
		return err
	}
	return n.pauseUntilConverged(ctx) // The plan begins with a wipe.
}
