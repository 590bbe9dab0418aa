package grants

import (
	"slices"
	"strings"
	"time"

	"dynamo/node/config"
)

// Token is a verified token. It is shared between requests, and must not be changed.
type Token struct {
	// Issuer is the issuer's name in the cluster file.
	Issuer  string
	Subject string
	Expires time.Time
	// Grants have no placeholders.
	Grants []config.Grant
	// Ignored explains some of the grants that do not apply, for error messages.
	Ignored []string

	// userID stands for the claims iss and sub; see ScopeIdempotencyKey.
	userID string
}

// Access describes what a request needs.
type Access struct {
	Role     config.Role
	Keyspace string
	// Key is decoded. If IsPrefix is set, the request needs all keys that start with it.
	Key      []byte
	IsPrefix bool
}

// Allows reports whether one of the token's grants covers a. It makes all decisions about keys.
func (t *Token) Allows(a Access) bool {
	for _, g := range t.Grants {
		if g.Keyspace != a.Keyspace || !g.Role.Includes(a.Role) {
			continue
		}
		if g.IsPrefix && strings.HasPrefix(string(a.Key), g.Key) {
			return true
		}
		if !g.IsPrefix && !a.IsPrefix && string(a.Key) == g.Key {
			return true
		}
	}
	return false
}

// HasKeyspace reports whether the token has any grant in a keyspace.
func (t *Token) HasKeyspace(name string) bool {
	return slices.ContainsFunc(t.Grants, func(g config.Grant) bool { return g.Keyspace == name })
}
