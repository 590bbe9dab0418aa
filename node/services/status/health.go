package status

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"dynamo/internal/slicesx"
	"dynamo/node/cluster"
	"dynamo/node/cluster/reporting"
	"dynamo/node/model/wire"
	"dynamo/node/schema"
)

// Health implements api.Cluster.
func (s *Reporter) Health(ctx context.Context) schema.ClusterHealth {
	var ids []string
	for _, m := range s.Members.View().Members {
		ids = append(ids, m.ID)
	}
	return reporting.CollectHealth(ctx, s.Transport, ids)
}

// ServeHealth handles a Health message by returning this node's report.
func (s *Reporter) ServeHealth() (wire.Message, error) {
	b, err := json.Marshal(s.healthReport())
	return &wire.HealthReply{Report: b}, err
}

// healthReport describes this node. CheckSynced, CanStop and Health all judge a member by this report, with
// reporting.WaitsFor.
func (s *Reporter) healthReport() schema.HealthReport {
	st, merges := s.lastStats.Get(s.isDiskSlow(), s.Store.Stats), s.Merger.Totals()
	r := schema.HealthReport{
		Release:     s.Release,
		Ready:       true,
		Remembers:   true,
		Disk:        schema.DiskHealth{DataBytes: uint64(st.DiskBytes), CorruptReads: st.Corrupt, CorruptPending: s.CorruptionStats().Pending},
		Hints:       []schema.HintsKept{},
		Quarantined: slices.AppendSeq([]string{}, maps.Keys(s.Merger.Quarantines())),
		Merges:      merges.MergeCounts(),
	}
	r.ClockSeconds = s.Clock.Offsets()[s.Self].Seconds()
	slices.Sort(r.Quarantined)
	r.CertificateWarnings = s.TLSWarnings()
	r.HorizonWarnings = s.Horizon.RateWarnings()
	r.ReusedContexts = s.ReusedContexts()
	if err := s.Readiness(); err != nil {
		r.Ready, r.Reason = false, err.Error()
	}
	s.reportBacklog(&r)
	r.TransferError, r.TransferNeedsSpace = s.TransferError()
	r.Unreachable = slices.DeleteFunc(cluster.IDs(s.Members.View().Members), func(id string) bool {
		return s.Members.Reachable(id) || s.Members.DiskHung(id)
	})
	r.Disk.Stalled = s.stallReason()
	if sp := s.Store.Space(); sp.Guarded {
		r.Disk.DiskSpace = &schema.DiskSpace{FreeBytes: sp.Free, WatermarkBytes: sp.Watermark, Full: sp.Full}
	}
	hints := s.hintStats()
	for _, id := range slices.Sorted(maps.Keys(hints)) {
		h := s.hintInfo(hints[id])
		r.Hints = append(r.Hints, schema.HintsKept{For: id, Count: h.Count, Bytes: h.Bytes, OldestSeconds: h.OldestSeconds})
	}
	var err error
	if r.Requests, err = s.RequestCounts(); err != nil {
		s.Logger.Warn("failed to read request metrics", "err", err)
	}
	return r
}

// CheckQuorum returns an error if too few nodes are responding for the R or W of some keyspace.
// Quorums are sloppy, so every node in the ring counts.
func (s *Reporter) CheckQuorum() error {
	v := s.Members.View()
	reached, placed := s.countOwners(v)
	for _, ks := range v.Keyspaces() {
		if need := max(ks.R, ks.W); reached < need {
			return fmt.Errorf("this node reaches %d of %d nodes, itself included; keyspace %s needs %d", reached, placed, ks.Name, need)
		}
	}
	return nil
}

// CheckMajority returns an error if fewer than half of the nodes in the ring are responding. Exactly half is enough,
// or the loss of one of two equal zones would leave no node ready.
func (s *Reporter) CheckMajority() error {
	if reached, placed := s.countOwners(s.Members.View()); 2*reached < placed {
		return fmt.Errorf("this node reaches %d of %d nodes, itself included; quorum=majority needs half of them", reached, placed)
	}
	return nil
}

// CheckRefilled returns an error while running members refill this node. A tool that replaces machines goes on to the
// next one as soon as its load balancer accepts this one.
func (s *Reporter) CheckRefilled(ctx context.Context) error {
	lacks := s.Backlog()
	sources := lacks.FillingFrom(s.isRunningSource)
	hasLostData := lacks.Refilling() || lacks.IsUnverified() || lacks.LostVotes()
	if !hasLostData || len(sources) == 0 {
		return nil
	}
	// As in CheckSynced, concurrent calls share one round of messages.
	_, err, _ := s.syncedRounds.Do("refilled", func() (any, error) {
		if s.areOthersFilling(context.WithoutCancel(ctx)) {
			return nil, nil // the balancer would be left without a node
		}
		return nil, fmt.Errorf("this node is being refilled from %s", strings.Join(sources, ", "))
	})
	return err
}

// areOthersFilling reports whether all other running owners of partitions say that they are being filled.
func (s *Reporter) areOthersFilling(ctx context.Context) bool {
	v := s.Members.View()
	others := slicesx.Filter(cluster.IDs(v.Members), func(id string) bool {
		return id != s.Self && v.Placed(id) && s.isRunningSource(id)
	})
	return slicesx.All(reporting.CollectHealth(ctx, s.Transport, others).Nodes, func(n schema.NodeHealth) bool {
		return n.HealthReport != nil && len(n.FillingFrom) > 0
	})
}

// countOwners counts the members that own partitions, and those of them that are responding.
func (s *Reporter) countOwners(v *cluster.View) (reached, placed int) {
	for _, m := range v.Members {
		if v.Placed(m.ID) {
			placed++
			if s.answers(m.ID) {
				reached++
			}
		}
	}
	return reached, placed
}
