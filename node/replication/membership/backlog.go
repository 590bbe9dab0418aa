package membership

import (
	"fmt"

	"dynamo/node/cluster"
	"dynamo/node/cluster/peer"
	"dynamo/node/model/wire"
)

// A node that receives an object fetches its history afterwards. Old owners must stay until that is done,
// and until all members have the resolver versions. The leader therefore first waits for the objects,
// then notes the latest gap of each member, and waits until all gaps up to that one are closed.

// backlogMarks has, for each member, its backlog at the time when all objects had arrived. Later gaps come from
// ordinary writes, and the change does not wait for them.
type backlogMarks map[string]*wire.BacklogReply

// awaitBacklogs returns an error while a member has a gap from before its mark, or lacks a resolver
// version. It adds the marks that are missing.
func (m *Mover) awaitBacklogs(v *cluster.View, marks backlogMarks) error {
	var waiting error
	for _, result := range peer.Broadcast[*wire.BacklogReply](m.ctx, m.client(), cluster.IDs(v.Holders()), &wire.Backlog{}) {
		node, reply := result.Node, result.Reply
		if result.Err != nil {
			return fmt.Errorf("node %s: %w", node, result.Err)
		}
		if marks[node] == nil || marks[node].Process != reply.Process {
			marks[node] = reply
		}
		switch {
		case reply.GapsClosed < marks[node].GapsOpened:
			waiting = fmt.Errorf("node %s is fetching earlier versions of its keys", node)
		case reply.MissingModules > 0:
			waiting = fmt.Errorf("node %s is fetching or compiling resolver versions", node)
		}
	}
	return waiting
}
