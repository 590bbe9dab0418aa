package browser

import (
	"net/http"
	"testing"

	"dynamo/client"
	"dynamo/tests/testcluster"
)

// testTrash deletes a keyspace, undeletes it, and then deletes and purges it.
func (s *suite) testTrash(t *testing.T) {
	s.createKeyspace(t, "oops", `{"conflict":"siblings"}`)
	s.put(t, "oops", "k", "still here", client.CallOptions{ContentType: "text/plain"})
	p := open(t, s.browser, s.page("keyspaces"))
	drop := func() {
		p.click(button("Settings of oops"))
		p.click(button("Delete oops"))
		p.click(button("Delete oops with all its data?"))
	}
	drop()
	p.click(button("Undelete oops, generation 1"))
	p.waitForText("Keyspace oops restored")
	p.visit(s.page("keys", "oops"))
	p.waitForText("still here")

	p.visit(s.page("keyspaces"))
	drop()
	p.click(button("Purge"))
	p.click(button("Purge oops permanently?"))
	p.waitForText("Keyspace oops purged")
	p.waitForNoText("Undelete")
}

// testUndeleteAnyway undeletes a keyspace while a node is down that may have the only copy of a write.
func (s *suite) testUndeleteAnyway(t *testing.T) {
	own := &suite{browser: s.browser, cluster: startCluster(t, s.Binary, testcluster.Nodes(t, 3), "")}
	own.createKeyspace(t, "risky", `{"conflict":"siblings","w":1}`)
	own.put(t, "risky", "k", "still here", client.CallOptions{ContentType: "text/plain", W: "all"})
	own.admin(t, http.MethodDelete, "", "risky")
	own.Node("n3").Kill()
	p := own.openWithToasts(t, own.page("keyspaces"))
	undelete := func() {
		p.click(button("Undelete risky, generation 1"))
		p.waitForText("unavailable: n3; start them and retry, or choose “Undelete anyway”")
	}
	undelete()
	p.answer("Cancel")
	if _, err := own.settingsOf(t, "risky"); err == nil {
		t.Error("the keyspace is back after Cancel")
	}
	undelete()
	p.answer("Undelete anyway")
	p.waitForText("Keyspace risky restored")
	p.visit(own.page("keys", "risky"))
	p.waitForText("still here")
}
