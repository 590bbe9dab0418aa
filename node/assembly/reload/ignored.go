package reload

import (
	"fmt"
	"slices"

	"dynamo/internal/logrepeat"
	"dynamo/node/config"
)

// warnIgnoredSettings logs the settings of a reloaded cluster file that are not in effect, and keeps
// them for the cluster status.
func (r *Reloader) warnIgnoredSettings(c *config.Cluster) {
	const restart, fixed = "needs a restart", "is fixed at bootstrap; restore it before the next restart"
	running := r.opts.File
	self, _ := c.Node(r.opts.Self.ID)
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
		{"bootstrap", restart, c.Bootstrap != running.Bootstrap},
		{"auto_join", restart, c.AutoJoin != running.AutoJoin},
		{"seed", restart, c.Seed != running.Seed},
		{"secret", restart, c.HasSecret() != running.HasSecret()},
		{"tls", restart, c.TLS != running.TLS},
		{"cors_origins", restart, !slices.Equal(c.CORSOrigins, running.CORSOrigins)},
		{"public_metrics", restart, c.PublicMetrics != running.PublicMetrics},
		{"allowed_hosts", restart, !slices.Equal(c.AllowedHosts, running.AllowedHosts)},
		{"listen", restart, self.Listen != r.opts.Self.Listen},
		{"data", restart, self.Data != r.opts.Self.Data},
	} {
		if s.changed {
			logrepeat.Always(r.opts.Logger).Warn("changed setting in the cluster file is ignored", "setting", s.name, "reason", s.reason)
			ignored = append(ignored, s.name+" "+s.reason)
		}
	}
	r.ignored.Store(&ignored)
	r.opts.Metadata.WarnDifferences(c)
	r.opts.Resolvers.WarnDifferences(c.Keyspaces)
}

// IgnoredSettings returns a warning for each setting that was not in effect when the node last read
// its cluster file, and still is not.
func (r *Reloader) IgnoredSettings() []string {
	out := slices.Concat(r.opts.Metadata.IgnoredSettings(), r.opts.Resolvers.IgnoredSettings())
	if more := r.ignored.Load(); more != nil {
		out = append(out, *more...)
	}
	for i, text := range out {
		out[i] = fmt.Sprintf("ignored setting in the cluster file of %s: %s", r.opts.Self.ID, text)
	}
	return out
}
