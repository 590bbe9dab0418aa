package browser

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

func TestTextEditorTogether(t *testing.T) {
	s := startTextEditor(t)
	t.Run("EmptyParagraph", s.testEmptyParagraph)
	t.Run("OnlineWhileTyping", s.testOnlineWhileTyping)
	t.Run("ChangedParagraph", s.testChangedParagraph)
	t.Run("HeadingAndList", s.testHeadingAndList)
	t.Run("RandomEdits", s.testRandomEdits)
	t.Run("InputMethod", s.testInputMethod)
	t.Run("Undo", s.testUndo)
	t.Run("CaretInView", s.testCaretInView)
	t.Run("WorkOffline", s.testWorkOffline)
	t.Run("ErrorGoes", s.testErrorGoes)
	t.Run("LoginTwice", s.testLoginTwice)
	t.Run("TipTap", s.testTipTap)
	t.Run("Conversion", s.testConversion)
	t.Run("ConvertedSize", s.testConvertedSize)
	t.Run("Unconverted", s.testUnconverted)
	t.Run("ClosedTab", s.testClosedTab)
	t.Run("HangingServer", s.testHangingServer) // these two are last, because they replace the page's server
	t.Run("Recipe", s.testRecipe)
}

// startEmpty opens a new document for two users, with their cursors in its empty paragraph. Bob works offline.
func (s *editorSuite) startEmpty(t *testing.T, title string) (ann, bob *tab) {
	t.Helper()
	ann, bob = s.tabs(t)
	openDocument(bob, createDocument(ann, "shared/", title))
	allShow(title+"|", bob)
	bob.click(workOffline)
	placeCursor(bob, 1)
	return ann, bob
}

// waitForEither waits until a tab shows both texts after a prefix, in any order, and returns all that it shows.
func waitForEither(p *tab, prefix, a, b string) (got string) {
	p.t.Helper()
	testcluster.Eventually(p.t, fmt.Sprintf("%q and %q", a, b), func() error {
		if got = call[string](p, editorText); got != prefix+a+b && got != prefix+b+a {
			return fmt.Errorf("got %q", got)
		}
		return nil
	})
	return got
}

func (s *editorSuite) testEmptyParagraph(t *testing.T) {
	ann, bob := s.startEmpty(t, "Empty")
	typeText(bob, "Call Bob.")
	typeText(ann, "Buy milk.")
	bob.click(workOffline)
	both := waitForEither(ann, "Empty|", "Buy milk.", "Call Bob.")
	allShow(both, ann, bob)
	ann.reload()
	bob.reload()
	allShow(both, ann, bob)
	bob.click(workOffline)
	placeCursor(ann, 1)
	placeCursor(bob, 1)
	typeText(ann, " a")
	typeText(bob, " b")
	bob.click(workOffline)
	allShow(waitForEither(ann, both, " a", " b"), ann, bob)
}

func (s *editorSuite) testOnlineWhileTyping(t *testing.T) {
	ann, bob := s.startEmpty(t, "Typing")
	typeText(bob, "Call Bob.")
	typeText(ann, "Buy ")
	bob.click(workOffline)
	typeText(ann, "milk ")
	waitForEither(ann, "Typing|", "Buy milk ", "Call Bob.")
	typeText(ann, "and tea.")
	allShow(waitForEither(ann, "Typing|", "Buy milk and tea.", "Call Bob."), ann, bob)
}

// Bob's word stays, whatever Ann makes of its paragraph.
func (s *editorSuite) testChangedParagraph(t *testing.T) {
	for _, c := range []struct{ title, shortcut, selector string }{
		{"List", "- ", "li[data-list=bullet]"},
		{"Heading", "## ", "h2"},
	} {
		ann, bob := s.startEmpty(t, c.title)
		typeText(bob, "milk")
		typeKeys(ann, c.shortcut+"oat milk")
		allShow(c.title+"|oat milk", ann)
		bob.click(workOffline)
		both := waitForEither(ann, c.title+"|", "oat milk", "milk")
		allShow(both, bob)
		ann.reload()
		for _, p := range []*tab{ann, bob} {
			p.waitForValue(fmt.Sprintf(`() => %q + document.querySelector('.ql-editor %s')?.textContent`, c.title+"|", c.selector), both)
		}
	}

	ann, bob, _ := s.startSharing(t, "Removed")
	bob.click(workOffline)
	placeCursor(bob, 2)
	typeText(bob, " tent")
	placeCursor(ann, 2)
	typeKeys(ann, strings.Repeat(kb.Backspace, len("|Bob:")))
	allShow("Removed|Ann:", ann)
	bob.click(workOffline)
	allShow("Removed|Ann: tent", ann, bob)
}

