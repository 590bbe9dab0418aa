package browser

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

// TestConsoleEveryday has the ordinary steps in which the console could lose something, or say something wrong.
func TestConsoleEveryday(t *testing.T) {
	binary := binaryToTest(t)
	s := &suite{browser: startBrowser(t, *chromiumFlag)}
	s.cluster = startCluster(t, binary, testcluster.Nodes(t, 3), "")
	t.Run("MergeKeepsAttributes", s.testMergeKeepsAttributes)
	t.Run("EqualCarts", s.testEqualCarts)
	t.Run("JSONOfOtherType", s.testJSONOfOtherType)
	t.Run("ActivateAndLeave", s.testActivateAndLeave)
	t.Run("NewKeyspace", s.testNewKeyspace)
	t.Run("PolicyAfterRemoval", s.testPolicyAfterRemoval)
	t.Run("LateBody", s.testLateBody)
	t.Run("TokenCharacters", s.testTokenCharacters)
	t.Run("LinkToAncestors", s.testLinkToAncestors)
	t.Run("ControlsInMessages", s.testControlsInMessages)
	t.Run("LongNameAndTouch", s.testLongNameAndTouch)
	t.Run("SteadyButtons", s.testSteadyButtons)
	t.Run("KeyCounts", s.testKeyCounts)
	t.Run("RemoveFile", s.testRemoveFile)
	t.Run("EmptyN", s.testEmptyN)
	t.Run("HistoryNeedsAllNodes", s.testHistoryNeedsAllNodes) // last, because it stops a node
}

func (s *suite) testMergeKeepsAttributes(t *testing.T) {
	s.createKeyspace(t, "leases", `{"conflict":"siblings"}`)
	s.put(t, "leases", "k", `{"a":1}`, client.CallOptions{W: "all", TTL: 5 * time.Hour, Meta: &client.Metadata{"owner": "ann", "room": "1"}})
	s.put(t, "leases", "k", `{"b":1}`, client.CallOptions{W: "all", TTL: time.Hour, Meta: &client.Metadata{"owner": "ann", "floor": "2"}})
	p := open(t, s.browser, s.page("key", "leases", "k"))
	p.click(button("Merge by hand"))
	p.fill(newValue(), `{"a":1,"b":1}`)
	p.click(save())
	p.waitForText("Saved.", "one version")
	v := s.get(t, "leases", "k")
	if got := fmt.Sprint(v.Meta); got != "map[floor:2 owner:ann room:1]" {
		t.Errorf("got the metadata %s, want that of both siblings", got)
	}
	if left := time.Until(v.Expires); left < 4*time.Hour || left > 6*time.Hour {
		t.Errorf("got the deadline %v, want the later one, in 5 hours", v.Expires)
	}
}

func (s *suite) testEqualCarts(t *testing.T) {
	p := open(t, s.browser, s.page("start"))
	p.click(createCart())
	for _, e := range []element{moreOf("Ann", "tea"), button("Ann: less mug"), button("Ben: less bread"), saveCart("Ann"), saveCart("Ben")} {
		p.click(e)
	}
	p.waitForText("Ann saved 2 tea. Ben had not seen that and saved 2 tea.", "2 siblings")
	p.click(mergeCarts())
	p.waitForText(`{ "items": { "tea": 3 } }`, "answers 200 OK")
	p.click(writeMerged())
	p.click(deleteTour())
	p.waitForText("Keyspace console-tour deleted")
}

func (s *suite) testJSONOfOtherType(t *testing.T) {
	s.createKeyspace(t, "forms", `{"conflict":"siblings"}`)
	for i, contentType := range []string{"application/x-www-form-urlencoded", "text/plain"} {
		key := fmt.Sprint(i)
		s.put(t, "forms", key, `{"tea":1}`, client.CallOptions{ContentType: contentType, W: "all"})
		p := open(t, s.browser, s.page("key", "forms", key))
		p.click(edit())
		p.fill(newValue(), `{"tea":2,}`)
		p.click(save())
		p.waitForText("not valid JSON")
		if got := string(s.get(t, "forms", key).Bytes); got != `{"tea":1}` {
			t.Errorf("%s: got %s, want the old value", contentType, got)
		}
		p.fill(newValue(), "no JSON on purpose")
		p.click(save())
		p.waitForText("Saved.")
	}
}

func (s *suite) testActivateAndLeave(t *testing.T) {
	s.createKeyspace(t, "leaving", `{"conflict":"siblings"}`)
	p := open(t, s.browser, s.page("resolvers", "leaving"))
	p.click(button("Test"))
	runScript(p, `const send = fetch, said = document.querySelector('#said');
		const left = new Promise((resolve) => addEventListener('hashchange', resolve));
		window.fetch = (url, options) => (url.includes('/promote') ? left.then(() => send(url, options)) : send(url, options));
		window.messages = [];
		new MutationObserver(() => messages.push(said.textContent)).observe(said, {childList: true})`)
	p.click(activate())
	p.click(link("Keys"))
	p.waitForValue(`() => messages.join('|')`, "Resolver activated.|") // it has gone, and no other has followed
}

