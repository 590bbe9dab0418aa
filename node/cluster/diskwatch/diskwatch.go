// Package diskwatch makes a node whose disk hangs look like one that is down. Its process still answers gossip and
// accepts connections, so the other nodes would keep choosing it to coordinate writes.
//
// The node stops serving in three steps:
//
//	step       when                                         the node refuses
//	---------  -------------------------------------------  -------------------------------------------------
//	hung       a disk operation has run for a second        probes, and requests that change something
//	sidelined  the disk is slow (see [store.Store.Slow]),   all requests of other nodes, except those that
//	           and a majority of the members is healthy     need no disk
//	withdrawn  sidelined, and slow for withdrawAfter        also those of clients, and /readyz?quorum=majority
//
// A node that gets such a refusal takes the member for unreachable until it answers a probe. So no path of a
// request needs a rule of its own.
//
// Disks that share a host or a storage network stall together. No majority is healthy then, so all nodes keep
// serving reads, and take writes whenever their disks do.
package diskwatch

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"dynamo/internal/slicesx"
	"dynamo/node/base/jobs"
	"dynamo/node/cluster"
	"dynamo/node/cluster/peer"
	"dynamo/node/cluster/reporting"
	"dynamo/node/model/quorum"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/schema"
	"dynamo/node/storage/store"
)

const (
	// probeInterval is the pause between two probes of a healthy disk, and slowProbeInterval of a slow one.
	probeInterval     = time.Second
	slowProbeInterval = 100 * time.Millisecond
	// surveyInterval is how often a node with a slow disk asks for the health of the members.
	surveyInterval = 500 * time.Millisecond
	// withdrawAfter exceeds probeInterval, so that idle members have noticed a stall of all disks by then.
	withdrawAfter = 1500 * time.Millisecond
)

// Disk is the part of [store.Store] that times the disk.
type Disk interface {
	Hung() error
	Slow() error
	BecomesSlow() <-chan struct{}
	ProbeDisk()
}

// Monitor decides which requests a node refuses because of its disk. All exported fields are required.
// Its methods other than RunProbes and RunSurveys never block.
type Monitor struct {
	Self   string
	Disk   Disk
	Logger *slog.Logger

	// hasMajority is the result of the last survey, and hasLasted is set after withdrawAfter. Both are cleared
	// soon after the disk has recovered.
	hasMajority, hasLasted atomic.Bool
}

// RunProbes probes the disk until ctx is done.
func (m *Monitor) RunProbes(ctx context.Context) {
	timer := time.NewTimer(probeInterval)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		case <-m.Disk.BecomesSlow():
			if !jobs.Pause(ctx, slowProbeInterval) {
				return
			}
		}
		m.Disk.ProbeDisk()
		timer.Reset(probeInterval)
	}
}

// RunSurveys finds out whether the cluster can do without this node whenever its disk is slow, until ctx is done.
func (m *Monitor) RunSurveys(ctx context.Context, view func() *cluster.View, t peer.Transport) {
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-m.Disk.BecomesSlow():
			m.surveyWhileSlow(ctx, view, t)
		}
	}
}

func (m *Monitor) surveyWhileSlow(ctx context.Context, view func() *cluster.View, t peer.Transport) {
	m.Logger.Warn("the disk hangs: other nodes take over while a majority of them is healthy", "reason", m.Disk.Slow())
	defer m.hasMajority.Store(false)
	defer m.hasLasted.Store(false)
	lasted := time.NewTimer(withdrawAfter)
	defer lasted.Stop()
	for m.Disk.Slow() != nil {
		// Only a survey that begins after withdrawAfter may withdraw the node.
		hasLasted := m.hasLasted.Load()
		select {
		case <-lasted.C:
			hasLasted = true
		default:
		}
		m.hasMajority.Store(m.isMajorityHealthy(ctx, view(), t))
		m.hasLasted.Store(hasLasted)
		if !jobs.Pause(ctx, surveyInterval) {
			return
		}
	}
	m.Logger.Warn("the disk has recovered")
}

// isMajorityHealthy reports whether more than half of the members that own partitions take writes, without this node.
func (m *Monitor) isMajorityHealthy(ctx context.Context, v *cluster.View, t peer.Transport) bool {
	owners := slicesx.Filter(cluster.IDs(v.Members), v.Placed)
	others := slicesx.Except(owners, m.Self)
	healthy := slices.DeleteFunc(reporting.CollectHealth(ctx, t, others).Nodes, func(n schema.NodeHealth) bool {
		return n.HealthReport == nil || !n.Ready || n.Disk.Stalled != "" || reporting.DiskFull(n)
	})
	return len(healthy) >= quorum.Majority(len(owners))
}

// Hung returns a not_ready error while the node is hung or sidelined. It must then change nothing.
func (m *Monitor) Hung() error {
	if err := m.Disk.Hung(); err != nil {
		return m.refusal(err)
	}
	return m.sidelined()
}

func (m *Monitor) sidelined() error {
	if !m.hasMajority.Load() {
		return nil
	}
	return m.refusal(m.Disk.Slow())
}

// Withdrawn returns a not_ready error while clients must use another node.
func (m *Monitor) Withdrawn() error {
	if !m.hasLasted.Load() {
		return nil
	}
	return m.sidelined()
}

// BecomesSlow returns a channel that is closed once Hung or Withdrawn may return an error.
func (m *Monitor) BecomesSlow() <-chan struct{} { return m.Disk.BecomesSlow() }

// Admit returns an error if the node must refuse a request of another node.
func (m *Monitor) Admit(request wire.Message) error {
	switch request := request.(type) {
	case *wire.Health, *wire.Claim, *wire.Clock, *wire.TrustedTime, *wire.FenceGet, *wire.QueueNotice:
		return nil // these need no disk
	case *wire.Change, *wire.Mint, *wire.Runs:
		// The coordinator calls Hung, once it knows that the request is no duplicate of one that it has claimed.
		return nil
	case *wire.Read:
		if !isProbe(request) {
			return m.sidelined()
		}
	case *wire.ReadMany, *wire.Keys, *wire.Poll, *wire.Inspect, *wire.History, *wire.HistoryBatch, *wire.Pasts,
		*wire.Receipts, *wire.ReceiptsCheck, *wire.ModuleGet, *wire.BackupRead, *wire.Census, *wire.Usage:
		return m.sidelined()
	}
	return m.Hung()
}

// Probe returns the request that checks whether a member serves requests. It reads a key of no keyspace.
func Probe() wire.Message { return &wire.Read{Target: wire.Target{Key: []byte{0}}} }

func isProbe(m *wire.Read) bool { return m.Keyspace == "" }

// refusalPrefix begins the detail of a node's refusal. Other nodes parse it, so it must not change.
func refusalPrefix(node string) string { return "the disk of node " + node + " hangs: " }

// refusal converts an error of the Disk, which may be nil.
func (m *Monitor) refusal(err error) error {
	if err == nil {
		return nil
	}
	reason := err.Error()
	if stall, ok := errors.AsType[*store.StallError](err); ok {
		reason = stall.Reason
	}
	return &problem.Error{Code: problem.NotReady, Detail: refusalPrefix(m.Self) + reason + "; use another node", Retryable: true}
}

// IsRefusal reports whether a node has answered with err because its own disk hangs.
func IsRefusal(node string, err error) bool {
	e, ok := errors.AsType[*problem.Error](err)
	return ok && e.Code == problem.NotReady && strings.HasPrefix(e.Detail, refusalPrefix(node))
}
