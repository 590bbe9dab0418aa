package browser

import (
	"net/http"
	"testing"

	"dynamo/internal/assert"
)

// testKeyDraft leaves and reloads the editor of a key. The draft must keep the state that it has started from.
func (s *suite) testKeyDraft(t *testing.T) {
	s.createKeyspace(t, "drafted", `{"conflict":"lww"}`)
	s.putText(t, "drafted", "k", "first")
	p := s.openWithToasts(t, s.page("keys", "drafted"))
	p.click(link("k"))
	p.click(edit())
	p.fill(newValue(), "my draft")
	p.fill(field("Metadata"), "owner: ann")
	p.reload()
	p.waitForContent(newValue(), "my draft")
	_, err := evalJS[bool](p, `() => { history.back(); return true; }`)
	assert.OK(t, err)
	p.waitForText("1 key")
	s.putText(t, "drafted", "k", "second")
	p.click(link("k"))
	p.waitForContent(field("Metadata"), "owner: ann")
	p.click(save())
	p.waitForText("Not saved", "second")

	p.click(button("Cancel"))
	p.answer("Cancel")
	p.waitForContent(newValue(), "my draft")
	p.discard("Cancel")
	p.reload()
	p.waitForText("Value returned to clients", "second")
}

// testLargeDraft edits a key while the tab's storage is full.
func (s *suite) testLargeDraft(t *testing.T) {
	p := s.openWithToasts(t, s.page("key", "default", "large-draft"))
	p.click(button("Write a value"))
	_, err := evalJS[bool](p, `() => {
		const set = Storage.prototype.setItem;
		Storage.prototype.setItem = function (name, text) {
			if (name.startsWith('draft')) throw new DOMException('full', 'QuotaExceededError');
			set.call(this, name, text);
		};
		return true;
	}`)
	assert.OK(t, err)
	const mayReload = `() => String(dispatchEvent(new Event('beforeunload', {cancelable: true})))`
	p.fill(newValue(), "42")
	p.waitForValue(mayReload, "false")
	p.click(link("Keyspaces"))
	p.waitForText("New keyspace")
	_, err = evalJS[bool](p, `() => { history.back(); return true; }`)
	assert.OK(t, err)
	p.waitForContent(newValue(), "42")
	p.click(save())
	p.waitForText("Saved.")
	p.waitForValue(mayReload, "true")
}

// testFormDrafts checks the other forms and editors.
func (s *suite) testFormDrafts(t *testing.T) {
	s.admin(t, http.MethodPut, `{"conflict":"siblings"}`, "forms")
	p := s.openWithToasts(t, s.page("keyspaces"))
	p.fill(field("Name"), "unfinished")
	p.click(button("Settings of forms"))
	p.fill(field("Time to live"), "48h")
	p.reload()
	p.waitForContent(field("Name"), "unfinished")
	p.click(button("Settings of default"))
	p.answer("Cancel")
	p.waitForText("Settings of forms")
	p.waitForContent(field("Time to live"), "48h")

	p.visit(s.page("members"))
	p.fill(field("Node ID"), "n9")
	p.reload()
	p.waitForContent(field("Node ID"), "n9")

	p.visit(s.page("resolvers", "forms"))
	p.click(button("Write rules"))
	p.fill(rules(), "mine: sum")
	p.click(button("Discard changes"))
	p.answer("Cancel")
	p.waitForContent(rules(), "mine: sum")
	p.discard("Discard changes")
	p.waitForNoText("Test rules")
}
