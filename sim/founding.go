package sim

import (
	"context"
	"strings"
	"time"

	"dynamo/node/base/jobs"
)

// searchTime is enough for an empty node to find the peers that it can reach.
const searchTime = 2 * time.Second

// FoundWithoutOthers lets those of the given machines found a cluster that are empty and wait for a silent node. The result is
// a partial cluster. Nodes found one only if the last of them fails just after it has shown its empty disk, but data
// directories from before release 0.15 can have one for any reason.
func (c *Cluster) FoundWithoutOthers(ctx context.Context, ids ...string) error {
	jobs.Pause(ctx, searchTime)
	for _, id := range ids {
		n := c.Node(id)
		if n == nil {
			continue
		}
		if err := n.Readiness(); err == nil || !strings.Contains(err.Error(), "with an empty data directory, and waits for") {
			continue
		}
		if err := n.Metadata().CommitBootstrap(); err != nil {
			return err
		}
	}
	return ctx.Err()
}
