package accept

// A write with w=local must not wait for another zone, so each zone has a queue for the key. Two kinds of writes keep
// the one queue of all zones:
//
//   - A conditional write, because two queues would each let one win.
//   - A change document, because it builds on the earlier ones of its device, which may have reached another zone.
//
// An operation of those kinds also needs a majority of all primaries.

import (
	"dynamo/node/model/kv"
	"dynamo/node/replication/coordinator/internal/plan"
	"dynamo/node/schema"
)

// queuesInZone reports whether a write uses the queue of its zone. Before storage format 9, a fork would not run its
// operations again, so an operation could lose against an earlier one of another zone.
func queuesInZone(p *plan.Request, w *kv.Write) bool {
	return p.LocalW && !w.HasCondition() && w.Base == nil && p.View.Allows(schema.Format9)
}

// chooseQueue sets the queue of a client's write, and the quorums that follow from it for an operation.
func chooseQueue(p *plan.Request, w *kv.Write) {
	p.QueuesInZone = queuesInZone(p, w)
	switch {
	case !w.Operation:
	case !p.QueuesInZone:
		p.LocalR, p.LocalW = false, false
	case w.R == kv.QuorumDefault:
		p.LocalR = true // the keyspace's R is for reads, and could make the operation wait for another zone
	}
}
