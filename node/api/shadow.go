package api

import (
	"fmt"
	"slices"
	"strings"

	"github.com/valyala/fasthttp"

	"dynamo/node/config"
	"dynamo/node/problem"
	"dynamo/node/schema"
)

// candidate is a request body that names an uploaded resolver version.
type candidate struct {
	SHA256 string `json:"sha256"`
}

// shadowRoutes returns the routes for testing a resolver version before it is activated.
func (s *Server) shadowRoutes() []resource {
	return []resource{
		{pattern: "/v1/keyspaces/{keyspace}/resolver/shadow", endpoints: []endpoint{
			{method: get, role: config.RoleAdmin, params: []string{"timeout"}, wait: waitLong, handle: s.showShadow},
			{method: post, role: config.RoleAdmin, params: []string{"timeout"}, body: bodyJSON, wait: waitLong, isChange: true, handle: s.startShadow},
			{method: del, role: config.RoleAdmin, params: []string{"timeout"}, wait: waitLong, isChange: true, handle: s.stopShadow},
		}},
		{pattern: "/v1/keyspaces/{keyspace}/resolver/promote", endpoints: []endpoint{
			{
				method: post, role: config.RoleAdmin, params: []string{"timeout", "check", "siblings"}, body: bodyJSON, wait: waitLong,
				isWrite: true, isChange: true, handle: s.promoteResolver,
			},
		}},
	}
}

// checkCandidate returns an error if the caller may not use the version with this hash. All keyspaces share one store
// of modules, and each reader of a merged value learns a hash. So a token that is restricted to some keyspaces may
// name only the versions of the request's keyspace. The error does not tell whether another keyspace has the version.
func (c *request) checkCandidate(sha256 string) error {
	if sha256 == "" || c.caller.allowsAllKeyspaces() == nil {
		return nil
	}
	st, err := c.server.opts.Resolvers.Status(c.keyspace)
	if err != nil {
		return err
	}
	sha256 = strings.ToLower(sha256)
	wasActive := slices.ContainsFunc(st.History, func(v schema.ResolverVersion) bool { return v.SHA256 == sha256 })
	isCandidate := slices.ContainsFunc(st.Candidates, func(v schema.ResolverCandidate) bool { return v.SHA256 == sha256 })
	if wasActive || isCandidate || st.Shadow == sha256 {
		return nil
	}
	return &problem.Error{Code: problem.NotFound, Detail: fmt.Sprintf(
		`keyspace %s has no resolver version or candidate %.64q: upload it to this keyspace with "--no-activate" (in the API, activate=false)`, c.keyspace, sha256)}
}

// startShadow handles POST /v1/keyspaces/{keyspace}/resolver/shadow.
func (s *Server) startShadow(c *request) error {
	var body candidate
	if err := c.decode(&body); err != nil {
		return err
	}
	if err := c.checkCandidate(body.SHA256); err != nil {
		return err
	}
	res, err := s.opts.Resolvers.Shadow(c.context, c.keyspace, body.SHA256)
	c.auditModule(res.SHA256)
	if err != nil {
		return err
	}
	return c.respondJSON(fasthttp.StatusOK, res)
}

// showShadow handles GET /v1/keyspaces/{keyspace}/resolver/shadow.
func (s *Server) showShadow(c *request) error {
	res, err := s.opts.Resolvers.ShadowStatus(c.context, c.keyspace)
	if err != nil {
		return err
	}
	return c.respondJSON(fasthttp.StatusOK, res)
}

// stopShadow handles DELETE /v1/keyspaces/{keyspace}/resolver/shadow.
func (s *Server) stopShadow(c *request) error {
	return c.noContent(s.opts.Resolvers.StopShadow(c.context, c.keyspace))
}

// promoteResolver handles POST /v1/keyspaces/{keyspace}/resolver/promote. Without a body, it promotes
// the version that runs in shadow mode.
func (s *Server) promoteResolver(c *request) error {
	var body candidate
	if len(c.body) > 0 {
		if err := c.decode(&body); err != nil {
			return err
		}
	}
	check, err := c.query.checkMode()
	if err != nil {
		return err
	}
	if err := c.checkCandidate(body.SHA256); err != nil {
		return err
	}
	remedy, err := c.query.activationRemedy()
	if err != nil {
		return err
	}
	up, err := s.opts.Resolvers.Promote(c.context, c.keyspace, body.SHA256, check, remedy)
	c.auditModule(up.SHA256)
	if err != nil {
		return err
	}
	return c.respondJSON(fasthttp.StatusOK, up)
}
