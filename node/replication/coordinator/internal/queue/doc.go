// Package queue runs the writes of a key one after the other. Start with queue.go, and then commitgroup.go.
//
// Some writes depend on the key's current value: operations, conditional writes, exact deletes without a context,
// and exact writes to a busy key. If every replica ran them by itself, each would make a sibling that every reader
// has to merge. So they wait in a queue on the key's first reachable primary. One goroutine takes them out in commit
// groups, plans each group on one snapshot, and stores it with one update (commitgroup.go).
//
// Invariants:
//
//   - A queue runs one group at a time, and the next group sees the versions that this node has stored for
//     the previous one.
//   - Every entry is finished at most once, and exactly once while its client waits.
//   - Correctness does not depend on a key having only one queue. Nodes may disagree about the first
//     reachable primary. Two queues then make siblings, which a later merge combines exactly, and of two
//     conditional writes with a vote only one wins.
//
// Example: a heal after a network partition, in a keyspace with exact merges. While n1 and n2 were cut off
// from n3, each side ran a queue for a counter, and added to it many times. n3 reached W with the help of a
// fallback, or its clients used w=1.
//
//  1. Read repair, hints or anti-entropy bring both sides' versions together on a replica. They are
//     siblings, and the writes that led to them are in the version logs of their sides.
//  2. A GET finds that their merge needs those logs (Viewer.Show), and asks the queue on n1 for a
//     checkpoint (coordinator/checkpoint.go). It waits for the checkpoint if the merge is long, and otherwise answers
//     with its own merge. A write in the queue starts the same merge, and so does the periodic job in
//     repair/checkpoint.go for a key that no client uses.
//  3. The commit group fetches the siblings that n1 lacks, and merges them (replay/combine.go). It compares
//     the write ids in the version logs of both sides (replicas/history.go), so that a write that was retried on the
//     other side counts once. Usually one three-way merge from the common ancestor then gives the value.
//     Otherwise it replays the writes of one side on the value of the other.
//  4. If a replay takes long, the queue stores its progress in steps, each with the writes that have
//     arrived meanwhile (steps.go).
//  5. The merged value is stored as a checkpoint, a new version that supersedes the siblings, and is
//     replicated like any write. Repair brings it to the replicas that miss it. Later reads need no merge.
//
// Checkpoints need a resolver that has passed the law check. With any other, the siblings stay until a
// client's write supersedes them, and readers merge them.
package queue

import (
	"context"
	"time"

	"dynamo/node/config"
	"dynamo/node/merging/conflict"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator/internal/accept"
	"dynamo/node/replication/coordinator/internal/calls"
	"dynamo/node/replication/coordinator/internal/hosts"
	"dynamo/node/replication/coordinator/internal/learn"
	"dynamo/node/replication/coordinator/internal/outcome"
	"dynamo/node/replication/coordinator/internal/plan"
	"dynamo/node/replication/coordinator/internal/replicas"
	"dynamo/node/replication/coordinator/internal/rounds"
	"dynamo/node/replication/coordinator/internal/stats"
	"dynamo/node/replication/coordinator/internal/tokens"
	"dynamo/node/replication/coordinator/internal/view"
	"dynamo/node/replication/replica"
)

// Local is this node's own replica.
type Local interface {
	Receipts(m *wire.Receipts) (*wire.ReceiptsReply, error)
	Actor(t wire.Target, hintFor string) causal.Actor
	CheckRoom(p conflict.Policy, siblings []causal.Version) error
	Write(ctx context.Context, writes []replica.Write, onSync func(error)) []replica.Result
}

// Voter is this node's acceptor.
type Voter interface {
	ProposalActor(t wire.Target, o causal.Object) (causal.Actor, error)
	Propose(w replica.Write, o causal.Object, actor causal.Actor) (replica.Written, error)
}

// Settings are the dependencies of Queues. The functions are those of coordinator.Settings.
type Settings struct {
	Planner  *plan.Planner
	Hosts    *hosts.Chooser
	Tokens   *tokens.Sealer
	Viewer   *view.Viewer
	Learner  *learn.Learner
	Gate     *accept.Gate
	Outcomes *outcome.Builder
	Proposer *rounds.Proposer
	Replicas *replicas.Client
	Peers    *calls.Peers
	Work     *calls.WorkGroup
	Stats    *stats.Counters

	Local   Local
	Voter   Voter
	Merger  *conflict.Merger
	Flights *replica.InflightTracker
	Limits  config.Limits
	Expiry  interface{ ExpiryMs() uint64 }

	Now, ClusterNow func() time.Time
	InHorizon       func(keyspace uint64, age time.Duration) bool
	ProposalNode    func(wire.Target) causal.NodeID
	ResumedWithin   func(d time.Duration) bool
	Stale           func(node string, t wire.Target, o causal.Object, generation uint64)
	Verify          func(ctx context.Context, p conflict.Policy, key []byte, siblings []causal.Version) bool
	RandN           func(n uint64) uint64
}