// Ann makes a heading of a line, and Bob a list. Both see the same, also after a reload.
func (s *editorSuite) testHeadingAndList(t *testing.T) {
	ann, bob := s.startEmpty(t, "Kinds")
	typeKeys(bob, "- milk")
	typeKeys(ann, "## Shop")
	bob.click(workOffline)
	both := waitForEither(ann, "Kinds|", "Shop", "milk")
	const heading = `() => 'Kinds|' + document.querySelector('.ql-editor h2')?.textContent`
	for _, p := range []*tab{ann, bob} {
		allShow(both, p)
		p.waitForValue(heading, both)
		p.reload()
		p.waitForValue(heading, both)
	}
}

// openBareEditors returns a tab with the functions of testdata/quill.mjs.
func (s *editorSuite) openBareEditors(t *testing.T) *tab {
	t.Helper()
	esbuild := exec.Command("node_modules/.bin/esbuild", "../tests/browser/testdata/quill.mjs", "--bundle",
		"--alias:yjs=yjs", "--alias:quill=quill", "--alias:y-protocols=y-protocols")
	esbuild.Dir = root + "/examples"
	script, err := esbuild.Output()
	assert.OK(t, err)
	p := open(t, s.browser, "about:blank")
	runScript(p, string(script))
	return p
}

// Editors that have the same updates show the same text and formats.
func (s *editorSuite) testRandomEdits(t *testing.T) {
	p := s.openBareEditors(t)
	for seed := range 40 {
		if got := call[string](p, `editAtRandom`, seed); got != "" {
			t.Errorf("seed %d: the stored text and the editors differ:\n%s", seed, got)
		}
	}
}

func (s *editorSuite) testInputMethod(t *testing.T) {
	ann, bob, _ := s.startSharing(t, "Kana")
	placeCursor(ann, 2)
	composeBeside(ann, bob)
	allShow("Kana|Ann:|Dear Bob:日!", ann, bob)
}

// composeBeside has Ann type "日!" with an input method. Meanwhile, she gets Bob's "Dear " at the start of his line.
func composeBeside(ann, bob *tab) {
	t := ann.t
	t.Helper()
	compose := func(text string) {
		_, err := chromedp.Call(ann.ctx, input.ImeSetComposition, input.ImeSetCompositionParams{Text: text, SelectionStart: 1, SelectionEnd: 1})
		assert.OK(t, err)
	}
	compose("に")
	runScript(ann, `const add = IDBObjectStore.prototype.add;
		window.hasReceived = false;
		IDBObjectStore.prototype.add = function(update) {
			window.hasReceived ||= new TextDecoder().decode(update).includes('Dear');
			return add.call(this, update);
		}`)
	bob.press(kb.Home)
	_, err := chromedp.Call(bob.ctx, input.InsertText, input.InsertTextParams{Text: "Dear "})
	assert.OK(t, err)
	ann.waitForValue(`() => String(window.hasReceived)`, "true")
	compose("にほ")
	typeText(ann, "日")
	typeText(ann, "!")
}

func (s *editorSuite) testUndo(t *testing.T) {
	ann, bob, _ := s.startSharing(t, "Undo")
	typeText(bob, "!")
	allShow("Undo|Ann:|Bob:!", bob)
	typeText(ann, " tent")
	allShow("Undo|Ann: tent|Bob:!", ann, bob)
	for range 3 {
		bob.do(chromedp.KeyEvent("z", chromedp.KeyModifiers(kb.ModifierCtrl)))
	}
	allShow("Undo|Ann: tent|Bob:", ann, bob)
}

