package config

import (
	"os"
	"path/filepath"
	"testing"

	"dynamo/internal/assert"
)

func TestLocalQuorumDefault(t *testing.T) {
	const text = `cluster: c
replication: {n: 2, r: 1, w: 1}
nodes:
  - {id: n1, http: "127.0.0.1:1", peer: "127.0.0.1:2", gossip: "127.0.0.1:3", data: a}
  - {id: n2, http: "127.0.0.1:4", peer: "127.0.0.1:5", gossip: "127.0.0.1:6", data: b}
keyspaces:
  - {name: default, w: local}
`
	file := filepath.Join(t.TempDir(), "cluster.yaml")
	assert.OK(t, os.WriteFile(file, []byte(text), 0o600))
	c, err := Load(file, os.LookupEnv)
	assert.OK(t, err)
	if k := c.Keyspaces[0]; k.LocalR || k.R != 1 || !k.LocalW || k.W != 2 {
		t.Errorf("got %+v, want r=1 and a local w that falls back to 2", k)
	}
}
