package browser

import (
	"net/http"
	"slices"
	"testing"

	"github.com/chromedp/chromedp/kb"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

// testNodeFailure kills a node while the overview is open, then the node that serves the console.
func (s *suite) testNodeFailure(t *testing.T) {
	own, other := s.Nodes[0], s.Nodes[1]
	p := open(t, s.browser, s.page())
	p.waitForText("Cluster healthy")
	other.Kill()
	p.waitForText(other.ID+" is unreachable", "Reads and writes continue", "dynamo serve -f "+s.File+" --node "+other.ID)
	restart(t, other)
	p.refreshUntil("Cluster healthy")

	own.Kill()
	p.waitForText(own.ID+" is unreachable. Showing data from", "Open the console on "+other.ID)
	if p.count(link(other.ID)) == 0 {
		t.Errorf("no link to the console of %s", other.ID)
	}
	restart(t, own)
	p.refreshUntil("Cluster healthy")
	p.waitForNoText("is unreachable")
}

// testJoin follows the console's instructions for adding a node: extend the cluster file, start the
// process, review the plan and confirm it.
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
	p.waitForText("replicas to transfer", "n1 → n4")
	if members := s.members(t); len(members) != 3 {
		t.Errorf("after showing the plan: got members %v, want the original 3", members)
	}
	p.click(addNode(n.ID))
	p.waitForText("Started: n4 is joining")
	s.WaitReady(n.ID)
	p.visit(s.page())
	p.waitForText("4 nodes up in 4 zones. All replicas are reachable.")
	if members := s.members(t); !slices.Equal(members, []string{"n1", "n2", "n3", "n4"}) {
		t.Errorf("got members %v, want n1 to n4", members)
	}
}

// testBlockedChange decommissions a node while another one is down. The console must name the node
// that blocks the change and link to it.
func (s *suite) testBlockedChange(t *testing.T) {
	if len(s.Nodes) == 3 {
		t.Skip("needs the fourth node that the Join subtest adds")
	}
	down, leaving := s.Nodes[1], s.Nodes[2]
	down.Kill()
	p := open(t, s.browser, s.page())
	p.refreshUntil(down.ID + " is unreachable")
	p.visit(s.page("members", leaving.ID))
	p.click(decommission())
	p.click(decommissionNode(leaving.ID))
	p.waitForText("Started: " + leaving.ID + " is leaving")
	p.visit(s.page())
	p.refreshUntil(leaving.ID+": leaving is blocked", "Clients are not affected")
	p.checkLayout("blocked change")
	p.setViewport(1280, 900, 1)
	p.click(replaceOrRemove(down.ID))
	p.waitForText("Take this node out of the cluster", "unreachable")
	p.click(button("Remove…"))
	p.waitForText("nodes would be left")

	p.visit(s.page("members", leaving.ID))
	p.click(button("Cancel the change…"))
	p.click(button("Cancel the change of " + leaving.ID))
	p.waitForText("Started: " + leaving.ID + " is up")
	p.visit(s.page("members", down.ID))
	p.click(button("Remove…"))
	p.waitForText("Keyspace default: at least 2 of 3 copies left")
}

// testUnreadableKey kills too many replicas for a read quorum. The key's page must show the error
// and the state of the replicas.
func (s *suite) testUnreadableKey(t *testing.T) {
	s.put(t, "default", "kept", "still here", client.CallOptions{ContentType: "text/plain", W: "all"})
	p := open(t, s.browser, s.page("key", "default", "kept"))
	p.waitForText("one version", "still here")
	others := s.Nodes[1:]
	for _, n := range others {
		n.Kill()
	}
	p.refreshUntil("not readable", "Clients get an error", "The read needs 2 replicas", "Replicas", "unreachable", "problem")
	p.checkLayout("key that cannot be read")
	p.visit(s.page("keys", "default"))
	p.waitForText("The listing of partition 0 needs 2 replicas", "Try again")
	p.visit(s.page("key", "default", "kept"))
	p.waitForText("not readable")
	for _, n := range others {
		s.Start(n.ID)
	}
	p.refreshUntil("one version", "still here")

	// The next test reads plans, which count only the replicas that have recovered.
	s.waitSynced(t)
}

func (s *suite) members(t *testing.T) []string {
	t.Helper()
	var cluster struct {
		Members []struct {
			ID string `json:"id"`
		} `json:"members"`
	}
	assert.OK(t, s.client.JSON(t.Context(), client.Request{Method: http.MethodGet, Path: client.Path("cluster")}, &cluster))
	var ids []string
	for _, m := range cluster.Members {
		ids = append(ids, m.ID)
	}
	return ids
}

// testToken signs in with a read-only token.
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
	p.waitForText("This cluster requires a token")
	p.press(kb.Escape)
	p.waitForNoText("This cluster requires a token")
	p.click(askToken())
	p.waitForText("The role of the token decides")
	p.press(kb.Escape)
	p.waitForNoText("The role of the token decides")
	p.waitForFocus(askToken())
	p.click(button("Try again")) // reopens the dialog, which an automatic refresh does not
	p.waitForText("This cluster requires a token")
	p.fill(token(), "look-look")
	p.click(setToken())
	p.waitForText("Unknown token")
	p.fill(token(), "look-look-look-look-look-look-look")
	p.click(setToken())
	p.waitForText("look: read", "hello")
	for _, e := range []element{edit(), button("Delete")} {
		if p.count(e) > 0 {
			t.Errorf("button %q is shown for a read-only token", e.name)
		}
	}
	p.visit(c.Nodes[0].URL() + "/#/start")
	p.waitForText("This requires a token with the role admin")

	// The node enforces the role, independently of the hidden buttons.
	const write = `async () => (await fetch('/v1/kv/default/greeting', {method: 'PUT', body: 'changed', headers: {Authorization: 'Bearer ' + sessionStorage.getItem('token')}})).status`
	if status, err := evalJS[int](p, write); err != nil || status != http.StatusForbidden {
		t.Errorf("write with a read-only token: got %d, %v; want 403", status, err)
	}

	// The overview must not wait for its next poll, which never comes here.
	p = open(t, s.browser, c.Nodes[0].URL()+"/")
	p.runBeforePages(`const later = setTimeout; setTimeout = (f, ms) => ms < 2000 ? later(f, ms) : 0`)
	p.reload()
	p.waitForText("This cluster requires a token")
	p.fill(token(), "look-look-look-look-look-look-look")
	p.click(setToken())
	p.waitForText("1 node up", "Release")
}
