package replicas

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator/internal/calls"
	"dynamo/node/replication/replica"
)

// localReplica is this node's own replica.
type localReplica interface {
	ReadHashed(t wire.Target, hints bool) (causal.Object, causal.Hash, error)
	AwaitDurable(ctx context.Context, t wire.Target, hints bool) error
	KeyCompleteness(t wire.Target) replica.Completeness
	History(m *wire.History) (*wire.HistoryReply, error)
	Receipts(m *wire.Receipts) (*wire.ReceiptsReply, error)
	Write(ctx context.Context, writes []replica.Write, onSync func(error)) []replica.Result
}

// Settings are the dependencies of a Client; see coordinator.Settings.
type Settings struct {
	Local    localReplica
	Flights  *replica.InflightTracker
	Stale    func(node string, t wire.Target, o causal.Object, generation uint64)
	Silent   func(node string) bool
	DiskHung func() error
	// RetryWindow is the result of Log.RetryWindow.
	RetryWindow time.Duration
	Logger      *slog.Logger
}

// Client sends the requests of one coordinator to the replicas. It is safe for concurrent use.
type Client struct {
	settings Settings
	work     *calls.WorkGroup
	peers    *calls.Peers
	// readCount numbers the reads, so that they can take turns among the replicas.
	readCount atomic.Uint64
}

// New returns a Client whose background work ends with that of peers.
func New(s Settings, peers *calls.Peers) *Client {
	return &Client{settings: s, work: peers.Work, peers: peers}
}

func (c *Client) isDiskHung() bool { return c.settings.DiskHung != nil && c.settings.DiskHung() != nil }
