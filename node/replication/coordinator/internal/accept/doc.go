// Package accept turns a request into a write that can be routed and stored. It checks the request against its keyspace,
// its resolver and the quotas, gives it its time, its deadline and the attributes that it keeps, and has it classified.
// It stores nothing. Start with [Gate.Accept].
package accept

import (
	"time"

	"dynamo/node/cluster"
	"dynamo/node/merging/conflict"
	"dynamo/node/replication/coordinator/internal/calls"
	"dynamo/node/replication/coordinator/internal/learn"
	"dynamo/node/replication/coordinator/internal/plan"
	"dynamo/node/replication/coordinator/internal/replicas"
	"dynamo/node/replication/coordinator/internal/tokens"
	"dynamo/node/replication/coordinator/internal/view"
)

// A Gate accepts the writes of one node. It is safe for concurrent use. Its functions are those of coordinator.Settings.
type Gate struct {
	Planner  *plan.Planner
	Tokens   *tokens.Sealer
	Viewer   *view.Viewer
	Learner  *learn.Learner
	Replicas *replicas.Client
	Peers    *calls.Peers
	Merger   *conflict.Merger

	// SettleAfter is the limit settle_after.
	SettleAfter time.Duration
	Expiry      interface {
		DeadlineMs(ttl time.Duration) uint64
	}
	Timestamp     func() time.Time
	InHorizon     func(keyspace uint64, age time.Duration) bool
	Shortage      func() cluster.Shortage
	CheckMaxBytes func(cluster.Keyspace) error
}