func (s *editorSuite) testCaretInView(t *testing.T) {
	ann, _ := s.tabs(t)
	defer ann.setViewport(1280, 900, 1)
	for _, width := range []int64{1280, 390} {
		ann.setViewport(width, 500, 1)
		createDocument(ann, "private/ann/", fmt.Sprint("Long ", width))
		for _, keys := range []string{strings.Repeat("a"+kb.Enter, 20) + "b", strings.Repeat("w", 130)} {
			typeKeys(ann, keys)
			ann.waitForValue(`() => {
				const {x, top, bottom} = getSelection().getRangeAt(0).getBoundingClientRect();
				return String([top + 2, bottom - 2].every((y) => document.elementFromPoint(x, y)?.closest('.ql-editor')));
			}`, "true")
		}
	}
}

// countRounds makes the page count the looks of its outbox in window.rounds.
const countRounds = `const query = navigator.locks.query.bind(navigator.locks);
	window.rounds = 0;
	navigator.locks.query = () => { window.rounds++; return query(); }`

// "Work offline" survives a reload, and neither a delete nor another tab gets past it.
func (s *editorSuite) testWorkOffline(t *testing.T) {
	ann, bob, key := s.startSharing(t, "Offline")
	bob.click(workOffline)
	placeCursor(bob, 2)
	typeText(bob, " 12345")
	waitForLocalCopy(bob)
	bob.reload()
	shows(bob, "Offline|Ann:|Bob: 12345")
	bob.waitForValue(`() => document.querySelector('#offline').checked + document.querySelector('#status').textContent`, "trueOffline")
	runScript(bob, `window.confirm = () => true`)
	bob.click(element{"button", "Delete"})
	bob.waitForText(`Untick "Work offline"`)

	other := bob.openTab(s.url)
	runScript(other, countRounds)
	other.waitForValue(`() => String(window.rounds >= 3)`, "true")
	if v := s.get(t, "docs", key); !v.Found || strings.Contains(string(v.Bytes), "12345") {
		t.Errorf("got found %t and %q, want the document without Bob's edit", v.Found, v.Bytes)
	}
	bob.click(workOffline)
	bob.waitForNoText("Untick")
	allShow("Offline|Ann:|Bob: 12345", ann, bob)
}

func (s *editorSuite) testErrorGoes(t *testing.T) {
	ann, _ := s.tabs(t)
	setDisconnected(ann, true)
	ann.fill(element{"textbox", "Title"}, "Nothing")
	ann.click(element{"button", "Create"})
	const message = `() => document.querySelector('#error').textContent`
	ann.waitForValue(message, "There is no connection to the server.")
	setDisconnected(ann, false)
	ann.waitForValue(message, "")
}

func (s *editorSuite) testLoginTwice(t *testing.T) {
	p := open(t, s.browser, s.url)
	name, submit := element{"textbox", "Name"}, element{"button", "Continue"}
	p.apply(element{"button", "Sign in"}, `function() { this.click(); return ''; }`)
	p.fill(name, "hal")
	form := call[string](p, `() => location.href`)
	p.apply(submit, `function() { for (const delay of [0, 10, 30, 100]) setTimeout(() => this.click(), delay); return ''; }`)
	p.waitForText("Signed in as hal")

	runScript(p, `setTimeout(() => history.back())`)
	p.fill(name, "hal")
	p.apply(submit, `function() { if (this.disabled) return 'it is disabled'; setTimeout(() => this.click()); return ''; }`)
	p.waitForText("Signed in as hal")

	// The step after the form has been used too.
	p.visit(strings.Replace(form, "/interaction/", "/auth/", 1))
	p.apply(element{"link", "Back to the page"}, `function() { setTimeout(() => this.click()); return ''; }`)
	p.waitForText("Signed in as hal")
}

