package formatgate

import (
	"context"
	"fmt"

	"dynamo/node/health"
	"dynamo/node/peer"
)

// Checker adds to a Gate the check that must query other members. It implements coordinator.Formats.
type Checker struct {
	*Gate
	Transport peer.Transport
}

// ActivateFormat activates a format; see [Version.Activate].
func (c Checker) ActivateFormat(ctx context.Context, format int) error {
	return c.For(format).Activate(ctx)
}

// CheckAncestors returns an error if some member may be unable to read objects with ancestors.
// Release 0.2 can read them and release 0.1 cannot. Neither announces a storage format, so
// CheckAncestors asks such members for their health reports.
func (c Checker) CheckAncestors(ctx context.Context) error {
	if c.Available() {
		return nil
	}
	v := c.opts.Metadata.View()
	var ids []string
	for _, m := range v.Members {
		if announced, known := v.MaxFormat(m.ID); known && announced == 0 {
			ids = append(ids, m.ID)
		}
	}
	for _, m := range health.Collect(ctx, c.Transport, ids).Nodes {
		switch {
		case m.HealthReport != nil && m.Remembers:
		case m.Reachable:
			return fmt.Errorf("node %s runs an older release: upgrade it first", m.ID)
		default:
			return fmt.Errorf("node %s does not answer: %s", m.ID, m.Error)
		}
	}
	return nil
}