func (s *suite) testNewKeyspace(t *testing.T) {
	s.createKeyspace(t, "carts", `{"conflict":"siblings"}`)
	p := open(t, s.browser, s.page("keys", "carts"))
	p.waitForText("carts is empty")
	p.click(link("Keyspaces"))
	p.fill(field("Name"), "orders")
	p.click(button("Create"))
	p.waitForText("Keyspace orders created")
	p.click(link("Resolvers"))
	p.click(button("Test"))
	p.click(button("Activate for orders"))
	p.waitForText("Resolver activated")
	p.click(link("Keyspaces"))
	p.waitForText("carts siblings", "orders merged by builtin:cart")
}

func (s *suite) testPolicyAfterRemoval(t *testing.T) {
	s.createKeyspace(t, "latest", `{"conflict":"lww"}`)
	p := open(t, s.browser, s.page("resolvers", "latest"))
	p.waitForText("The last write wins")
	p.click(button("Test"))
	p.click(activate())
	p.click(button("Remove resolver"))
	p.answer("Clients will get siblings. Remove?")
	p.waitForText("None. Clients get the siblings.")
	p.click(link("Keyspaces"))
	p.waitForText("latest siblings")
}

// The time limit of a request ends between the headers and the body of its response.
func (s *suite) testLateBody(t *testing.T) {
	p := s.openWithToasts(t, s.page("keyspaces"))
	p.fill(field("Name"), "later")
	p.onNextWrite(`async (send) => new Response(new ReadableStream({
		start: (body) => body.error(new DOMException('signal timed out', 'TimeoutError')),
	}), await send())`)
	p.click(button("Create"))
	p.waitForText("The response did not arrive in full")
}

func (s *suite) testTokenCharacters(t *testing.T) {
	p := open(t, s.browser, s.page())
	p.waitForText("replicas reachable")
	p.click(askToken())
	for pasted, want := range map[string]string{"“secret”": "“ (U+201C)", "sec…": "… (U+2026)", "sec\u200bret": "U+200B", "sécret": "é (U+00E9)"} {
		p.fill(token(), pasted)
		p.click(setToken())
		p.waitForText("The token has the invalid character " + want)
	}
	p.press(kb.Escape)
	p.waitForValue(`() => String(sessionStorage.getItem('token'))`, "null")
}

func (s *suite) testLinkToAncestors(t *testing.T) {
	s.createKeyspace(t, "plain", `{"conflict":"siblings","ancestors":false}`)
	p := open(t, s.browser, s.page("key", "plain", "k"))
	p.click(link("Change the setting “Ancestors”"))
	p.waitForText("Settings of plain")
	p.choose(element{"combobox", "Ancestors"}, "true")
	p.click(save())
	p.waitForText("Settings saved")
	p.waitForNoText("Settings of plain")
	p.visit(s.page("key", "plain", "k"))
	p.waitForText("There are no versions")
}

func (s *suite) testControlsInMessages(t *testing.T) {
	s.createKeyspace(t, "advice", `{"conflict":"siblings","ancestors":false}`)
	p := open(t, s.browser, s.page("resolvers", "advice"))
	p.click(button("Write a script"))
	p.click(button("Test script"))
	p.waitForText("switch on “Ancestors” in the settings of advice")

	p.visit(s.page("keyspaces"))
	p.click(button("Settings of advice"))
	p.fill(element{"spinbutton", "Replicas (N)"}, "4")
	p.click(save())
	p.waitForText("choose “Add a node” on the page Overview")
	p.discard("Cancel")

	assert.OK(t, s.client.JSON(t.Context(), client.Request{Method: http.MethodDelete, Path: client.Path("keyspaces", "advice")}, nil))
	s.createKeyspace(t, "advice", `{}`)
	p.apply(element{"button", "Undelete advice, generation *"}, `function() { this.click(); return ''; }`)
	p.waitForText("then choose “Undelete” for the earlier one")
}

// smallTargetsJS lists controls that are too small for a finger. WCAG 2.2 (2.5.5) exempts links within a sentence.
const smallTargetsJS = `() => [...document.querySelectorAll('button, .button, input, select, textarea, summary, .top a, .crumb a, table a')]
	.map((e) => (e.matches('[type=checkbox], .drop *') ? e.closest('label') : e))
	.filter((e) => e.checkVisibility() && Math.min(e.getBoundingClientRect().width, e.getBoundingClientRect().height) < 43.9)
	.map((e) => e.outerHTML.slice(0, 120))`

