package browser

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/tests/ports"
	"dynamo/tests/testcluster"
)

// editorSuite is the example with a cluster, a login and a browser, which its tests share.
type editorSuite struct {
	*cluster
	login      *login
	pageServer *testcluster.Process
	url        string
	issuer     string
	browser    context.Context
	// ann and bob have separate browser profiles.
	ann, bob *tab
}

func TestTextEditor(t *testing.T) {
	s := startTextEditor(t)
	t.Run("Private", s.testPrivate)
	t.Run("Shared", s.testShared)
	t.Run("Viewer", s.testViewer)
	t.Run("Deleted", s.testDeleted)
	t.Run("NextUser", s.testNextUser)
	t.Run("LastEdits", s.testLastEdits)
	t.Run("BadLink", s.testBadLink)
	t.Run("TenTabs", s.testTenTabs)
	t.Run("ExpiryAndKilledNodes", s.testExpiryAndKilledNodes)
	t.Run("RotationAndOutage", s.testRotationAndOutage)
	t.Run("ReloadWithoutServers", s.testReloadWithoutServers) // last, because it stops them
}

// A cluster file of release 0.4 has neither a login nor a keyspace for cursors.
func TestTextEditorWithoutLogin(t *testing.T) {
	binary := binaryToTest(t)
	buildExample(t, "text-editor")
	page := "http://" + ports.Free(t, 1)[0]
	c := startCluster(t, binary, testcluster.Nodes(t, 1), fmt.Sprintf(`
keyspaces: [{name: docs, conflict: resolver, resolver: "builtin:yjs", ancestors: true}]
cors_origins: [%q]
`, page))
	waitForOperations(t, c.Cluster)
	startExample(t, "text-editor", "", c.File, page)
	p := open(t, startBrowser(t, *chromiumFlag), page)
	createDocument(p, "shared/", "Notes")
	typeText(p, "tea")
	allShow("Notes|tea", p)
	if warnings := p.browserErrors.take(); !strings.Contains(warnings, "set the option awarenessKeyspace") {
		t.Errorf("got %q, want a warning about cursors", warnings)
	}
}

// Bob cannot get, list, watch or change the keys of Ann.
func (s *editorSuite) testPrivate(t *testing.T) {
	ann, bob := s.tabs(t)
	key := createDocument(ann, "private/ann/", "Diary")
	typeText(ann, "secret")
	allShow("Diary|secret", ann)

	api, escaped := s.Nodes[0].URL()+"/v1/", url.QueryEscape(key)
	for _, r := range []struct{ method, path, body string }{
		{"GET", "kv/docs/?key=" + escaped, ""},
		{"GET", "kv/docs?prefix=private/ann/", ""},
		{"GET", "watch/docs?key=" + escaped, ""},
		{"GET", "watch/docs?prefix=private/ann/", ""},
		{"GET", "watch/cursors?prefix=private/ann/", ""},
		{"POST", "kv/docs/?key=" + escaped, "\x00\x00"},
		{"PUT", "kv/docs/private/ann/new", "\x00\x00"},
		{"DELETE", "kv/docs/private/ann/new", ""},
	} {
		if status := fetchStatus(bob, r.method, api+r.path, r.body); status != http.StatusForbidden {
			t.Errorf("Bob's %s %s: got status %d, want 403", r.method, r.path, status)
		}
		if status := fetchStatus(ann, r.method, api+r.path, r.body); status >= 300 {
			t.Errorf("Ann's %s %s: got status %d", r.method, r.path, status)
		}
	}
	for _, target := range []string{"kv/docs", "kv/docs?prefix=private/", "watch/docs", "cluster"} {
		if status := fetchStatus(bob, "GET", api+target, ""); status != http.StatusForbidden {
			t.Errorf("Bob's GET %s: got status %d, want 403", target, status)
		}
	}

	openDocument(bob, key)
	waitForError(bob, "You have no access", "forbidden")
	if text := bob.text(); strings.Contains(text, "secret") {
		t.Errorf("Bob's page shows %q", text)
	}
}

