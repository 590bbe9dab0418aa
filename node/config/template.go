package config

import (
	"fmt"
	"net"
	"strings"

	"gopkg.in/yaml.v3"
)

// idPlaceholder stands for a node's ID in a template.
const idPlaceholder = "{id}"

// instantiate returns the node that the template t describes for an ID.
func (t Node) instantiate(id string) Node {
	t.ID = id
	for _, s := range []*string{&t.HTTP, &t.Peer, &t.Gossip, &t.Listen.HTTP, &t.Listen.Peer, &t.Listen.Gossip, &t.Data} {
		*s = strings.ReplaceAll(*s, idPlaceholder, id)
	}
	return t.Dialable()
}

// NodeAtHost returns the ID of the node whose peer address has the given host name.
func (c *Cluster) NodeAtHost(host string) (id string, ok bool) {
	host = strings.ToLower(strings.TrimSuffix(host, "."))
	for _, n := range c.Nodes {
		if n.machine() == host {
			return n.ID, true
		}
	}
	if c.Template == nil {
		return "", false
	}
	prefix, suffix, _ := strings.Cut(c.Template.machine(), idPlaceholder)
	id = strings.TrimSuffix(strings.TrimPrefix(host, prefix), suffix)
	n, ok := c.Node(id)
	return id, ok && n.machine() == host
}

// template reads node_template, or returns nil if there is none.
func (d *decoder) template(top *fields) *Node {
	item := top.value["node_template"]
	if item == nil {
		return nil
	}
	f := d.mapping(item, "node_template",
		[]string{"zone", "weight", "http", "peer", "gossip", "listen", "data"},
		[]string{"http", "peer", "gossip", "data"})
	t := d.nodeSettings(f, "id")
	for _, a := range t.instantiate(idPlaceholder).addresses() {
		host, _, _ := net.SplitHostPort(a.address)
		if a.address != "" && t.Peer != "" && !strings.Contains(host, idPlaceholder) {
			f.fail(a.key, "write "+idPlaceholder+" in the host name, and put the address in quotes", "all nodes would have the same address")
			break
		}
	}
	if len(f.broken) > 0 {
		top.broken["node_template"] = true
	}
	return &t
}

// templateNode reads an item of nodes that consists of an ID.
func (d *decoder) templateNode(top *fields, i int, item *yaml.Node, c *Cluster) (Node, *fields) {
	key := fmt.Sprintf("nodes[%d]", i)
	if top.broken["node_template"] {
		top.broken["nodes"] = true
		return Node{}, nil
	}
	top.value[key] = item
	n := c.Template.instantiate(top.word(key, "", nameRule, IsName))
	if err := ValidateNode(n); err != nil && !top.broken[key] {
		top.fail(key, "", "node_template does not fit this ID: %v", err)
	}
	f := &fields{d: d, node: item, path: key, broken: map[string]bool{}}
	f.value = map[string]*yaml.Node{"id": item, "http": item, "peer": item, "gossip": item, "data": item}
	return n, f
}

// discovery reads the settings with which new nodes find, found and join the cluster.
func (f *fields) discovery(c *Cluster) {
	c.Bootstrap, c.AutoJoin = f.boolean("bootstrap"), f.boolean("auto_join")
	c.Seed = f.word("seed", "", "a DNS name without a port", isHostName)
	if c.Bootstrap && !f.has("cluster_id") {
		f.fail("bootstrap", "set cluster_id, or remove the key", "it has no effect without cluster_id")
	}
	if c.AutoJoin && !f.has("secret") && !f.has("secret_file") {
		f.fail("auto_join", "set secret or secret_file", "without a secret, any process could join the cluster")
	}
	if c.Seed != "" && !f.has("node_template") {
		f.fail("seed", "set node_template, or remove the key", "it has no effect without node_template")
	}
}
