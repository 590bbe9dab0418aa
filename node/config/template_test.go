package config

import (
	"strings"
	"testing"

	"dynamo/internal/assert"
)

const templateFile = `cluster: c
secret: s
node_template:
  http: 0.0.0.0:1
  peer: "{id}.DB.example.com:2"
  gossip: 0.0.0.0:3
  data: /data/{id}
nodes: [db-0, {id: other, http: "a:1", peer: "a:2", gossip: "a:3", data: /d}]
`

func TestNodeTemplate(t *testing.T) {
	c, err := Parse([]byte(templateFile+"auto_join: true\nseed: _peer._tcp.db.example.com\n"), Options{})
	assert.OK(t, err)
	for _, id := range []string{"db-0", "db-7"} {
		host := id + ".DB.example.com"
		want := Node{
			ID: id, Zone: DefaultZone, Weight: 1, HTTP: host + ":1", Peer: host + ":2", Gossip: host + ":3",
			Listen: Addresses{HTTP: "0.0.0.0:1", Gossip: "0.0.0.0:3"}, Data: "/data/" + id,
		}
		if got, ok := c.Node(id); !ok || got != want {
			t.Errorf("Node(%q) = %+v, want %+v", id, got, want)
		}
	}
	for _, id := range []string{"", "..", "a/b", "-a"} {
		if n, ok := c.Node(id); ok {
			t.Errorf("Node(%q) = %+v, want none", id, n)
		}
	}
	for host, want := range map[string]string{"db-7.db.example.com.": "db-7", "A": "other", "db-7.example.org": "", "db.example.com": ""} {
		if id, ok := c.NodeAtHost(host); ok != (want != "") || (ok && id != want) {
			t.Errorf("NodeAtHost(%q) = %q, %t; want %q", host, id, ok, want)
		}
	}
}

func TestNodeTemplateErrors(t *testing.T) {
	for _, tc := range []struct{ old, new, want string }{
		{"{id}.DB", "DB", "all nodes would have the same address"},
		{"gossip: 0.0.0.0:3", "gossip: db:3", "node_template.gossip: all nodes would have the same address"},
		{"  data: /data/{id}\n", "", `missing required key "data"`},
		{"[db-0,", "[db-0, db-0,", "duplicate node id"},
		{"[db-0,", "[db-,", "node_template does not fit this ID"},
		{"secret: s", "auto_join: true", "without a secret, any process could join"},
		{"secret: s", "bootstrap: true", "no effect without cluster_id"},
		{"secret: s", "seed: db:7201", "a DNS name without a port"},
	} {
		_, err := Parse([]byte(strings.Replace(templateFile, tc.old, tc.new, 1)), Options{})
		if err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%q for %q: got %v, want %q", tc.new, tc.old, err, tc.want)
		}
	}
}
