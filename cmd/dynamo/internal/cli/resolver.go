package cli

import (
	"strings"

	"dynamo/client"
	"dynamo/node/config"
	"dynamo/node/schema"
)

// ResolverPath returns the route of a keyspace's resolver, or one below it.
func ResolverPath(keyspace string, more ...string) string {
	return client.Path(append([]string{"keyspaces", keyspace, "resolver"}, more...)...)
}

// ResolverLabel describes a resolver in one word for a table, such as builtin:cart, rules:cart.yaml or script.
func ResolverLabel(kind schema.ResolverKind, name string) string {
	switch {
	case kind == schema.KindBuiltin:
		return config.BuiltinPrefix + name
	case kind == "":
		return "-" // the node does not have the module
	case name == "":
		return string(kind)
	}
	return string(kind) + ":" + strings.Join(strings.Fields(name), "_")
}
