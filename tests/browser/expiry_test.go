package browser

import (
	"testing"
	"time"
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

	p.click(edit())
	p.fill(field("Time to live"), "1ms")
	p.click(save())
	p.refreshUntil("The value has reached its deadline")
}
