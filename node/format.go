package node

import (
	"context"
	"errors"
	"fmt"

	"dynamo/node/health"
	"dynamo/node/internal/format"
	"dynamo/node/problem"
	"dynamo/node/schema"
)

func (n *Node) openFormat() (err error) {
	n.format, err = format.Open(format.Options{
		Self:     n.o.ID,
		Max:      n.o.MaxFormat,
		Disk:     n.store,
		Metadata: n.state,
		Changed:  n.formatChanged,
		Logger:   n.log,
	})
	return err
}

// startFormat runs before the node is ready, so that its first request finds format 3 available and
// ancestors in effect where the members allow it. Background jobs retry and report failures.
func (n *Node) startFormat() {
	_ = n.format.Sync(n.ctx)
	n.wg.Go(func() { n.format.Run(n.ctx) })
	_ = n.Keyspaces().Remember(n.ctx)
}

// formats implements coordinator.Formats.
type formats struct {
	*format.Gate
	n *Node
}

// CheckAncestors asks the members that announce no format, because release 0.2 can read objects with
// ancestors and release 0.1 cannot.
func (f formats) CheckAncestors(ctx context.Context) error {
	if f.Available() {
		return nil
	}
	v := f.n.state.View()
	var ids []string
	for _, m := range v.Members {
		if announced, known := v.MaxFormat(m.ID); known && announced == 0 {
			ids = append(ids, m.ID)
		}
	}
	for _, m := range health.Collect(ctx, f.n.transport, ids).Nodes {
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

func (n *Node) formatInfo() schema.FormatInfo {
	info := schema.FormatInfo{Active: format.Previous, Available: format.Latest}
	if n.format.Active() {
		info.Active = format.Latest
	} else if e, ok := errors.AsType[*problem.Error](n.format.Check()); ok {
		info.Available, info.Reason = format.Previous, e.Detail
	}
	return info
}
