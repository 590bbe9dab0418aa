package browser

import (
	"errors"
	"net/http"
	"testing"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

// testEditedSettings saves one setting after others have changed, and then one that has changed itself.
func (s *suite) testEditedSettings(t *testing.T) {
	s.admin(t, http.MethodPut, `{"conflict":"siblings"}`, "edits")
	p := s.openWithToasts(t, s.page("keyspaces"))
	p.click(button("Settings of edits"))
	p.fill(field("Time to live"), "48h")
	s.activateRules(t, "edits", `{"n":"sum"}`)
	s.admin(t, http.MethodPut, `{"durability":"buffered"}`, "edits")
	p.click(save())
	p.waitForText("Settings saved")
	if k, err := s.settingsOf(t, "edits"); err != nil || k.Resolver == "" || k.Durability != "buffered" || k.TTL == 0 {
		t.Fatalf("got %+v, %v; want a resolver, buffered and a ttl", k, err)
	}

	p.click(button("Settings of edits"))
	p.fill(field("Time to live"), "5h")
	s.admin(t, http.MethodPut, `{"ttl":"7h"}`, "edits")
	p.click(save())
	p.waitForText("The setting “Time to live” has changed from 48h")
	p.checkLayout("changed setting")
	p.answer("Cancel")
	p.waitForContent(field("Time to live"), "5h")
	p.click(save())
	p.answer("Save anyway")
	p.waitForNoText("Settings of edits")
	p.click(button("Settings of edits"))
	p.waitForContent(field("Time to live"), "5h")

	p.click(button("Cancel")) // without edits, this needs no confirmation
	p.waitForNoText("Settings of")
	p.fill(field("Name"), "raced")
	p.clickBefore(button("Create"), func() { s.admin(t, http.MethodPut, `{"conflict":"lww"}`, "raced") })
	p.waitForText("Keyspace raced already exists")
	if k, err := s.settingsOf(t, "raced"); err != nil || k.Conflict != "lww" {
		t.Errorf("got %+v, %v; want lww", k, err)
	}
}

func (s *suite) testSettingsOfDeletedKeyspace(t *testing.T) {
	s.admin(t, http.MethodPut, `{}`, "vanishing")
	p := s.openWithToasts(t, s.page("keyspaces"))
	p.click(button("Settings of vanishing"))
	p.fill(field("Time to live"), "48h")
	p.clickBefore(save(), func() { s.admin(t, http.MethodDelete, "", "vanishing") })
	p.waitForText("the keyspace does not exist")
	p.click(save())
	p.waitForText("Keyspace vanishing has been deleted")
	if k, err := s.settingsOf(t, "vanishing"); err == nil {
		t.Fatalf("the keyspace has been created again: %+v", k)
	}

	s.admin(t, http.MethodPut, `{}`, "vanishing")
	p.click(button("Delete vanishing"))
	p.click(button("Delete vanishing with all its data?"))
	p.waitForText("has been deleted and created again")
	p.answer("Cancel")
	_, err := s.settingsOf(t, "vanishing")
	assert.OK(t, err)
}

// testChangedResolver rolls back while somebody activates another version.
func (s *suite) testChangedResolver(t *testing.T) {
	s.admin(t, http.MethodPut, `{"conflict":"siblings"}`, "rolled")
	upload := func(rules string) { s.activateRules(t, "rolled", rules) }
	upload(`{"a":"sum"}`)
	upload(`{"a":"sum","b":"sum"}`)
	p := s.openWithToasts(t, s.page("resolvers", "rolled"))
	p.click(button("Roll back to version 1"))
	p.waitForText("Merges that are already stored stay", "dynamo resolver redo rolled --since-version 2")
	p.checkLayout("rollback")
	upload(`{"a":"sum","b":"sum","c":"sum"}`)
	p.click(button("Confirm rollback"))
	p.waitForText("Changed since you saw it", "Version 3")
	p.answer("Roll back anyway")
	p.waitForText("Rolled back. Wrong merges that are already stored still need a redo")
}

// testChangedPolicy saves after the keyspace has been switched to lww.
func (s *suite) testChangedPolicy(t *testing.T) {
	s.createKeyspace(t, "switched", `{"conflict":"siblings"}`)
	policy := func(name string) { s.admin(t, http.MethodPut, `{"conflict":"`+name+`"}`, "switched") }
	s.putText(t, "switched", "k", "first")
	p := s.openWithToasts(t, s.page("key", "switched", "k"))
	p.setViewport(390, 500, 1)
	p.click(edit())
	p.fill(newValue(), "mine")
	p.clickBefore(save(), func() {
		policy("lww")
		s.putText(t, "switched", "k", "second")
	})
	p.waitInView(button("Save anyway"))
	p.waitForText("Not saved", "replaces the current value")
	p.waitForContent(newValue(), "mine")
	s.wantValue(t, "switched", "k", "second")

	// The page has promised a sibling, which is no longer possible.
	policy("siblings")
	p.refreshUntil("Saving creates a sibling")
	p.clickBefore(save(), func() { policy("lww") })
	p.waitForText("Saving asks before it overwrites that change")
	p.apply(save(), `function() { return this.ariaDisabled ? 'it is busy' : ''; }`)
	s.wantValue(t, "switched", "k", "second")

	// The answer holds only for the value that the user has seen.
	p.clickBefore(button("Save anyway"), func() { s.putText(t, "switched", "k", "third") })
	p.waitForText("replaces whatever the key holds")
	s.wantValue(t, "switched", "k", "third")
	p.click(button("Save anyway"))
	p.waitForText("Saved.")
	s.wantValue(t, "switched", "k", "mine")
}

// testUnseenSibling keeps one sibling, while another one arrives behind the dialog.
func (s *suite) testUnseenSibling(t *testing.T) {
	s.createKeyspace(t, "kept", `{"conflict":"siblings"}`)
	s.writeConcurrent(t, "kept", "k", "1", "2")
	p := s.openWithToasts(t, s.page("key", "kept", "k"))
	p.click(button("Keep only D1"))
	s.put(t, "kept", "k", "3", client.CallOptions{})
	p.refreshUntil("3 siblings")
	p.answer("Replace D2?")
	p.waitForText("Not saved", "Other writes stay as siblings")
	p.click(button("Save anyway"))
	p.waitForText("Saved. A concurrent write is kept as a sibling")
	if v := s.get(t, "kept", "k"); len(v.Siblings) != 2 {
		t.Errorf("got %+v, want the kept sibling and the new one", v)
	}
}

// testRevertUnseen reverts a key that changes before the confirmation arrives, and then to the same version again.
func (s *suite) testRevertUnseen(t *testing.T) {
	s.createKeyspace(t, "prices", `{"conflict":"siblings","ancestors":true}`)
	dots := s.writeInOrder(t, "prices", "tea", `{"price":1}`, `{"price":2}`)
	write := func(value string) func() { return func() { s.writeInOrder(t, "prices", "tea", value) } }
	p := s.openWithToasts(t, s.page("key", "prices", "tea"))
	p.setViewport(390, 500, 1)
	p.click(button("Revert to " + dots[0]))
	p.waitForText("price: 2 → 1")
	p.clickBefore(button("Confirm revert"), write(`{"price":3}`))
	p.waitInView(button("Revert anyway"))
	p.waitForText("Not reverted", "price: 3 → 1")
	s.wantValue(t, "prices", "tea", `{"price":3}`)
	p.clickBefore(button("Revert anyway"), write(`{"price":4}`))
	p.waitForText("price: 4 → 1", "replaces whatever the key holds")
	p.clickBefore(button("Revert anyway"), write(`{"price":5}`))
	p.waitForText("Reverted.")
	s.wantValue(t, "prices", "tea", `{"price":1}`)

	write(`{"price":6}`)()
	p.reload()
	p.click(button("Revert to " + dots[0]))
	p.click(button("Confirm revert"))
	p.waitForText("Reverted.")
	s.wantValue(t, "prices", "tea", `{"price":1}`)
}

// testLostResponse repeats saves whose first attempt has been stored.
func (s *suite) testLostResponse(t *testing.T) {
	s.createKeyspace(t, "sums", `{"conflict":"siblings"}`)
	s.activateRules(t, "sums", `{"n":"sum"}`)
	p := s.openWithToasts(t, s.page())
	saveOnce := func(key string, before func()) {
		t.Helper()
		s.writeConcurrent(t, "sums", key, `{"n":10}`)
		p.visit(s.page("key", "sums", key))
		p.reload() // removes the last message
		p.click(edit())
		p.fill(newValue(), `{"n":15}`)
		before()
		p.clickAndLoseResponse(save())
	}
	const earlier = "An earlier attempt has been saved"

	saveOnce("same", func() {})
	p.reload()
	p.click(save())
	p.waitForText("Saved.")
	s.wantValue(t, "sums", "same", `{"n":15}`)

	saveOnce("changed", func() {})
	p.fill(newValue(), `{"n":16}`)
	p.click(save())
	p.waitForText(earlier, "Current value")
	p.click(button("Save anyway"))
	p.waitForText("Saved.")
	s.wantValue(t, "sums", "changed", `{"n":16}`)

	saveOnce("metadata", func() {})
	p.fill(field("Metadata"), "owner: ann")
	p.click(save())
	p.waitForText(earlier)
	p.click(button("Save anyway"))
	p.waitForText("Saved.", "owner: ann")
	s.wantValue(t, "sums", "metadata", `{"n":15}`)

	// The first request gets 412, and the second one, without a condition, loses its response.
	s.writeConcurrent(t, "sums", "merged", `{"n":10}`)
	p.visit(s.page("key", "sums", "merged"))
	p.reload()
	p.click(edit())
	p.fill(newValue(), `{"n":15}`)
	p.clickBefore(save(), func() { s.writeConcurrent(t, "sums", "merged", `{"n":11}`) })
	p.clickAndLoseResponse(button("Save anyway"))
	p.click(save())
	p.waitForText("Saved")
	s.wantValue(t, "sums", "merged", `{"n":16}`)
}

// testDoubleClick puts the confirmation under the second click of a double click.
func (s *suite) testDoubleClick(t *testing.T) {
	s.createKeyspace(t, "clicks", `{"conflict":"siblings"}`)
	s.putText(t, "clicks", "k", "still here")
	p := s.openWithToasts(t, s.page("key", "clicks", "k"))
	doubleClick := func(first, second string) {
		t.Helper()
		p.click(button(first))
		p.waitForFocus(button("Cancel")) // so that a second Enter does not confirm either
		p.clickAgain(button(second))
		if open, err := evalJS[bool](p, `() => !!document.querySelector('dialog.confirm[open]')`); err != nil || !open {
			t.Fatalf("a double click on %s has confirmed it: %v", first, err)
		}
		p.answer("Cancel")
	}
	doubleClick("Delete", "Confirm delete")
	p.visit(s.page("keyspaces"))
	p.click(button("Settings of clicks"))
	doubleClick("Delete clicks", "Delete clicks with all its data?")
	s.admin(t, http.MethodDelete, "", "clicks")
	p.visit(s.page("keys", "clicks"))
	p.waitForText("Keyspace clicks does not exist")
	doubleClick("Purge", "Purge clicks permanently?")
	p.click(button("Undelete clicks, generation 1"))
	p.waitForText("Keyspace clicks restored")
	p.visit(s.page("key", "clicks", "k"))
	p.waitForText("still here")
}

// testTourBesideKeyspace runs the tutorial in a cluster whose users have taken its name.
func (s *suite) testTourBesideKeyspace(t *testing.T) {
	s.admin(t, http.MethodPut, `{"conflict":"siblings"}`, "console-tour")
	s.putText(t, "console-tour", "cart", "mine")
	p := s.openWithToasts(t, s.page("start"))
	p.waitForText("console-tour-2")
	p.click(createCart())
	p.click(moreOf("Ann", "tea"))
	p.clickAgain(moreOf("Ann", "tea"))
	p.click(saveCart("Ann"))
	p.waitForText("The other client still has the old cart")
	s.wantValue(t, "console-tour-2", "cart", `{"items":{"tea":3,"mug":1}}`)
	p.click(button("Start over"))
	p.click(saveCart("Ann"))
	p.waitForText("The other client still has the old cart")

	s.putText(t, "console-tour-2", "other", "mine too")
	p.click(button("Start over"))
	p.waitForText("keys that the tutorial has not written")
	p.answer("Cancel")
	s.wantValue(t, "console-tour-2", "other", "mine too")
	s.wantValue(t, "console-tour", "cart", "mine")
}

// testChangedPlan confirms the replacement of a node, which has failed since the plan was shown.
func (s *suite) testChangedPlan(t *testing.T) {
	nodes := testcluster.Nodes(t, 4)
	old, next := nodes[2], nodes[3]
	three := &suite{browser: s.browser, cluster: startCluster(t, s.Binary, nodes[:3], "")}
	three.waitSynced(t)
	p := s.openWithToasts(t, three.page("members", old.ID))
	p.click(button("Replace…"))
	p.fillNode(next)
	replace := button("Replace " + old.ID + " with " + next.ID)
	// On a busy machine, the node can seem to be unreachable for a moment.
	testcluster.Eventually(t, "a plan for a running node", func() error {
		p.click(showPlan())
		p.waitForText(replace.name)
		if p.count(field("Type "+old.ID+" to confirm")) > 0 {
			return errors.New("the plan removes the node")
		}
		return nil
	})
	old.Kill()
	p.refreshUntil("unreachable zone")
	p.click(replace)
	p.waitForText("the plan has changed since you saw it", "Type "+old.ID+" to confirm")

	p.visit(three.page())
	p.waitForText("dynamo serve -f " + three.File + " --node " + old.ID)
}

func (s *suite) testSwitchToLWW(t *testing.T) {
	s.admin(t, http.MethodPut, `{"conflict":"siblings"}`, "switched")
	json := client.CallOptions{ContentType: "application/json"}
	s.put(t, "switched", "unmerged", `{"n":1}`, json)
	s.put(t, "switched", "unmerged", `{"n":2}`, json)
	s.activateRules(t, "switched", `{"n":"sum"}`)
	for _, read := range []client.Value{s.get(t, "switched", "merged"), s.get(t, "switched", "merged")} {
		json.Context = read.Context
		s.put(t, "switched", "merged", `{"n":3}`, json)
	}
	p := s.openWithToasts(t, s.page("keyspaces"))
	p.click(button("Settings of switched"))
	p.choose(element{"combobox", "Concurrent writes"}, "lww")
	p.click(save())
	p.waitForText("The siblings of 1 key are not merged")
	p.answer("Cancel")
	if got := s.get(t, "switched", "unmerged"); len(got.Siblings) != 2 {
		t.Errorf("got %+v, want both siblings", got)
	}
	p.click(save())
	p.answer("Drop siblings")
	p.waitForText("Settings saved")
	if got := s.get(t, "switched", "merged"); string(got.Bytes) != `{"n":6}` {
		t.Errorf("got %+v, want the merged value", got)
	}
}
