package config

import (
	"os"
	"path/filepath"
	"testing"

	"dynamo/internal/assert"
)

func TestResolverImpliesItsPolicy(t *testing.T) {
	const file = `
cluster: c
nodes: [{id: n1, http: "127.0.0.1:1", peer: "127.0.0.1:2", gossip: "127.0.0.1:3", data: n1}]
keyspaces: [{name: carts, resolver: "builtin:cart"}, {name: default, resolver: "builtin:max"}]
`
	path := filepath.Join(t.TempDir(), "cluster.yaml")
	assert.OK(t, os.WriteFile(path, []byte(file), 0o600))
	c, err := Load(path, os.LookupEnv)
	assert.OK(t, err)
	for _, k := range c.Keyspaces {
		if k.Conflict != PolicyResolver {
			t.Errorf("keyspace %s has the policy %s, want resolver", k.Name, k.Conflict)
		}
	}
}