// The remaining tab sends the edits of closed ones, of its own document and of another.
func (s *editorSuite) testClosedTab(t *testing.T) {
	ann, bob := s.tabs(t)
	other := createDocument(bob, "shared/", "Left")
	own := createDocument(ann, "shared/", "Kept")
	var closing []*tab
	for _, key := range []string{other, own} {
		p := ann.openTab(s.link(key))
		p.waitForText("Saved")
		closing = append(closing, p)
	}
	for _, n := range s.Nodes {
		n.Kill()
	}
	placeCursor(ann, 0)
	typeText(ann, " open")
	for _, p := range closing {
		placeCursor(p, 1)
		typeText(p, "closed")
		waitForLocalCopy(p)
		_, _ = chromedp.Call(p.ctx, page.Close, chromedp.Void{}) // the tab may be gone before it responds
	}
	s.Start()
	allShow("Left|closed", bob)
	openDocument(bob, own)
	allShow("Kept open|closed", ann, bob)
	ann.waitForNoText("not saved yet")
}

func (s *editorSuite) testHangingServer(t *testing.T) {
	ann, _ := s.tabs(t)
	createDocument(ann, "private/ann/", "Stored")
	ann.waitForValue(`async () => (await navigator.serviceWorker.ready).active.state`, "activated")
	s.replacePageServer(t, http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-t.Context().Done() }))
	ann.reload()
	allShow("Stored|", ann)
}

func (s *editorSuite) replacePageServer(t *testing.T, handler http.Handler) {
	t.Helper()
	_ = s.pageServer.Stop(syscall.SIGTERM) // an earlier test may have stopped it
	listener, err := net.Listen("tcp", strings.TrimPrefix(s.url, "http://"))
	assert.OK(t, err)
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: handler}}
	server.Start()
	t.Cleanup(server.Close)
}

// The page of the manual's recipe works with the addresses and grants of this cluster.
func (s *editorSuite) testRecipe(t *testing.T) {
	manual, err := os.ReadFile(root + "/docs/recipes/web-app.md")
	assert.OK(t, err)
	file := func(name string) string {
		_, rest, _ := strings.Cut(string(manual), "Save this as `"+name+"`:\n\n```")
		_, rest, _ = strings.Cut(rest, "\n")
		code, _, _ := strings.Cut(rest, "```")
		return strings.NewReplacer(
			"http://127.0.0.1:8001", s.issuer, "http://127.0.0.1:7131", s.Nodes[0].URL(), "users/", "private/",
			"./quill.js", "./text-editor/web/quill.js",
		).Replace(code)
	}
	dir := t.TempDir()
	assert.OK(t, os.WriteFile(filepath.Join(dir, "index.html"), []byte(file("index.html")), 0o600))
	esbuild := exec.Command("node_modules/.bin/esbuild", "--bundle", "--format=esm", "--outfile="+dir+"/bundle.js", "--alias:yjs=yjs",
		"--alias:dynamo-client=../client/js/dist/index.js", "--alias:dynamo-client/yjs=../client/js/dist/yjs.js")
	esbuild.Dir, esbuild.Stdin = root+"/examples", strings.NewReader(file("page.js"))
	if out, err := esbuild.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	s.replacePageServer(t, http.FileServer(http.Dir(dir)))

	device := func() *tab {
		p := open(t, s.browser, "about:blank")
		runScript(p, fmt.Sprintf(`setTimeout(() => { location.href = %q; })`, s.url))
		p.fill(element{"textbox", "Name"}, "ida")
		p.apply(element{"button", "Continue"}, `function() { setTimeout(() => this.click()); return ''; }`)
		p.waitForText("synced")
		runScript(p, `document.querySelector('.ql-editor').focus()`)
		return p
	}
	laptop, phone := device(), device()
	typeText(laptop, "Bob:")
	shows(phone, "Bob:")
	laptop.waitForValue(`() => String(document.querySelectorAll('.ql-cursor').length)`, "1")
	composeBeside(laptop, phone)
	shows(laptop, "Dear Bob:日!")
	shows(phone, "Dear Bob:日!")
	compose(laptop, "Monday")
	laptop.waitForText("typing")
}
