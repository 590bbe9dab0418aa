package api

import (
	"slices"
	"time"

	"github.com/valyala/fasthttp"

	"dynamo/node/api/grants"
	"dynamo/node/config"
)

// identity is the response of GET /v1/whoami.
type identity struct {
	// Name is that of a static token, or the subject of a signed one.
	Name string `json:"name"`
	// Role is the highest one, if the token has grants.
	Role config.Role `json:"role"`
	// Keyspaces is null for an unrestricted token.
	Keyspaces []string `json:"keyspaces"`

	// Only a signed token has these fields.
	Issuer  string      `json:"issuer,omitzero"`
	Expires time.Time   `json:"expires,omitzero"`
	Grants  []grantInfo `json:"grants,omitzero"`
	Ignored []string    `json:"ignored_grants,omitzero"`
}

// grantInfo has the form of an entry of the claim "dynamo".
type grantInfo struct {
	Keyspace string      `json:"keyspace"`
	Prefix   *string     `json:"prefix,omitzero"`
	Key      *string     `json:"key,omitzero"`
	Role     config.Role `json:"role"`
}

func (s *Server) tokenRoutes() []resource {
	return []resource{{pattern: "/v1/whoami", endpoints: []endpoint{
		{method: get, role: config.RoleRead, grants: grantsAny, handle: s.whoAmI},
	}}}
}

// whoAmI handles GET /v1/whoami. It returns the permissions of the request's token, or the admin
// role if authentication is off.
func (s *Server) whoAmI(c *request) error {
	who := identity{Role: config.RoleAdmin}
	if t := c.caller.static; t != nil {
		who = identity{Name: t.name, Role: t.role}
		if len(t.keyspaces) > 0 {
			who.Keyspaces = t.keyspaces
		}
	}
	if t := c.caller.signed; t != nil {
		who = signedIdentity(t)
	}
	return c.respondJSON(fasthttp.StatusOK, who)
}

func signedIdentity(t *grants.Token) identity {
	who := identity{
		Name:      t.Subject,
		Role:      config.RoleRead,
		Keyspaces: []string{},
		Issuer:    t.Issuer,
		Expires:   t.Expires,
		Grants:    []grantInfo{},
		Ignored:   t.Ignored,
	}
	for _, g := range t.Grants {
		info := grantInfo{Keyspace: g.Keyspace, Role: g.Role}
		if g.IsPrefix {
			info.Prefix = &g.Key
		} else {
			info.Key = &g.Key
		}
		who.Grants = append(who.Grants, info)
		if g.Role.Includes(who.Role) {
			who.Role = g.Role
		}
		if !slices.Contains(who.Keyspaces, g.Keyspace) {
			who.Keyspaces = append(who.Keyspaces, g.Keyspace)
		}
	}
	return who
}
