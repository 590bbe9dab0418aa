package node

import (
	"dynamo/node/internal/assembly/metrics"
	"dynamo/node/internal/requests/status"
	"dynamo/node/jobs"
	"dynamo/node/schema"
)

func (n *Node) openStatus() error {
	n.status = &status.Reporter{
		Self:              n.opts.ID,
		File:              n.opts.Cluster,
		Members:           n.state,
		Store:             n.store,
		Merger:            n.merger,
		Repair:            n.repairer,
		Locator:           n.coordinator,
		Transport:         n.transport,
		Clock:             n.clock,
		UnreachableReason: n.unreachableReason,
		Readiness:         n.Readiness,
		Format:            n.format.Info,
		CorruptionStats:   n.corruptionRepairer.Stats,
		ModuleBacklog:     n.resolvers.ModuleBacklog,
		RequestCounts:     n.requestCounts,
		AdmissionWarnings: n.admission.Warnings,
		IgnoredSettings:   n.reloader.IgnoredSettings,
		Logger:            n.log,
	}
	return nil
}

func (n *Node) requestCounts() (schema.RequestCounts, error) {
	if n.api == nil {
		return schema.RequestCounts{}, nil
	}
	return metrics.CountRequests(n.api.RequestMetrics())
}

func (n *Node) metricSources() metrics.Sources {
	return metrics.Sources{
		Self:            n.opts.ID,
		Store:           n.store,
		Members:         n.state,
		Merger:          n.merger,
		Census:          n.counter,
		Certificates:    n.tls.Certificates,
		Issuers:         n.grants.Status,
		PeerStats:       n.network.Stats,
		RepairStats:     n.repairer.Stats,
		CorruptionStats: n.corruptionRepairer.Stats,
		VoteStats:       n.coordinator.VoteStats,
		MergeStats:      n.coordinator.MergeStats,
		Forks:           n.repairer.Forks,
		ClockOffsets:    n.clock.Offsets,
		Started:         n.isReady,
		Readiness:       n.Readiness,
		Jobs: func() []map[string]jobs.State {
			return []map[string]jobs.State{n.jobs.States(), n.repairer.Stats().Jobs, n.mover.Jobs()}
		},
	}
}
