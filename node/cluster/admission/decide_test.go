package admission

import (
	"maps"
	"testing"

	"dynamo/node/cluster"
)

// member returns the credentials of a healthy member of a cluster of three.
func member(node string) *credentials {
	state := cluster.MemberState{Version: 1, Status: cluster.Up, Claim: cluster.Claim{Version: 5, Process: "earlier"}}
	return &credentials{
		Node: node, Owner: node, Address: "home", Process: node, HasData: true, MetAll: true, Epoch: 10, Horizon: 5,
		Cluster: cluster.Lineage{
			ID: "d1", Disks: map[string]string{"d1": "n1", "d2": "n2", "d3": "n3"}, Founders: []string{"n1", "n2", "n3"}, Used: true,
		},
		Keyspaces: map[string]uint64{"notes": 1}, Stored: []string{"notes"},
		Self: state, Peer: peerState{MemberState: state, Addresses: []string{"home"}},
	}
}

// foundedBy moves c into a separate cluster from the same file.
func (c *credentials) foundedBy(nodes ...string) {
	c.Cluster.ID, c.Cluster.Disks, c.Cluster.Partial = c.Node, map[string]string{}, len(nodes) < 3
	for _, node := range nodes {
		c.Cluster.Disks[c.Node+node] = node
	}
}

func (c *credentials) restoredOn(nodes ...string) {
	c.foundedBy(nodes...)
	c.Cluster.RestoredFrom, c.Cluster.Partial = []string{"d1", "d2", "d3"}, false
}

func TestJudge(t *testing.T) {
	for _, tc := range []struct {
		name string
		want code
		edit func(a, b *credentials)
	}{
		{"restart", admitted, func(a, b *credentials) {}},
		{"move", admitted, func(a, b *credentials) { a.Address = "away" }},
		{"peer missed the join", admitted, func(a, b *credentials) { b.Peer = peerState{} }},
		{"first start", admitted, func(a, b *credentials) { a.foundedBy("n1"); b.foundedBy("n2") }},
		{"earlier installation", foreign, func(a, b *credentials) { a.foundedBy("n1", "n2", "n3") }},
		{"unused cluster", startOver, func(a, b *credentials) { a.foundedBy("n1", "n2", "n3"); a.Cluster.Used = false }},
		{"wiped minority missed a drop", foreign, func(a, b *credentials) { a.foundedBy("n1"); b.Keyspaces["notes"] = 0 }},
		{"wiped minority missed a second creation", foreign, func(a, b *credentials) { a.foundedBy("n1"); b.Keyspaces["notes"] = 2 }},
		{"wiped minority has not used that keyspace", startOver, func(a, b *credentials) { a.foundedBy("n1"); a.Stored, b.Keyspaces["notes"] = nil, 2 }},
		{"majority meets a drop", foreign, func(a, b *credentials) { a.foundedBy("n1", "n3"); b.Keyspaces["notes"] = 0 }},
		{"wiped majority", startOver, func(a, b *credentials) { a.foundedBy("n1", "n3") }},
		{"majority with its own keyspace", foreign, func(a, b *credentials) { a.foundedBy("n1", "n3"); a.Keyspaces["carts"] = 2 }},
		{"keyspace unknown to the peer", foreign, func(a, b *credentials) { a.foundedBy("n1"); clear(b.Keyspaces) }},
		{"one restore", admitted, func(a, b *credentials) { a.restoredOn("n1"); b.restoredOn("n2") }},
		{"two restores", foreign, func(a, b *credentials) { a.restoredOn("n1"); b.restoredOn("n1", "n2") }},
		{"left out of a restore", foreign, func(a, b *credentials) { b.restoredOn("n2") }},
		{"removed", removed, func(a, b *credentials) { b.Peer.Version, b.Peer.Status = 2, cluster.Removed }},
		{"mutual removal", foreign, func(a, b *credentials) { a.Peer.Status, b.Peer.Status = cluster.Removed, cluster.Removed }},
		{"at the horizon", admitted, func(a, b *credentials) { a.Epoch = 5 }},
		{"below the horizon", stale, func(a, b *credentials) { a.Epoch = 4 }},
		{"below the horizon without data", startOver, func(a, b *credentials) { a.Epoch, a.HasData = 4, false }},
		{"downtime", admitted, func(a, b *credentials) { a.Epoch, b.MetAll = 9, false }},
		{"stale duplicate", duplicate, func(a, b *credentials) { a.Epoch, b.Peer.RunningAt = 4, "away" }},
		{"snapshot", renew, func(a, b *credentials) { b.Peer.Claim.Version++ }},
		{"snapshot elsewhere", displaced, func(a, b *credentials) { a.Address, b.Peer.BootSeen = "away", true }},
	} {
		a, b := member("n1"), member("n2")
		tc.edit(a, b)
		if got := checkAdmission(a, b); got.Code != tc.want {
			t.Errorf("%s: got %q, want %q", tc.name, got.Code, tc.want)
		}
	}
}

