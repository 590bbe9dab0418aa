package api

import (
	"context"
	"slices"
	"strings"

	"github.com/valyala/fasthttp"

	"dynamo/node/config"
	"dynamo/node/schema"
)

// Cluster provides this node's view of the members and the ring.
type Cluster interface {
	Info() schema.ClusterInfo
	Ring() schema.RingInfo
	Locate(keyspace string, key []byte) (schema.Location, error)
	// Health queries every member.
	Health(ctx context.Context) schema.ClusterHealth
	// CheckSynced returns why this node is not synced, or nil.
	CheckSynced(ctx context.Context) error
	// CanStop judges whether the cluster can do without a member.
	CanStop(ctx context.Context, q schema.StopQuery) (schema.StopVerdict, error)
	// AcceptLoss clears the warning about partitions that were refilled from unfilled copies.
	AcceptLoss(ctx context.Context) error
	// Census returns cluster-wide counts by keyspace name, or nil if they are unavailable.
	Census(ctx context.Context) map[string]schema.KeyspaceCounts
}

// maxResumeBytes is more than the length of any ID of a wipe check.
const maxResumeBytes = 64

func (s *Server) clusterRoutes() []resource {
	return []resource{
		{pattern: "/v1/cluster", endpoints: []endpoint{{method: get, role: config.RoleRead, handle: s.showCluster}}},
		{pattern: "/v1/cluster/health", endpoints: []endpoint{{method: get, role: config.RoleRead, handle: s.showHealth}}},
		{pattern: "/v1/cluster/usage", endpoints: []endpoint{{method: get, role: config.RoleRead, handle: s.showUsage}}},
		{pattern: "/v1/cluster/can-stop", endpoints: []endpoint{{method: get, role: config.RoleRead, params: []string{"node", "wipe", "resume", "timeout"}, wait: waitLong, handle: s.canStop}}},
		{pattern: "/v1/cluster/accept-loss", endpoints: []endpoint{{method: post, role: config.RoleAdmin, isWrite: true, isChange: true, handle: s.acceptLoss}}},
		{pattern: "/v1/cluster/ring", endpoints: []endpoint{{method: get, role: config.RoleRead, params: []string{"keyspace", "key"}, handle: s.showRing}}},
	}
}

// showCluster handles GET /v1/cluster. It omits keyspaces that the token does not cover.
func (s *Server) showCluster(c *request) error {
	info := s.opts.Cluster.Info()
	isHidden := func(keyspace string) bool { return !c.caller.covers(keyspace) }
	info.Horizons = slices.DeleteFunc(info.Horizons, func(h schema.KeyspaceHorizon) bool { return isHidden(h.Keyspace) })
	info.Warnings = slices.DeleteFunc(info.Warnings, func(w string) bool { return slices.ContainsFunc(keyspacesOfWarning(w), isHidden) })
	if c.caller.allows(config.RoleAdmin, "") == nil {
		info.File = s.opts.ClusterFile
	}
	return c.respondJSON(fasthttp.StatusOK, info)
}

// keyspacesOfWarning returns the keyspaces that a warning is about. It names them as "keyspace a" or as
// "(keyspaces: a, b)".
func keyspacesOfWarning(warning string) []string {
	if _, rest, ok := strings.Cut(warning, "(keyspaces: "); ok {
		list, _, _ := strings.Cut(rest, ")")
		return strings.Split(list, ", ")
	}
	if _, rest, ok := strings.Cut(warning, "keyspace "); ok {
		name, _, _ := strings.Cut(rest, " ")
		return []string{strings.Trim(name, `":,;`)}
	}
	return nil
}

// showHealth handles GET /v1/cluster/health. It omits keyspaces that the token does not cover.
func (s *Server) showHealth(c *request) error {
	h := s.opts.Cluster.Health(c.context)
	isHidden := func(keyspace string) bool { return !c.caller.covers(keyspace) }
	for _, n := range h.Nodes {
		if n.HealthReport != nil {
			n.Quarantined = slices.DeleteFunc(n.Quarantined, isHidden)
			n.ReusedContexts = slices.DeleteFunc(n.ReusedContexts, isHidden)
		}
	}
	return c.respondJSON(fasthttp.StatusOK, h)
}

// canStop handles GET /v1/cluster/can-stop.
func (s *Server) canStop(c *request) error {
	var q schema.StopQuery
	var err error
	q.Node, _ = c.query.get("node")
	q.Resume, _ = c.query.get("resume")
	q.Wipe, err = c.query.boolean("wipe", false)
	switch {
	case err != nil:
		return err
	case q.Node == "":
		return badRequest("node must name the member that is to stop")
	case q.Resume != "" && !q.Wipe:
		return badRequest("resume needs wipe=true")
	case len(q.Resume) > maxResumeBytes:
		return badRequest("resume must be the field resume of an earlier answer")
	}
	if err := c.caller.allowsAllKeyspaces(); err != nil { // the reasons name keyspaces and keys
		return err
	}
	verdict, err := s.opts.Cluster.CanStop(c.context, q)
	if err != nil {
		return err
	}
	return c.respondJSON(fasthttp.StatusOK, verdict)
}

// acceptLoss handles POST /v1/cluster/accept-loss.
func (s *Server) acceptLoss(c *request) error {
	if err := s.opts.Cluster.AcceptLoss(c.context); err != nil {
		return err
	}
	c.http.Response.SetStatusCode(fasthttp.StatusNoContent)
	return nil
}

// showRing handles GET /v1/cluster/ring. It returns the replicas of all partitions or of one key.
func (s *Server) showRing(c *request) error {
	keyspace, hasKeyspace := c.query.get("keyspace")
	key, hasKey := c.query.get("key")
	switch {
	case !hasKeyspace && !hasKey:
		return c.respondJSON(fasthttp.StatusOK, s.opts.Cluster.Ring())
	case !hasKeyspace || !hasKey:
		return badRequest("keyspace and key must be given together")
	}
	if err := checkKey([]byte(key), s.opts.Limits.MaxKeyBytes); err != nil {
		return err
	}
	if err := c.caller.allows(c.endpoint.role, keyspace); err != nil {
		return err
	}
	l, err := s.opts.Cluster.Locate(keyspace, []byte(key))
	if err != nil {
		return err
	}
	return c.respondJSON(fasthttp.StatusOK, l)
}
