package localcluster

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dynamo/internal/assert"
	"dynamo/node/config"
	"dynamo/tests/ports"
)

func parseConfig(t *testing.T, text, file string) *config.Cluster {
	t.Helper()
	c, err := config.Parse([]byte(text), config.Options{File: file, Lookup: os.LookupEnv})
	assert.OK(t, err)
	return c
}

// TestRewriteShippedConfigs rewrites the cluster files in the repository.
func TestRewriteShippedConfigs(t *testing.T) {
	for _, name := range []string{"local.yaml", "five.yaml"} {
		// five.yaml has no defaults for its secrets.
		for _, v := range []string{"DYNAMO_SECRET", "OPS_TOKEN", "SHOP_TOKEN"} {
			t.Setenv(v, strings.Repeat(v, 4))
		}
		file := filepath.Join("../../../../configs", name)
		text := string(readFile(t, file))
		before, dir := parseConfig(t, text, file), t.TempDir()
		out, after, err := rewriteConfig(text, file, dir, before)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if strings.Count(out, "\n") != strings.Count(text, "\n") {
			t.Errorf("%s: lines changed:\n%s", name, out)
		}
		for i, n := range after.Nodes {
			if n.Data != filepath.Join(dir, n.ID) {
				t.Errorf("%s: node %s keeps its data in %s", name, n.ID, n.Data)
			}
			n.Data = before.Nodes[i].Data
			if n != before.Nodes[i] {
				t.Errorf("%s: node %s changed: %+v", name, n.ID, n)
			}
		}
		for i, k := range after.Keyspaces {
			if k != before.Keyspaces[i] {
				t.Errorf("%s: keyspace changed: %+v, was %+v", name, k, before.Keyspaces[i])
			}
		}
	}
}

func readFile(t *testing.T, name string) []byte {
	t.Helper()
	b, err := os.ReadFile(name)
	assert.OK(t, err)
	return b
}

const nodeLines = `cluster: x
# data: ../d/n1 is in a comment, so rewriting it is harmless.
nodes:
  - id: n1
    http: 127.0.0.1:1
    peer: 127.0.0.1:2
    gossip: 127.0.0.1:3
    data: `

func TestRewriteDataPathSyntax(t *testing.T) {
	t.Setenv("DEMO_DATA", "/srv/x")
	for _, spelling := range []string{"d/n1", `"d/n 1"`, "'d/n1'", "/abs/n1", "${DEMO_DATA}/n1", "../d/n1 # where it is"} {
		text := nodeLines + spelling + "\n"
		dir := t.TempDir()
		out, c, err := rewriteConfig(text, "conf/x.yaml", dir, parseConfig(t, text, "conf/x.yaml"))
		if err != nil || c.Nodes[0].Data != filepath.Join(dir, "n1") {
			t.Errorf("%s: %v\n%s", spelling, err, out)
		}
	}
	// Unsupported syntax is rejected, so the real data directory is never used.
	for _, spelling := range []string{"d/n 1", `"d/\x6e1"`, "\n      d/n1"} {
		text := nodeLines + spelling + "\n"
		if _, _, err := rewriteConfig(text, "conf/x.yaml", t.TempDir(), parseConfig(t, text, "conf/x.yaml")); err == nil {
			t.Errorf("%q was accepted", spelling)
		}
	}
}

func TestCheckPorts(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	assert.OK(t, err)
	defer taken.Close()
	c := &config.Cluster{Nodes: []config.Node{{ID: "n1", HTTP: "127.0.0.1:0", Peer: taken.Addr().String(), Gossip: "127.0.0.1:0"}}}
	if err := checkPorts(c); err == nil || !strings.Contains(err.Error(), "peer of node n1 is not free") {
		t.Errorf("got %v", err)
	}
	c.Nodes[0].Peer = "127.0.0.1:0"
	if err := checkPorts(c); err != nil {
		t.Error(err)
	}
}

func TestAvoidTakenPorts(t *testing.T) {
	free := ports.Free(t, 3)
	text := fmt.Sprintf("cluster: x\nreplication: {n: 1, r: 1, w: 1}\nnodes: [{id: n1, http: %q, peer: %q, gossip: %q, data: d}]\n", free[0], free[1], free[2])
	before := parseConfig(t, text, "x.yaml")
	if got, _, err := avoidTakenPorts(text, "x.yaml", before); got != text || err != nil {
		t.Errorf("with free ports: got %q, %v; want the same text", got, err)
	}

	taken, err := net.Listen("tcp", free[1])
	assert.OK(t, err)
	defer taken.Close()
	moved, after, err := avoidTakenPorts(text, "x.yaml", before)
	assert.OK(t, err)
	if n := after.Nodes[0]; n != parseConfig(t, moved, "x.yaml").Nodes[0] || n.HTTP == free[0] || n.Peer == free[1] || n.Gossip == free[2] {
		t.Errorf("with a taken port: got %+v from %q, want three other ports", n, moved)
	}
}

func TestAdminToken(t *testing.T) {
	for want, tokens := range map[string][]config.Token{
		"":  nil,
		"b": {{Token: "a", Role: config.RoleWrite}, {Token: "c", Role: config.RoleAdmin, Keyspaces: []string{"x"}}, {Token: "b", Role: config.RoleAdmin}},
	} {
		if got, err := adminToken(&config.Cluster{Tokens: tokens}); got != want || err != nil {
			t.Errorf("%v: got %q, %v", tokens, got, err)
		}
	}
	if got, err := adminToken(&config.Cluster{Tokens: []config.Token{{Token: "a", Role: config.RoleRead}}}); err == nil {
		t.Errorf("adminToken without an admin = %q, want an error", got)
	}
}