func TestOutweighs(t *testing.T) {
	// newSide returns a cluster from a file with the given number of nodes. It has a keyspace of its own.
	newSide := func(founders int, partial bool, nodes ...string) side {
		c := member(nodes[0])
		c.Keyspaces[nodes[0]] = 2
		c.Cluster.Founders = []string{"n1", "n2", "n3", "n4", "n5"}[:founders]
		c.foundedBy(c.Cluster.Founders...)
		if partial {
			c.foundedBy(nodes...)
		}
		c.Cluster.Partial = partial
		return side{c, nodes}
	}
	fitting := newSide(3, true, "n1", "n2")
	delete(fitting.Keyspaces, "n1")
	pinned := newSide(3, true, "n1", "n2")
	pinned.Keyspaces, pinned.ClusterID = fitting.Keyspaces, "n1n1"
	for _, tc := range []struct {
		name         string
		a, b         side
		aWins, bWins bool
	}{
		{"complete clusters", newSide(3, false, "n1", "n2"), newSide(3, false, "n3"), true, false},
		{"tie", newSide(3, false, "n1"), newSide(3, false, "n3"), false, false},
		{"partial majority", newSide(3, true, "n1", "n2"), newSide(3, false, "n3"), true, false},
		{"partial majority that adopts the other cluster", fitting, newSide(3, false, "n3"), false, false},
		{"pinned partial majority", pinned, newSide(3, false, "n3"), true, false},
		{"partial minority", newSide(5, true, "n1", "n2"), newSide(5, false, "n3"), false, true},
		{"partial half", newSide(4, true, "n1", "n2"), newSide(4, false, "n3"), false, true},
		{"new nodes start first", newSide(3, true, "n2", "n3"), newSide(1, false, "n1"), false, true},
		{"new nodes and one wiped member", newSide(5, true, "n1", "n4", "n5"), newSide(3, false, "n2"), false, true},
		{"old disk of a smaller cluster", newSide(5, true, "n1", "n2", "n4"), newSide(3, false, "n3"), true, false},
	} {
		if a, b := outweighs(tc.a, tc.b), outweighs(tc.b, tc.a); a != tc.aWins || b != tc.bWins {
			t.Errorf("%s: got %t and %t, want %t and %t", tc.name, a, b, tc.aWins, tc.bWins)
		}
	}
}

func TestCredentialsVersion1(t *testing.T) {
	const encoded = "\x01" + `{"node":"n1","address":"a:2","process":"ab","cluster":{"id":"d1","disks":{"d1":"n1"},"founders":["n1"]},` +
		`"epoch":7,"owner":"n1","self":{"version":1,"status":"up","claim":{"version":2,"process":"ab"}},"peer":{"status":"removed"}}`
	c, err := decodeCredentials([]byte(encoded))
	if err != nil || string(c.encode()) != encoded {
		t.Fatalf("got %+v, %v", c, err)
	}
}

func FuzzCredentials(f *testing.F) {
	f.Add(member("n1").encode())
	f.Fuzz(func(t *testing.T, encoded []byte) {
		a, err := decodeCredentials(encoded)
		if err != nil {
			return
		}
		if b := member("n2"); abandonsCluster(b, a) || checkAdmission(a, b).message(a.Node) == "" {
			t.Errorf("an established cluster yields to %s, or the verdict has no message", encoded)
		}
	})
}

type metaMap map[string]string

func (m metaMap) Meta(name string) ([]byte, bool, error) { return []byte(m[name]), m[name] != "", nil }

func (m metaMap) PutMeta(name string, value []byte) error {
	m[name] = string(value)
	return nil
}

func TestStoredDistrust(t *testing.T) {
	for name, value := range map[string]string{
		"admission-v1": `{"distrusted":{"n4":"prod:2"}}`,
		"addresses": "\x01" + `{"file":{},"members":{"n2":{"from":{"peer":"old:2","gossip":"old:3"},"to":{"peer":"new:2","gossip":"new:3"}},` +
			`"n4":{"from":{"peer":"prod:2","gossip":"prod:3"},"to":{"peer":"","gossip":""},"final":true}}}`,
	} {
		if l, err := loadLocal(metaMap{name: value}); err != nil || !maps.Equal(l.Distrusted, map[string]string{"n4": "prod:2"}) {
			t.Errorf("%s: got %v, %v", name, l.Distrusted, err)
		}
	}
}
