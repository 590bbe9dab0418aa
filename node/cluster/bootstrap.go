package cluster

import (
	"encoding/json"
	"fmt"
	"maps"

	"dynamo/node/config"
)

// bootstrapRecords derives the initial metadata from the cluster file. All nodes derive the same
// bytes without communicating.
func bootstrapRecords(f *config.Cluster) (records, error) {
	rs := make(records)
	if f.Bootstrap && f.ID != "" {
		rs[kindID] = record{version: 1, body: []byte(f.ID)}
	}
	for _, n := range f.Nodes {
		body, err := json.Marshal(initialMember(n))
		if err != nil {
			return nil, fmt.Errorf("member %s: %w", n.ID, err)
		}
		rs[memberKey(n.ID)] = record{version: 1, body: body}
	}
	for _, k := range f.BootstrapKeyspaces() {
		body, err := json.Marshal(initialKeyspace(k).body())
		if err != nil {
			return nil, fmt.Errorf("keyspace %s: %w", k.Name, err)
		}
		rs[keyspaceKey(k.Name)] = record{version: 1, body: body}
		// A separate record keeps the keyspace record equal to the one that older releases derive.
		if k.AutoAncestors {
			rs[autoAncestorsKey(k.Name)] = record{version: 1}
		}
	}
	return rs, nil
}

func initialMember(n config.Node) Member {
	return Member{ID: n.ID, Zone: n.Zone, Weight: n.Weight, HTTP: n.HTTP, Peer: n.Peer, Gossip: n.Gossip, Status: Up, Joined: 1}
}

func initialKeyspace(k config.Keyspace) Keyspace {
	out := Keyspace{Name: k.Name, Generation: 1}
	k.AutoAncestors = false // it has a record of its own
	out.SetOptions(k)
	return out
}

// withOwnAddresses returns rs with the addresses of self taken from the cluster file. Addresses are
// the only member settings that a node's own file can change.
func withOwnAddresses(rs records, self string, f *config.Cluster) (records, error) {
	n, ok := f.Node(self)
	r, known := rs[memberKey(self)]
	var m Member
	if !ok || !known || json.Unmarshal(r.body, &m) != nil || m.Status == Removed {
		return rs, nil
	}
	if m.HTTP == n.HTTP && m.Peer == n.Peer && m.Gossip == n.Gossip {
		return rs, nil
	}
	m.HTTP, m.Peer, m.Gossip = n.HTTP, n.Peer, n.Gossip
	body, err := json.Marshal(m)
	if err != nil {
		return nil, fmt.Errorf("member %s: %w", self, err)
	}
	out := maps.Clone(rs)
	out[memberKey(self)] = record{version: r.version + 1, writer: self, body: body}
	return out, nil
}
