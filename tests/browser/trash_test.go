package browser

import (
	"testing"

	"dynamo/client"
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
