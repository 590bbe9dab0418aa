package usage

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/cluster/peer"
	"dynamo/node/model/wire"
	"dynamo/node/schema"
)

// collectTimeout bounds how long Collect waits for a member.
const collectTimeout = time.Second

// Serve answers a Usage message.
func (t *Tracker) Serve(*wire.Usage) (wire.Message, error) {
	report, err := json.Marshal(t.Local())
	return &wire.UsageReply{Report: report}, err
}

// Collect requests the usage of all members concurrently.
func (t *Tracker) Collect(ctx context.Context) schema.ClusterUsage {
	ctx, cancel := context.WithTimeout(ctx, collectTimeout)
	defer cancel()
	members := cluster.IDs(t.View().Members)
	out := schema.ClusterUsage{Nodes: make([]schema.NodeUsage, len(members))}
	for i, r := range peer.Broadcast[*wire.UsageReply](ctx, t.Transport, members, &wire.Usage{}) {
		out.Nodes[i] = decode(r.Node, r.Reply, r.Err)
	}
	return out
}

// decode returns the usage of a member, given the result of requesting it.
func decode(id string, reply *wire.UsageReply, err error) schema.NodeUsage {
	n := schema.NodeUsage{ID: id, Keyspaces: []schema.KeyspaceUsage{}}
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		n.Error = fmt.Sprintf("no answer within %s", collectTimeout)
	case err != nil:
		n.Error = err.Error()
	default:
		if err := json.Unmarshal(reply.Report, &n.Keyspaces); err != nil {
			n.Error = fmt.Sprintf("unreadable report: %v", err)
			n.Keyspaces = []schema.KeyspaceUsage{}
		}
	}
	return n
}
