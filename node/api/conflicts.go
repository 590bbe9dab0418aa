package api

import (
	"github.com/valyala/fasthttp"

	"dynamo/node/api/httptext"
	"dynamo/node/config"
	"dynamo/node/schema"
	"dynamo/node/services/listing"
)

func (s *Server) conflictRoutes() []resource {
	return []resource{
		{pattern: "/v1/explain/{keyspace}/{key}", endpoints: []endpoint{{method: get, role: config.RoleRead, params: []string{"key", "timeout"}, handle: s.explain}}},
		{pattern: "/v1/conflicts/{keyspace}", endpoints: []endpoint{
			{method: get, role: config.RoleRead, params: []string{"timeout", "after", "limit", "unmerged", "known"}, wait: waitLong, handle: s.listConflicts},
		}},
	}
}

// listConflicts handles GET /v1/conflicts/{keyspace}.
func (s *Server) listConflicts(c *request) error {
	r := listing.ConflictRequest{Keyspace: c.keyspace, Memory: &c.memory.response}
	var err error
	if r.Limit, err = c.query.number("limit", defaultListKeys, 1, maxListKeys); err != nil {
		return err
	}
	if r.Unmerged, err = c.query.boolean("unmerged", false); err != nil {
		return err
	}
	if r.Known, err = c.query.boolean("known", false); err != nil {
		return err
	}
	after, _ := c.query.get("after")
	if r.After = httptext.DecodeCursor(after); len(r.After) > s.opts.Limits.MaxKeyBytes {
		return badKey("after has %d bytes; the limit is %d (max_key_bytes)", len(r.After), s.opts.Limits.MaxKeyBytes)
	}
	page, err := s.opts.KV.Conflicts(c.context, r)
	if err != nil {
		return err
	}
	out := schema.ConflictList{Conflicts: make([]schema.ListedConflict, len(page.Entries)), Unheard: page.Unheard}
	now := s.opts.Now()
	for i, e := range page.Entries {
		l := schema.ListedConflict{ListedKey: listedKey(e.Key), Count: e.Count, Why: e.Why, Detail: e.Detail, Merged: e.Merged}
		if !e.Since.IsZero() {
			l.Since, l.AgeSeconds = &e.Since, max(0, now.Sub(e.Since).Seconds())
		}
		out.Conflicts[i] = l
	}
	if page.Next != nil {
		cursor := httptext.EncodeCursor(page.Next)
		out.Next = &cursor
	}
	return c.respondJSON(fasthttp.StatusOK, out)
}

// maxConcurrentExplains is the number of explanations that together take the whole memory budget.
const maxConcurrentExplains = 16

// explain handles GET /v1/explain/{keyspace}/{key}.
func (s *Server) explain(c *request) error {
	// Explain loads all siblings from all replicas at once, and does not say how large they were.
	if err := c.growResponse(int(s.opts.Limits.MaxInflightBytes / maxConcurrentExplains)); err != nil {
		return err
	}
	e, err := s.opts.KV.Explain(c.context, c.keyspace, c.key)
	if err != nil {
		return err
	}
	// Only administrators may see Changes, which include overwritten and deleted values that GET does
	// not return. They could already obtain those by uploading a resolver.
	if e.Changes != nil && c.caller.allows(config.RoleAdmin, c.keyspace) != nil {
		e.Changes, e.ChangesHidden = nil, true
	}
	return c.respondJSON(fasthttp.StatusOK, e)
}
