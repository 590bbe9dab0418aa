// Package status describes a node and its cluster to operators. A [Reporter] builds the documents
// of the cluster routes (info.go), health reports (health.go), the probe of one node (synced.go),
// the check before a member stops (canstop.go) and warnings (warnings.go).
package status

import (
	"context"
	"log/slog"
	"time"

	"golang.org/x/sync/singleflight"

	"dynamo/node/cluster"
	"dynamo/node/cluster/diskwatch"
	"dynamo/node/cluster/peer"
	"dynamo/node/config"
	"dynamo/node/merging/conflict"
	"dynamo/node/model/backlog"
	"dynamo/node/model/clock"
	"dynamo/node/replication/repair"
	"dynamo/node/schema"
	"dynamo/node/storage/store"
)

// Reporter implements api.Cluster. All exported fields but Aside and UnreachableReason are required.
type Reporter struct {
	Self      string
	Release   string
	File      *config.Cluster
	Members   Members
	Store     Store
	Merger    Merger
	Locator   Locator
	Horizon   Horizon
	Transport peer.Transport
	Clock     *clock.Clock
	// Aside, if set, returns the member that has handed over its queues because it is slow, or "".
	Aside func() string
	// UnreachableReason explains why other machines cannot reach this node.
	UnreachableReason string

	// Readiness returns the error that /readyz reports, or nil.
	Readiness         func() error
	Format            func() schema.FormatInfo
	CorruptionStats   func() repair.CorruptionStats
	Backlog           func() backlog.Backlog
	TransferError     func() (reason, fullDisk string)
	ChangeWarnings    func() []string
	ReusedContexts    func() []string
	StartRepair       func()
	HasSwept          func() bool
	RequestCounts     func() (schema.RequestCounts, error)
	AdmissionWarnings func() []string
	IgnoredSettings   func() []string
	TLSWarnings       func() []string
	IssuerWarnings    func() []string
	EngineWarnings    func(*cluster.View) []string
	Logger            *slog.Logger

	syncedRounds singleflight.Group
	// These keep the reports from waiting for a disk that hangs.
	lastStats   diskwatch.LastKnown[store.Stats]
	lastHints   diskwatch.LastKnown[map[string]store.HintStat]
	lastDamage  diskwatch.LastKnown[[]string]
	lastEngines diskwatch.LastKnown[[]string]
}

func (s *Reporter) isDiskSlow() bool { return s.Store.Slow() != nil }

func (s *Reporter) hintStats() map[string]store.HintStat {
	return s.lastHints.Get(s.isDiskSlow(), s.Store.HintStats)
}

// answers reports whether a member's process is running and connected, even if its disk hangs. Readiness counts
// such a member, or a stall of all disks would leave no node ready.
func (s *Reporter) answers(id string) bool { return s.Members.Responding(id) || s.Members.DiskHung(id) }

// Members is the node's view of the cluster.
type Members interface {
	View() *cluster.View
	Reachable(id string) bool
	Responding(id string) bool
	DiskHung(id string) bool
	AnsweredWithin(id string, d time.Duration) bool
	Distance(id string) time.Duration
	Observe(id string, err error)
	AcceptLoss(ctx context.Context) error
}

// Store provides the condition of the local database.
type Store interface {
	Stats() store.Stats
	HintStats() map[string]store.HintStat
	Space() store.SpaceStats
	Stalled() error
	Slow() error
	Repaired() bool
	CountLost(keyspace uint64) (int, error)
}

// Merger provides the statistics and states of resolvers.
type Merger interface {
	Totals() conflict.Totals
	Quarantines() map[string]conflict.Quarantine
	Quarantined(p conflict.Policy) *conflict.Quarantine
}

// Horizon tells how much history the cluster has.
type Horizon interface {
	Keyspaces() []schema.KeyspaceHorizon
	Warnings() []string
	// RateWarnings returns those warnings that only this node can give.
	RateWarnings() []string
}

// Locator finds the replicas of a key.
type Locator interface {
	Locate(keyspace string, key []byte) (schema.Location, error)
}
