// Package view computes what clients see of a key: the merged value of its siblings, its ETag and its context. Reads,
// watches, listings, conditions and the responses to writes all use it. Start with show.go.
package view

import (
	"log/slog"
	"time"

	"dynamo/node/merging/conflict"
	"dynamo/node/replication/coordinator/internal/calls"
	"dynamo/node/replication/coordinator/internal/hosts"
	"dynamo/node/replication/coordinator/internal/stats"
	"dynamo/node/replication/coordinator/internal/tokens"
)

// A Viewer computes the views of one node. It is safe for concurrent use.
type Viewer struct {
	Merger *conflict.Merger
	Tokens *tokens.Sealer
	Stats  *stats.Counters
	Now    func() time.Time
	Logger *slog.Logger

	// Checkpoints are requested from the node that Hosts chooses.
	Hosts *hosts.Chooser
	Peers *calls.Peers
	Work  *calls.WorkGroup

	checkpoints  checkpointCalls
	failedMerges failedMerges
}
