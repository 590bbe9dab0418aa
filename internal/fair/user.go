package fair

import (
	"context"
	"log/slog"
)

// Kind is the kind of a group of users. It keeps a token apart from a keyspace of the same name.
type Kind uint8

// The kinds of groups.
const (
	// Anonymous is the kind of the zero User, which stands for all clients that have not been identified.
	Anonymous Kind = iota
	// Keyspace is for work that has no token.
	Keyspace
	// Token is a static token.
	Token
	// Issuer is an issuer of signed tokens.
	Issuer
	// Admin is for administrative requests, which may use Options.Reserve.
	Admin
)

// String returns the name of the kind in logs.
func (k Kind) String() string {
	return [...]string{"anonymous", "keyspace", "token", "issuer", "admin"}[k]
}

// User is the unit of sharing.
type User struct {
	// Kind and Group identify the group.
	Kind  Kind
	Group string
	// Name identifies the user within the group, such as a subject of an issuer. It may be empty.
	Name string
}

// LogValue implements slog.LogValuer.
func (u User) LogValue() slog.Value {
	text := u.Kind.String()
	if u.Group != "" {
		text += " " + u.Group
	}
	if u.Name != "" {
		text += "/" + u.Name
	}
	return slog.StringValue(text)
}

// Context is a context that carries a User. Another context can embed it, which needs no allocation.
type Context struct {
	context.Context
	User User
}

type userKey struct{}

// Value implements context.Context.
func (c *Context) Value(key any) any {
	if _, ok := key.(userKey); ok {
		return &c.User
	}
	return c.Context.Value(key)
}

// UserOf returns the user that ctx carries. Work without one, such as a merge for another node or for a
// background job, counts toward its keyspace.
func UserOf(ctx context.Context, keyspace string) User {
	u, ok := ctx.Value(userKey{}).(*User)
	if !ok || u.Kind == Anonymous {
		return User{Kind: Keyspace, Group: keyspace}
	}
	return *u
}
