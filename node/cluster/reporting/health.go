package reporting

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"dynamo/node/cluster/peer"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/schema"
)

// healthTimeout bounds how long CollectHealth waits for a member.
const healthTimeout = time.Second

// CollectHealth requests the members' reports concurrently.
func CollectHealth(ctx context.Context, t peer.Transport, members []string) schema.ClusterHealth {
	out := schema.ClusterHealth{Nodes: make([]schema.NodeHealth, len(members))}
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	for i, r := range peer.Broadcast[*wire.HealthReply](ctx, t, members, &wire.Health{}) {
		out.Nodes[i] = DecodeHealth(r.Node, r.Reply, r.Err)
	}
	for _, n := range out.Nodes {
		if n.HealthReport != nil {
			n.WaitsFor = WaitsFor(n, out.Nodes)
		}
	}
	return out
}

// DecodeHealth returns the health of a member, given the result of requesting its report.
func DecodeHealth(id string, reply *wire.HealthReply, err error) schema.NodeHealth {
	if err != nil {
		return failedReport(id, err)
	}
	n := schema.NodeHealth{ID: id, Reachable: true, HealthReport: &schema.HealthReport{}}
	if err := json.Unmarshal(reply.Report, n.HealthReport); err != nil {
		return schema.NodeHealth{ID: id, Reachable: true, Error: fmt.Sprintf("unreadable report: %v", err)}
	}
	return n
}

// failedReport describes a member whose health request failed with err.
func failedReport(id string, err error) schema.NodeHealth {
	e, answered := errors.AsType[*problem.Error](err)
	switch {
	case answered:
		return schema.NodeHealth{ID: id, Reachable: peer.Answered(err), Error: e.Detail}
	case peer.IsRefusal(err):
		return schema.NodeHealth{ID: id, Error: err.Error(), Obstacle: schema.ObstacleRefused}
	case errors.Is(err, peer.ErrStarting):
		return schema.NodeHealth{ID: id, Error: err.Error(), Obstacle: schema.ObstacleStarting}
	case errors.Is(err, context.DeadlineExceeded):
		return schema.NodeHealth{ID: id, Error: fmt.Sprintf("no answer within %s", healthTimeout)}
	}
	return schema.NodeHealth{ID: id, Error: err.Error()}
}