func (s *suite) testLongNameAndTouch(t *testing.T) {
	name := strings.Repeat("w", 63)
	s.createKeyspace(t, name, `{"conflict":"siblings","ancestors":true,"max_bytes":100000000}`)
	s.createKeyspace(t, name[1:], `{}`)
	assert.OK(t, s.client.JSON(t.Context(), client.Request{Method: http.MethodDelete, Path: client.Path("keyspaces", name[1:])}, nil))
	s.writeConcurrent(t, name, "k", `{"items":{"tea":1}}`, `{"items":{"tea":2}}`)
	p := open(t, s.browser, s.page())
	for _, c := range []struct{ page, click, text string }{
		{"", "", "Stored"},
		{"keyspaces", "Settings of " + name, "Trash"},
		{"keys/" + name, "New key", "2 siblings"},
		{"key/" + name + "/k", "Merge by hand", "Start from"},
		{"resolvers/" + name, "Test", "Activate for"},
		{"members/n2", "", "Decommission"},
		{"start", "Create the cart", "Save both"},
	} {
		p.setViewport(1280, 900, 1)
		p.visit(s.page(c.page))
		if c.click != "" {
			p.click(button(c.click))
		}
		p.waitForText(c.text)
		p.checkLayout(c.page)
		p.do(chromedp.EmulateViewport(1024, 3000, chromedp.EmulateTouch))
		for _, small := range call[[]string](p, smallTargetsJS) {
			t.Errorf("page %q: too small for a finger: %s", c.page, small)
		}
	}
}

func (s *suite) testSteadyButtons(t *testing.T) {
	s.createKeyspace(t, "steady", `{"conflict":"siblings"}`)
	s.writeConcurrent(t, "steady", "k", `{"v":1}`)
	p := open(t, s.browser, s.page("key", "steady", "k"))
	p.setViewport(390, 2000, 1)
	const remember = `function() { const r = this.getBoundingClientRect(); window.place = [r.x + 5, r.y + 5]; return ''; }`
	const isInPlace = `function() { const r = this.getBoundingClientRect(); return r.x + 5 === place[0] && r.y + 5 === place[1] ? '' : 'it has moved'; }`

	// The key changes between the press and the release.
	p.apply(edit(), remember)
	at := call[[]float64](p, `() => window.place`)
	p.do(chromedp.MouseEvent(chromedp.MousePressed, at[0], at[1], chromedp.ButtonLeft, chromedp.ClickCount(1)))
	s.writeConcurrent(t, "steady", "k", `{"v":2,"more":[1,2,3]}`)
	p.waitForValue(`async () => String((await import('./lineage.js')).lineageOf('steady', 'k').nodes[1]?.gist?.includes('more'))`, "true")
	p.apply(edit(), isInPlace)
	p.do(chromedp.MouseEvent(chromedp.MouseReleased, at[0], at[1], chromedp.ButtonLeft, chromedp.ClickCount(1)))

	// The editor's warning takes no new room.
	p.waitForText("Replace D2")
	p.apply(save(), remember)
	s.writeConcurrent(t, "steady", "k", `{"v":3}`)
	p.refreshUntil("The key has changed since you opened the editor")
	p.apply(save(), isInPlace)
}

func (s *suite) testKeyCounts(t *testing.T) {
	s.createKeyspace(t, "growing", `{"conflict":"siblings"}`)
	p := open(t, s.browser, s.page("keyspaces"))
	p.waitForText("growing siblings 0 ")
	for _, key := range []string{"a", "b", "c"} {
		s.put(t, "growing", key, "v", client.CallOptions{W: "all"})
	}
	p.waitForText("growing siblings 3 ")
}

func (s *suite) testRemoveFile(t *testing.T) {
	s.createKeyspace(t, "files", `{"conflict":"siblings"}`)
	s.put(t, "files", "k", "old", client.CallOptions{ContentType: "text/plain", W: "all"})
	path := filepath.Join(t.TempDir(), "wrong.png")
	assert.OK(t, os.WriteFile(path, []byte("wrong"), 0o600))
	p := open(t, s.browser, s.page("key", "files", "k"))
	p.click(edit())
	p.fill(newValue(), "typed")
	p.upload(button("or upload"), path)
	p.click(button("Remove file"))
	p.click(save())
	p.waitForText("Saved.")
	if v := s.get(t, "files", "k"); string(v.Bytes) != "typed" || v.ContentType != "text/plain" {
		t.Errorf("got %q as %s, want the typed text", v.Bytes, v.ContentType)
	}
}

func (s *suite) testEmptyN(t *testing.T) {
	s.createKeyspace(t, "emptied", `{}`)
	p := open(t, s.browser, s.page("keyspaces"))
	p.click(button("Settings of emptied"))
	n := element{"spinbutton", "Replicas (N)"}
	p.fill(n, "1")
	p.press(kb.Backspace)
	p.click(save())
	p.waitForFocus(n) // where the browser says that it is required
	p.apply(n, `function() { return this.matches(':user-invalid') ? '' : 'it counts as valid'; }`)
}

func (s *suite) testHistoryNeedsAllNodes(t *testing.T) {
	s.createKeyspace(t, "past", `{"conflict":"siblings","ancestors":true}`)
	s.writeConcurrent(t, "past", "k", `{"v":1}`)
	s.Nodes[2].Kill()
	p := open(t, s.browser, s.page("key", "past", "k"))
	p.waitForText("The history needs all nodes that store this key, and one of them is unreachable.")
}