func (s *editorSuite) testShared(t *testing.T) {
	ann, bob, _ := s.startSharing(t, "Trip")
	typeText(ann, " tent")
	typeText(bob, " food")
	allShow("Trip|Ann: tent|Bob: food", ann, bob)
	const linesWithCursors = `() => [...document.querySelectorAll('.ql-cursor')].map((cursor) => {
		const {x, y, height} = cursor.querySelector('.ql-cursor-caret').getBoundingClientRect();
		const line = document.elementsFromPoint(x, y + height / 2).find((element) => element.matches('p'));
		return line?.textContent + cursor.querySelector('.ql-cursor-name').textContent;
	}).join()`
	ann.waitForValue(linesWithCursors, "Bob: foodbob")
	bob.waitForValue(linesWithCursors, "Ann: tentann")
	ann.setViewport(1280, 520, 1)
	ann.screenshot("text-editor", "body", 16)
	ann.setViewport(1280, 900, 1)

	offline := element{"checkbox", "Work offline"}
	bob.click(offline)
	ann.waitForNoText("Also here")
	placeCursor(bob, 2)
	typeText(bob, " <b>日本!")
	bob.press(kb.Backspace)
	setDisconnected(ann, true)
	typeText(ann, " 😀")
	ann.waitForText("Retrying")
	bob.click(offline)
	setDisconnected(ann, false)
	const want = "Trip|Ann: tent 😀|Bob: food <b>日本"
	allShow(want, ann, bob)
	ann.waitForText("Also here: bob")
}

// A viewer keeps following, also after a click into the text and a reload with a local copy.
func (s *editorSuite) testViewer(t *testing.T) {
	ann, bob := s.tabs(t)
	key := createDocument(ann, "published/ann/", "News")
	bob.refreshUntil("News")
	bob.click(element{"link", "News"})
	shows(bob, "News|")
	bob.click(editor)
	if status := fetchStatus(bob, "POST", s.Nodes[0].URL()+"/v1/kv/docs/"+key, "\x00\x00"); status != http.StatusForbidden {
		t.Errorf("Bob's write: got status %d, want 403", status)
	}
	typeText(ann, "one")
	shows(bob, "News|one")
	bob.reload()
	bob.waitForText("Read only", "Also here: ann")
	typeText(ann, " two")
	shows(bob, "News|one two")
	bob.waitForText("Read only")
}

// A copy in IndexedDB does not bring a deleted document back, even if it has unsent edits.
func (s *editorSuite) testDeleted(t *testing.T) {
	ann, bob, key := s.startSharing(t, "Draft")
	bob.click(element{"checkbox", "Work offline"})
	placeCursor(bob, 2)
	typeText(bob, " late")
	waitForLocalCopy(bob)
	_, err := evalJS[bool](ann, `() => !!(window.confirm = () => true)`)
	assert.OK(t, err)
	ann.click(element{"button", "Delete"})
	ann.waitForValue(`() => document.title`, "Documents")

	bob.reload()
	bob.click(workOffline)
	bob.waitForText("This document was deleted")
	shows(bob, "Draft|Ann:|Bob: late")
	openDocument(ann, key)
	ann.waitForText("This document was deleted")
	if s.get(t, "docs", key).Found {
		t.Error("the document is stored again")
	}
}

