package browser

import (
	"testing"
	"time"

	"dynamo/client"
)

// testExpiry checks that an edit keeps a value's deadline and metadata unless it changes them.
func (s *suite) testExpiry(t *testing.T) {
	p := open(t, s.browser, s.page("keyspaces"))
	p.fill(field("Name"), "expiring")
	p.fill(field("Time to live"), "48h")
	p.click(button("Create"))
	p.waitForText("Keyspace expiring created")
	s.writeConcurrent(t, "expiring", "ann", "1")
	wantTTL := func(ttl time.Duration, owner string) {
		t.Helper()
		if v := s.get(t, "expiring", "ann"); time.Until(v.Expires).Round(time.Hour) != ttl || v.Meta["owner"] != owner {
			t.Errorf("got %+v, want TTL %v and owner %q", v, ttl, owner)
		}
	}
	wantTTL(48*time.Hour, "")

	const owner = "<b>Zoë 李</b>"
	p.visit(s.page("key", "expiring", "ann"))
	p.click(edit())
	p.fill(field("Time to live"), "5h")
	p.fill(field("Metadata"), "Owner: "+owner)
	p.click(save())
	p.waitForText("Expires", "owner: "+owner)
	p.click(edit())
	p.fill(newValue(), "31337")
	p.click(save())
	p.waitForText("Expires", "31337")
	wantTTL(5*time.Hour, owner)

	// The deadline passes while the editor is open.
	p.click(edit())
	p.fill(newValue(), "42")
	p.apply(newValue(), `function() { const now = Date.now; Date.now = () => now() + 6 * 3600e3; return ''; }`)
	p.click(save())
	p.waitForText("The deadline of this value has passed")
	p.waitForContent(newValue(), "42")
	wantTTL(5*time.Hour, owner)
	p.reload()
	p.fill(field("Time to live"), "7h")
	p.click(save())
	p.waitForText("Saved.")
	s.wantValue(t, "expiring", "ann", "42")
	wantTTL(7*time.Hour, owner)

	p.click(edit())
	p.fill(field("Time to live"), "1ms")
	p.click(save())
	p.refreshUntil("The value has reached its deadline")
}

// testMergedAttributes saves a value while another client changes its deadline and metadata.
func (s *suite) testMergedAttributes(t *testing.T) {
	s.createKeyspace(t, "polls", `{"conflict":"siblings"}`)
	s.activateRules(t, "polls", `{"n":"sum"}`)
	p := s.openWithToasts(t, s.page())
	ownedBy := func(name string) *client.Metadata { return &client.Metadata{"owner": name} }
	for _, c := range []struct {
		key       string
		first     client.CallOptions
		metadata  string // what the user enters, if anything
		wantOwner string
	}{
		{"plain", client.CallOptions{}, "", "bob"},
		{"expiring", client.CallOptions{TTL: 9 * time.Hour, Meta: ownedBy("ann")}, "", "bob"},
		{"edited", client.CallOptions{Meta: ownedBy("ann")}, "owner: eve", "eve"},
	} {
		s.put(t, "polls", c.key, `{"n":10}`, c.first)
		p.visit(s.page("key", "polls", c.key))
		p.reload() // removes the last message
		p.click(edit())
		p.fill(newValue(), `{"n":15}`)
		if c.metadata != "" {
			p.fill(field("Metadata"), c.metadata)
		}
		other := client.CallOptions{Context: s.get(t, "polls", c.key).Context, TTL: 3 * time.Hour, Meta: ownedBy("bob")}
		s.put(t, "polls", c.key, `{"n":110}`, other)
		p.refreshUntil("Saving merges both changes")
		p.click(save())
		p.waitForText("Saved")
		s.wantValue(t, "polls", c.key, `{"n":115}`)
		if v := s.get(t, "polls", c.key); time.Until(v.Expires).Round(time.Hour) != 3*time.Hour || v.Meta["owner"] != c.wantOwner {
			t.Errorf("%s: got the deadline %v and %v, want 3 hours and the owner %s", c.key, v.Expires, v.Meta, c.wantOwner)
		}
	}

	// A deadline that has passed does not take the user's value with it.
	s.put(t, "polls", "over", `{"n":10}`, client.CallOptions{})
	p.visit(s.page("key", "polls", "over"))
	p.reload()
	p.click(edit())
	p.fill(newValue(), `{"n":15}`)
	s.put(t, "polls", "over", `{"n":110}`, client.CallOptions{Context: s.get(t, "polls", "over").Context, TTL: time.Second})
	p.refreshUntil("The value has reached its deadline", "saving creates it anew")
	p.click(save())
	p.waitForText("Saved")
	s.wantValue(t, "polls", "over", `{"n":15}`)
}
