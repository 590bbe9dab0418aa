package config

import (
	"os"
	"path/filepath"
	"testing"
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
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	c, err := Load(file, os.LookupEnv)
	if err != nil {
		t.Fatal(err)
	}
	if k := c.Keyspaces[0]; k.LocalR || k.R != 1 || !k.LocalW || k.W != 2 {
		t.Errorf("got %+v, want r=1 and a local w that falls back to 2", k)
	}
}