// All tabs are visible, and use one node. Eight have the same document open, and two have others.
func (s *editorSuite) testTenTabs(t *testing.T) {
	ann, bob := s.tabs(t)
	keys := slices.Repeat([]string{createDocument(bob, "shared/", "Tabs")}, 8)
	keys = append(keys, createDocument(ann, "shared/", "Tabs 2"), createDocument(bob, "shared/", "Tabs 3"))
	var tabs []*tab
	for _, key := range keys {
		p := ann.openTab("about:blank")
		useOnlyEndpoint(p, s.Nodes[0].URL())
		p.visit(s.link(key))
		p.waitForText("Saved")
		tabs = append(tabs, p)
	}

	texts := map[string]string{keys[0]: "Tabs|", keys[8]: "Tabs 2|", keys[9]: "Tabs 3|"}
	appendText := func(p *tab, key, text string) {
		t.Helper()
		shows(p, texts[key])
		placeCursor(p, 1)
		typeText(p, text)
		texts[key] += text
		allShow(texts[key], p)
	}
	for i, p := range tabs {
		p.waitForValue(`() => String(document.hidden)`, "false")
		appendText(p, keys[i], fmt.Sprint(i))
	}
	for _, key := range []string{keys[9], keys[8], keys[0]} {
		openDocument(bob, key)
		appendText(bob, key, "!")
	}
	for i, p := range tabs {
		allShow(texts[keys[i]], p)
	}

	// A hidden tab keeps following.
	tabs[0].setHidden(true)
	appendText(bob, keys[0], "?")
	shows(tabs[0], texts[keys[0]])
	tabs[0].setHidden(false)
}

// No edit is lost while a token expires and each node in turn is killed.
func (s *editorSuite) testExpiryAndKilledNodes(t *testing.T) {
	ann, bob, _ := s.startSharing(t, "Log")
	s.login.do(t, "lifetime 3")
	renewToken(ann)
	// Nodes tolerate a clock difference of 60 s. Until the login issues valid tokens again, writes fail too.
	s.login.do(t, "lifetime -120")
	placeCursor(ann, 1)

	first, second := "Ann:", "Bob:"
	for i, id := range s.IDs() {
		typeText(ann, " up")
		s.Node(id).Kill()
		typeText(bob, " "+id)
		if i == 0 {
			waitForError(ann, "Retrying. Your login was not accepted", "unauthorized")
		}
		typeText(ann, " "+id)
		s.login.do(t, "lifetime 3600")
		first, second = first+" up "+id, second+" "+id
		allShow("Log|"+first+"|"+second, ann, bob)
		restart(t, s.Node(id))
	}
}

func (s *editorSuite) testRotationAndOutage(t *testing.T) {
	ann, bob, _ := s.startSharing(t, "Keys")
	s.login.do(t, "rotate")
	renewToken(ann) // Bob keeps a token of the old key
	oldHeader, _, _ := strings.Cut(accessToken(bob), ".")
	if strings.HasPrefix(accessToken(ann), oldHeader) {
		t.Fatal("the new token has the ID of the old key")
	}
	bothAreAccepted := func() error {
		for _, n := range s.Nodes {
			for _, p := range []*tab{ann, bob} {
				if status := fetchStatus(p, "GET", n.URL()+"/v1/whoami", ""); status != http.StatusOK {
					return fmt.Errorf("%s: status %d", n.ID, status)
				}
			}
		}
		return nil
	}
	testcluster.Eventually(t, "all nodes to accept both keys", bothAreAccepted)

	s.login.do(t, "stop")
	assert.OK(t, bothAreAccepted())
	ann.reload()
	placeCursor(ann, 1)
	typeText(ann, " new")
	typeText(bob, " old")
	allShow("Keys|Ann: new|Bob: old", ann, bob)

	// Ann's token expires during the next outage. She can still type, and all is saved when the login returns.
	s.login.do(t, "lifetime 3")
	s.login.do(t, "start")
	renewToken(ann)
	s.login.do(t, "stop")
	waitForError(ann, "Retrying. There is no connection to the login", "token_unavailable")
	ann.waitForText("Sign in")
	placeCursor(ann, 1)
	typeText(ann, " later")
	typeText(bob, " still")
	bob.waitForText("Saved")
	s.login.do(t, "lifetime 3600")
	s.login.do(t, "start")
	const want = "Keys|Ann: new later|Bob: old still"
	allShow(want, ann, bob)
}

