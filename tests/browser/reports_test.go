package browser

import (
	"bytes"
	"image"
	"image/png"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

// waitForToast waits until the message at the bottom of the page is exactly text.
func (p *tab) waitForToast(text string) {
	p.t.Helper()
	p.waitForValue(`() => document.getElementById('said').textContent`, text)
}

// testToasts compares the message after a write with what clients get.
func (s *suite) testToasts(t *testing.T) {
	s.createKeyspace(t, "toasts", `{"conflict":"siblings"}`)
	s.writeConcurrent(t, "toasts", "k", "1", "2")
	p := s.openWithToasts(t, s.page("key", "toasts", "k"))
	p.click(button("Merge by hand"))
	p.fill(newValue(), "3")
	p.click(save())
	p.waitForToast("Saved.")
	if text := p.text(); strings.Contains(text, "?:") {
		t.Errorf("a version has no label: %s", text)
	}

	p.click(button("Delete"))
	p.clickBefore(button("Confirm delete"), func() { s.putText(t, "toasts", "k", "unseen") })
	p.click(button("Delete anyway"))
	p.waitForToast("The key still has a value, from a write that you had not seen.")

	s.createKeyspace(t, "toasts-merged", `{"conflict":"siblings"}`)
	s.activateRules(t, "toasts-merged", `{"n":"sum"}`)
	s.writeConcurrent(t, "toasts-merged", "k", `{"n":1}`)
	p.visit(s.page("key", "toasts-merged", "k"))
	p.waitForText("explain toasts-merged k")
	p.click(edit())
	p.fill(newValue(), `{"n":2}`)
	s.writeConcurrent(t, "toasts-merged", "k", `{"n":5}`)
	p.refreshUntil("Saving merges both changes")
	p.click(save())
	p.waitForToast("Saved, and merged with a concurrent write.")
	p.click(button("Delete"))
	p.click(button(p.dialogButton()))
	p.waitForToast("Deleted.")
}

// dialogButton returns the label of the button that confirms the open dialog.
func (p *tab) dialogButton() string {
	p.t.Helper()
	label, err := evalJS[string](p, `() => document.querySelector('dialog.confirm button.danger').textContent`)
	assert.OK(p.t, err)
	return label
}

func (s *suite) testMissingHistory(t *testing.T) {
	s.createKeyspace(t, "forgetful", `{"conflict":"siblings"}`)
	p := s.openWithToasts(t, s.page("key", "forgetful", "k"))
	p.waitForText("no history, because the option ancestors of forgetful is off")
	s.admin(t, http.MethodPut, `{"ancestors":true}`, "forgetful")
	p.refreshUntil("There are no versions. Nodes keep versions for about a day")

	dots := s.writeInOrder(t, "forgetful", "k", "1", "2")
	p.click(button("Revert to " + dots[0])) // the list stays as it is from now on
	p.waitForText("Confirm revert")
	assert.OK(t, s.client.JSON(t.Context(), client.Request{Method: http.MethodDelete, Path: client.Path("history", "forgetful", "k")}, nil))
	p.click(button("View " + dots[0]))
	p.waitForText("A backup may still have the value")
}

// testDeletedKeyspace deletes a keyspace while each of its pages is open.
func (s *suite) testDeletedKeyspace(t *testing.T) {
	s.createKeyspace(t, "doomed", `{"conflict":"siblings"}`)
	s.putText(t, "doomed", "k", "its value")
	undelete := button("Undelete doomed, generation 1")
	p := s.openWithToasts(t, s.page())
	// The page "keys" has no keyspace in its address, and shows the last one.
	for _, c := range []struct{ page, text string }{{"key/doomed/k", "its value"}, {"resolvers/doomed", "No conflicts"}, {"keys", "1 key"}} {
		p.visit(s.page(c.page))
		p.waitForText(c.text)
		s.admin(t, http.MethodDelete, "", "doomed")
		p.refreshUntil("Keyspace doomed does not exist")
		p.waitForNoText(c.text)
		p.click(undelete)
		p.waitForText(c.text)
	}
	p.visit(s.page("keyspaces"))
	p.waitForText("doomed")
	s.admin(t, http.MethodDelete, "", "doomed")
	p.waitForValue(`() => String(!!document.querySelector('[aria-label="Settings of doomed"]'))`, "false")
	p.click(undelete)
	p.waitForText("Keyspace doomed restored")
}

func (s *suite) testKeyspaceInView(t *testing.T) {
	s.admin(t, http.MethodPut, `{}`, "view-a")
	s.admin(t, http.MethodPut, `{}`, "view-b")
	p := s.openWithToasts(t, s.page("key", "view-b", "k"))
	p.waitForText("No versions")
	p.click(link("Resolvers"))
	p.waitForText("No conflicts")
	p.waitForContent(element{"combobox", "Keyspace"}, "view-b")
	p.choose(element{"combobox", "Keyspace"}, "view-a")
	p.waitForValue(`() => document.querySelector('main option[selected]')?.textContent ?? ''`, "view-a")
	p.click(link("Keys"))
	p.waitForText("view-a is empty")
}

// testEditorInput uploads a picture, and saves an empty merge.
func (s *suite) testEditorInput(t *testing.T) {
	s.createKeyspace(t, "inputs", `{"conflict":"siblings"}`)
	var picture bytes.Buffer
	assert.OK(t, png.Encode(&picture, image.NewGray(image.Rect(0, 0, 2, 2))))
	path := filepath.Join(t.TempDir(), "dot.png")
	assert.OK(t, os.WriteFile(path, picture.Bytes(), 0o600))
	p := s.openWithToasts(t, s.page("key", "inputs", "picture"))
	p.click(button("Write a value"))
	p.upload(button("or upload"), path)
	p.waitForContent(field("Content type"), "image/png")
	p.fill(field("Content type"), "application/json")
	p.click(save())
	p.waitForText("The value is not valid JSON")
	p.fill(field("Content type"), "image/png")
	p.click(save())
	p.waitForText("Saved.", "image/png · 2 × 2")

	for _, value := range []string{"one", "two"} {
		s.put(t, "inputs", "text", value, client.CallOptions{ContentType: "text/plain", W: "all"})
	}
	p.visit(s.page("key", "inputs", "text"))
	p.click(button("Merge by hand"))
	p.click(save())
	p.waitForText("The editor is empty")
	p.fill(newValue(), "typed")
	p.discard("D1")
	p.click(button("D2")) // there is nothing to lose
	p.click(save())
	p.waitForText("one version")
	s.wantValue(t, "inputs", "text", "two")
}

func (s *suite) testSearchAgain(t *testing.T) {
	s.createKeyspace(t, "searched", `{"conflict":"siblings"}`)
	p := s.openWithToasts(t, s.page("keys/searched?prefix=a"))
	p.waitForText("No keys found")
	s.putText(t, "searched", "apple", "red")
	p.click(search())
	p.waitForText("apple")
}

func (p *tab) fillNode(n *testcluster.Node) {
	p.t.Helper()
	p.fill(field("Node ID"), n.ID)
	p.fill(zone(), n.Zone)
	p.fill(field("Client address"), n.HTTP)
	p.fill(field("Peer address"), n.Peer)
	p.fill(field("Gossip address"), n.Gossip)
}

func (s *suite) testJoinOfMember(t *testing.T) {
	member := s.Nodes[0]
	p := s.openWithToasts(t, s.page("members"))
	p.fillNode(member)
	p.click(showPlan())
	p.waitForText("n1 is already a member. There is nothing to add.")
	if p.count(addNode(member.ID)) > 0 {
		t.Error("the page offers to add the member")
	}
	p.fill(zone(), "elsewhere")
	p.click(showPlan())
	p.waitForText("n1 is already a member. This changes its zone or weight.", "Update n1")
	p.fill(field("Client address"), testcluster.Nodes(t, 1)[0].HTTP)
	p.click(showPlan())
	p.waitForText("n1 is already a member, with http " + member.HTTP)
}
