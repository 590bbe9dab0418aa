package browser

import (
	"net/http"
	"slices"
	"testing"

	"github.com/chromedp/chromedp/kb"

	"dynamo/client"
	"dynamo/tests/testcluster"
)

// testFailure kills a node while the overview is open, then the node that serves the console.
func (s *suite) testFailure(t *testing.T) {
	own, other := s.Nodes[0], s.Nodes[1]
	p := open(t, s.browser, s.page())
	p.shows("Cluster healthy")
	other.Kill()
	p.shows(other.ID+" is unreachable", "Reads and writes continue", "dynamo serve -f cluster.yaml --node "+other.ID)
	restart(t, other)
	p.refreshes("Cluster healthy")

	own.Kill()
	p.shows(own.ID+" is unreachable. Showing data from", "Open the console on "+other.ID)
	if p.count(link(other.ID)) == 0 {
		t.Errorf("no link to the console of %s", other.ID)
	}
	restart(t, own)
	p.refreshes("Cluster healthy")
	p.hides("is unreachable")
}

// testJoin adds a fourth node, as the page says: a line in the cluster file, a process, the plan, its confirmation.
func (s *suite) testJoin(t *testing.T) {
	n := testcluster.Nodes(t, 4)[3]
	s.Add(n)
	s.Start(n.ID)

	p := open(t, s.browser, s.page())
	p.click(link("Add a node"))
	p.fill(field("Node ID"), n.ID)
	p.fill(zone(), "z4")
	p.fill(field("Client address"), n.HTTP)
	p.fill(field("Peer address"), n.Peer)
	p.fill(field("Gossip address"), n.Gossip)
	p.click(showPlan())
	p.shows("replicas of partitions move", "n1 → n4")
	if members := s.members(t); len(members) != 3 {
		t.Errorf("the plan alone changed the members to %v", members)
	}
	p.click(addNode(n.ID))
	p.shows("Started: n4 is joining")
	s.WaitReady(n.ID)
	p.visit(s.page())
	p.shows("4 nodes up in 4 zones. All replicas are reachable.")
	if members := s.members(t); !slices.Equal(members, []string{"n1", "n2", "n3", "n4"}) {
		t.Errorf("the members are %v", members)
	}
}

// testBlocked removes a node while another one is down. The page says what the change waits for, and leads there.
func (s *suite) testBlocked(t *testing.T) {
	if len(s.Nodes) == 3 {
		t.Skip("three nodes are needed for all replicas: run Join, too")
	}
	down, leaving := s.Nodes[1], s.Nodes[2]
	down.Kill()
	p := open(t, s.browser, s.page())
	p.refreshes(down.ID + " is unreachable")
	p.visit(s.page("members", leaving.ID))
	p.click(decommission())
	p.click(decommissionNode(leaving.ID))
	p.shows("Started: " + leaving.ID + " is leaving")
	p.visit(s.page())
	p.refreshes(leaving.ID+": leaving is blocked", "Clients are not affected")
	p.looks("blocked change")
	p.size(1280, 900, 1)
	p.click(replaceOrRemove(down.ID))
	p.shows("Take this node out of the cluster", "unreachable")
	p.click(button("Remove…"))
	p.shows("nodes would be left")

	p.visit(s.page("members", leaving.ID))
	p.click(button("Cancel the change…"))
	p.click(button("Cancel the change of " + leaving.ID))
	p.shows("Started: " + leaving.ID + " is up")
	p.visit(s.page("members", down.ID))
	p.click(button("Remove…"))
	p.shows("Keyspace default: at least 2 of 3 copies left")
}

// testUnreadable leaves a key with too few replicas. Its page shows what the one that is left knows, beside the error.
func (s *suite) testUnreadable(t *testing.T) {
	s.put(t, "default", "kept", "still here", client.CallOptions{ContentType: "text/plain", W: "all"})
	p := open(t, s.browser, s.page("key", "default", "kept"))
	p.shows("one version", "still here")
	others := s.Nodes[1:]
	for _, n := range others {
		n.Kill()
	}
	p.refreshes("not readable", "Clients get an error", "The read needs 2 replicas", "Replicas", "unreachable", "problem")
	p.looks("key that cannot be read")
	p.visit(s.page("keys", "default"))
	p.shows("The listing of partition 0 needs 2 replicas", "Try again")
	p.visit(s.page("key", "default", "kept"))
	p.shows("not readable")
	for _, n := range others {
		s.Start(n.ID)
	}
	p.refreshes("one version", "still here")
}

func (s *suite) members(t *testing.T) []string {
	t.Helper()
	var cluster struct {
		Members []struct {
			ID string `json:"id"`
		} `json:"members"`
	}
	if err := s.client.JSON(t.Context(), client.Request{Method: http.MethodGet, Path: client.Path("cluster")}, &cluster); err != nil {
		t.Fatal(err)
	}
	var ids []string
	for _, m := range cluster.Members {
		ids = append(ids, m.ID)
	}
	return ids
}

// testToken signs in with a token that may only read.
func (s *suite) testToken(t *testing.T) {
	const tokens = `tokens:
  - {name: look, token: look-look-look-look-look-look-look, role: read}
  - {name: ops, token: ops-ops-ops-ops-ops-ops-ops-ops-ops, role: admin}
`
	c := startCluster(t, s.Binary, testcluster.Nodes(t, 1), tokens)
	var err error
	if c.client, err = client.New(client.Options{Endpoints: []string{c.Nodes[0].URL()}, Token: "ops-ops-ops-ops-ops-ops-ops-ops-ops"}); err != nil {
		t.Fatal(err)
	}
	c.put(t, "default", "greeting", "hello", client.CallOptions{ContentType: "text/plain"})

	p := open(t, s.browser, c.Nodes[0].URL()+"/#/key/default/greeting")
	p.shows("This cluster requires a token")
	p.press(kb.Escape)
	p.hides("This cluster requires a token")
	p.click(askToken())
	p.shows("The role of the token decides")
	p.press(kb.Escape)
	p.hides("The role of the token decides")
	p.hasFocus(askToken())
	p.click(button("Try again")) // asks again, unlike the refresh
	p.shows("This cluster requires a token")
	p.fill(token(), "look-look")
	p.click(setToken())
	p.shows("Unknown token")
	p.fill(token(), "look-look-look-look-look-look-look")
	p.click(setToken())
	p.shows("look: read", "hello")
	for _, e := range []element{edit(), button("Delete")} {
		if p.count(e) > 0 {
			t.Errorf("a token that may only read gets the button %q", e.name)
		}
	}
	p.visit(c.Nodes[0].URL() + "/#/start")
	p.shows("This requires a token with the role admin")

	// The page hides what the node refuses anyway.
	const write = `async () => (await fetch('/v1/kv/default/greeting', {method: 'PUT', body: 'changed', headers: {Authorization: 'Bearer ' + sessionStorage.getItem('token')}})).status`
	if status, err := run[int](p, write); err != nil || status != http.StatusForbidden {
		t.Errorf("a write with this token: %d, %v", status, err)
	}
}
