package node

import (
	"fmt"
	"slices"

	"dynamo/node/config"
)

// warnIgnoredSettings logs the settings of a reloaded cluster file that are not in effect, and keeps
// them for the cluster status.
func (n *Node) warnIgnoredSettings(c *config.Cluster) {
	const restart, fixed = "needs a restart", "is fixed at bootstrap; restore it before the next restart"
	running := n.o.Cluster
	self, _ := c.Node(n.o.ID)
	var ignored []string
	for _, s := range []struct {
		name, reason string
		changed      bool
	}{
		{"cluster", fixed, c.Name != running.Name},
		{"partitions", fixed, c.Partitions != running.Partitions},
		{"replication", restart, c.Replication != running.Replication},
		{"limits", restart, c.Limits != running.Limits},
		{"cluster_id", restart, c.ID != running.ID},
		{"secret", restart, c.HasSecret() != running.HasSecret()},
		{"tls", restart, c.TLS != running.TLS},
		{"cors_origins", restart, !slices.Equal(c.CORSOrigins, running.CORSOrigins)},
		{"allowed_hosts", restart, !slices.Equal(c.AllowedHosts, running.AllowedHosts)},
		{"listen", restart, self.Listen != n.self.Listen},
		{"data", restart, self.Data != n.self.Data},
	} {
		if s.changed {
			n.log.Warn("changed setting in the cluster file is ignored", "setting", s.name, "reason", s.reason)
			ignored = append(ignored, s.name+" "+s.reason)
		}
	}
	n.notReloaded.Store(&ignored)
	n.state.WarnDifferences(c)
	n.resolvers.WarnDifferences(c.Keyspaces)
}

// ignoredSettings returns a warning for each setting that was not in effect when the node last read
// its cluster file, and still is not.
func (n *Node) ignoredSettings() []string {
	out := slices.Concat(n.state.IgnoredSettings(), n.resolvers.IgnoredSettings())
	if more := n.notReloaded.Load(); more != nil {
		out = append(out, *more...)
	}
	for i, text := range out {
		out[i] = fmt.Sprintf("ignored setting in the cluster file of %s: %s", n.o.ID, text)
	}
	return out
}