// The page loads, and keeps edits across a reload, while no server is reachable.
func (s *editorSuite) testReloadWithoutServers(t *testing.T) {
	ann, bob, _ := s.startSharing(t, "Train")
	ann.waitForValue(`async () => (await navigator.serviceWorker.ready).active.state`, "activated")
	assert.OK(t, s.pageServer.Stop(syscall.SIGTERM))
	for _, n := range s.Nodes {
		n.Kill()
	}
	typeText(ann, " tunnel")
	waitForLocalCopy(ann)
	ann.reload()
	ann.waitForText("Retrying")
	shows(ann, "Train|Ann: tunnel|Bob:")
	s.Start()
	allShow("Train|Ann: tunnel|Bob:", ann, bob)
}

// startTextEditor starts a cluster with the example's keyspaces and grants, a login, and the page.
func startTextEditor(t *testing.T) *editorSuite {
	const adminToken = "admin-token-of-the-test"
	binary := binaryToTest(t)
	buildExample(t, "text-editor")
	example, err := os.ReadFile(root + "/examples/text-editor/cluster.yaml")
	assert.OK(t, err)
	addresses := ports.Free(t, 2)
	page, issuer := "http://"+addresses[0], "http://"+addresses[1]
	_, yaml, _ := strings.Cut(string(example), "\nkeyspaces:")
	yaml = strings.NewReplacer(
		"http://127.0.0.1:7410", page,
		"http://127.0.0.1:7420", issuer,
		"${EXAMPLE_ADMIN_TOKEN}", adminToken,
		"${EXAMPLE_SECRET}", "the-cluster-secret-of-the-text-editor-test",
		"example-login", "test-login", // so that the example does not start its own
	).Replace("keyspaces:" + yaml)

	s := &editorSuite{url: page, issuer: issuer, login: startLogin(t, issuer, "text-editor", page)}
	c := testcluster.New(t, testcluster.Config{Binary: binary, Nodes: testcluster.Nodes(t, 3), YAML: yaml, Token: adminToken})
	c.Start()
	c.WaitReady()
	waitForOperations(t, c)
	s.cluster = &cluster{c, c.Client()}
	s.pageServer = startExample(t, "text-editor", "", c.File, page)
	s.browser = startBrowser(t, *chromiumFlag)
	s.ann, s.bob = open(t, s.browser, page), open(t, s.browser, page)
	signIn(s.ann, "ann")
	signIn(s.bob, "bob")
	return s
}

// waitForOperations waits until all nodes have compiled the resolver.
func waitForOperations(t *testing.T, c *testcluster.Cluster) {
	t.Helper()
	for _, id := range c.IDs() {
		testcluster.Eventually(t, id+" to accept operations", func() error {
			_, err := c.Client(id).Do(t.Context(), client.Request{Method: "POST", Path: "/v1/kv/docs/empty", Body: []byte{0, 0}})
			return err
		})
	}
}

// tabs returns the tabs of the two users, which report failures to t until it ends.
func (s *editorSuite) tabs(t *testing.T) (ann, bob *tab) {
	for _, p := range []*tab{s.ann, s.bob} {
		parent := p.t
		p.t = t
		t.Cleanup(func() { p.t = parent })
	}
	return s.ann, s.bob
}

func (s *editorSuite) link(key string) string { return s.url + "/#key=" + url.QueryEscape(key) }

// startSharing opens a new document for two users. It has a line for each, with that user's cursor at its end.
func (s *editorSuite) startSharing(t *testing.T, title string) (ann, bob *tab, key string) {
	t.Helper()
	ann, bob = s.tabs(t)
	key = createDocument(ann, "shared/", title)
	typeText(ann, "Ann:")
	typeKeys(ann, kb.Enter)
	typeText(ann, "Bob:")
	openDocument(bob, key)
	allShow(title+"|Ann:|Bob:", ann, bob)
	placeCursor(ann, 1)
	placeCursor(bob, 2)
	return ann, bob, key
}

var editor = element{"textbox", "Text"}

// createDocument creates and opens a document, puts the cursor below its title, and returns its key.
func createDocument(p *tab, folder, title string) string {
	p.t.Helper()
	p.fill(element{"textbox", "Title"}, title)
	p.choose(element{"combobox", "Folder"}, folder)
	p.click(element{"button", "Create"})
	allShow(title+"|", p)
	placeCursor(p, 1)
	key, err := evalJS[string](p, `() => new URLSearchParams(location.hash.slice(1)).get('key')`)
	assert.OK(p.t, err)
	return key
}

