// Package learn finds out what a write must know about its key before it is stored: this node's copy, the versions that
// its client has seen, and the receipt of an earlier attempt. needs.go decides what to ask, and learn.go asks.
package learn

import (
	"context"
	"log/slog"

	"dynamo/node/merging/conflict"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator/internal/calls"
	"dynamo/node/replication/coordinator/internal/replicas"
	"dynamo/node/storage/store"
)

// Local is this node's own replica.
type Local interface {
	ReadHashed(t wire.Target, hints bool) (causal.Object, causal.Hash, error)
	Receipts(m *wire.Receipts) (*wire.ReceiptsReply, error)
	Apply(ctx context.Context, t wire.Target, o causal.Object, hintFor string, d store.Durability) error
}

// A Learner reads keys for the writes of one node. It is safe for concurrent use.
type Learner struct {
	Local    Local
	Replicas *replicas.Client
	Peers    *calls.Peers
	Merger   *conflict.Merger
	Logger   *slog.Logger
}
