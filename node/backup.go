package node

import (
	"dynamo/node/api"
	"dynamo/node/internal/backup"
)

func (n *Node) openBackup() error {
	n.backup = &backup.Service{
		Self:       n.o.ID,
		File:       n.o.Cluster,
		State:      n.state,
		Store:      n.store,
		Transport:  n.transport,
		Flights:    n.inflight,
		Format:     n.format,
		Keyspaces:  n.Keyspaces(),
		Resolvers:  n.resolvers,
		Merger:     n.merger,
		Throttle:   n.repairer.Throttle(),
		Recovering: n.Unsure,
		Unfetched:  n.repairer.Unfetched,
		Ready:      n.readiness,
		ReclaimMs:  n.clock.ReclaimMs,
		ClusterNow: n.clock.Now,
	}
	return nil
}

// Backups returns the service behind the backup routes, for programs that serve the API themselves.
func (n *Node) Backups() api.Backups { return n.backup }

func (c collector) backups(m sink) {
	v := c.n.state.View()
	for _, ks := range v.Keyspaces() {
		m.gauge("backup_last_success_timestamp_seconds", "Start of the keyspace's last complete backup; 0 if there was none.",
			float64(max(v.LastBackup(ks).Unix(), 0)), "keyspace", ks.Name)
	}
}