func openDocument(p *tab, key string) {
	p.t.Helper()
	_, err := evalJS[string](p, `(key) => location.hash = String(new URLSearchParams({key}))`, key)
	assert.OK(p.t, err)
	p.waitForValue(`() => document.title`, path.Base(key))
}

// blocks is the CSS selector of the editor's lines.
const blocks = `.ql-editor :is(p, h1, h2, li, blockquote, .ql-code-block)`

// placeCursor puts the cursor at the end of a block. The title is block 0.
func placeCursor(p *tab, block int) {
	p.t.Helper()
	p.apply(editor, `function(selector, block) {
		const line = document.querySelectorAll(selector)[block];
		if (!line) return 'there is no such block';
		this.focus();
		if (line.textContent) getSelection().collapse(line.lastChild, line.lastChild.length);
		else getSelection().collapse(line, 0);
		return '';
	}`, blocks, block)
}

func typeText(p *tab, text string) {
	p.t.Helper()
	for _, character := range text {
		_, err := chromedp.Call(p.ctx, input.InsertText, input.InsertTextParams{Text: string(character)})
		assert.OK(p.t, err)
	}
}

// typeKeys presses keys as a keyboard does. Unlike tab.press, it types nothing for a key that the editor has handled.
func typeKeys(p *tab, keys string) {
	p.t.Helper()
	for _, key := range keys {
		events := kb.Encode(key)
		down, up := events[0], events[len(events)-1]
		down.Text = events[1].Text
		for _, event := range []*input.DispatchKeyEventParams{down, up} {
			_, err := chromedp.Call(p.ctx, input.DispatchKeyEvent, *event)
			assert.OK(p.t, err)
		}
	}
}

// editorText is a JavaScript function that returns the editor's text, with "|" between its blocks.
const editorText = `() => [...document.querySelectorAll('` + blocks + `')].map((block) => block.textContent).join('|')`

// shows waits until the editor has a text.
func shows(p *tab, want string) {
	p.t.Helper()
	p.waitForValue(editorText, want)
}

// allShow waits until all tabs show a text, and have saved their edits.
func allShow(want string, tabs ...*tab) {
	for _, p := range tabs {
		p.t.Helper()
		shows(p, want)
		p.waitForText("Saved")
	}
}

// waitForError waits until the status line has a text for the user, and its tooltip has the cause.
func waitForError(p *tab, text, cause string) {
	p.t.Helper()
	p.waitForValue(fmt.Sprintf(`() => {
		const {textContent, title} = document.querySelector('#status');
		return textContent.includes(%q) && title.includes(%q) ? '' : textContent + ' | ' + title;
	}`, text, cause), "")
}

// waitForLocalCopy waits for the page's writes to IndexedDB, which runs a read after all earlier writes.
func waitForLocalCopy(p *tab) {
	p.t.Helper()
	p.waitForValue(`async () => {
		const result = (request) => new Promise((resolve) => { request.onsuccess = () => resolve(request.result); });
		const databases = await indexedDB.databases();
		if (databases.length === 0) return 'no database'; // the list lacks one that the page is still creating
		for (const {name} of databases) {
			const db = await result(indexedDB.open(name));
			await result(db.transaction('updates').objectStore('updates').count());
			db.close();
		}
		return 'written';
	}`, "written")
}

// useOnlyEndpoint makes the pages that a tab loads from now on send all requests to one node or proxy.
func useOnlyEndpoint(p *tab, endpoint string) {
	p.t.Helper()
	p.runBeforePages(fmt.Sprintf(`{
		const send = fetch;
		window.fetch = async (url, options) => {
			const response = await send(url, options);
			return url === 'config.json' ? Response.json({...(await response.json()), endpoints: [%q]}) : response;
		};
	}`, endpoint))
}
