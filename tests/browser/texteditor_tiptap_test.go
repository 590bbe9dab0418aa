package browser

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"

	"dynamo/internal/assert"
)

// openInTipTap opens a document with testdata/tiptap.mjs, in a new tab of a user's browser.
func (s *editorSuite) openInTipTap(user *tab, name, key string) *tab {
	user.t.Helper()
	installLibraries(user.t)
	dist := absolute(user.t, root+"/client/js/dist")
	script := runIn(user.t, ".", "node_modules/.bin/esbuild", "testdata/tiptap.mjs", "--bundle", "--alias:yjs=yjs",
		"--alias:dynamo-client="+dist+"/index.js", "--alias:dynamo-client/yjs="+dist+"/yjs.js")
	p := user.openTab(s.url + "/config.json") // a page of the example's origin without its script
	runScript(p, script)
	call[bool](p, `(...args) => openTipTap(...args).then(() => true)`, s.Nodes[0].URL(), accessToken(user), name, key)
	return p
}

func editInTipTap(p *tab, command string) {
	p.t.Helper()
	runScript(p, "tiptap.commands."+command+"; if (provider.shouldConnect) await provider.whenSynced()")
}

// The provider carries the text and the cursors of TipTap's binding.
func (s *editorSuite) testTipTap(t *testing.T) {
	ann, bob := s.tabs(t)
	const key = "shared/1/TipTap"
	first := s.openInTipTap(ann, "ann", key)
	editInTipTap(first, `setContent('<p>tea</p>')`)
	second := s.openInTipTap(bob, "bob", key)
	editInTipTap(second, `insertContentAt(4, ' and milk')`)
	editInTipTap(second, `focus('end')`)
	first.waitForValue(`() => tiptap.getText()`, "tea and milk")
	first.waitForValue(`() => document.querySelector('.collaboration-carets__label')?.textContent ?? ''`, "bob")
}

func (s *editorSuite) testConversion(t *testing.T) {
	ann, bob := s.tabs(t)
	const key = "shared/2/Old"
	editInTipTap(s.openInTipTap(ann, "ann", key), `setContent('<h1>Old</h1><p><b>a</b> <a href="http://127.0.0.1/">b</a><br>c</p>' +
		'<ul><li><p>d</p><ol><li><p>e</p></li></ol></li></ul><blockquote><p>f</p></blockquote><pre><code>g\nh</code></pre><h2>i</h2><p>end</p>')`)

	// Cara has an edit that she has not sent.
	cara := open(t, s.browser, s.url)
	signIn(cara, "cara")
	cara.visit(s.url + "/config.json")
	old := s.openInTipTap(cara, "cara", key)
	runScript(old, `provider.disconnect()`)
	editInTipTap(old, `insertContentAt(tiptap.state.doc.content.size - 1, ' late')`)
	waitForLocalCopy(old)
	old.visit("about:blank")

	// Both browsers have read the document before either writes its conversion.
	for _, p := range []*tab{ann, bob} {
		runScript(p, `const send = fetch, {promise: released, resolve} = Promise.withResolvers();
			window.release = undefined;
			window.fetch = async (url, options) => {
				if (options?.method === 'POST' && String(url).includes('/kv/docs')) {
					window.release = resolve;
					await released; // also holds the copy that the client sends to another node
				}
				return send(url, options);
			};`)
		openDocument(p, key)
		p.waitForValue(`() => typeof window.release`, "function")
		p.waitForText("Converting")
	}
	runScript(ann, `release()`)
	runScript(bob, `release()`)
	const lines = "|a b|c|d|e|f|g|h|i|end"
	allShow("Old"+lines, ann, bob)
	ann.waitForValue(`() => ['h1', 'p strong', 'a[href]', '[data-list=bullet]', '[data-list=ordered].ql-indent-1', 'blockquote', '.ql-code-block', 'h2']
		.map((selector) => document.querySelector('.ql-editor ' + selector)?.textContent).join()`, "Old,a,b,d,e,f,g,i")
	placeCursor(ann, 0)
	typeText(ann, " notes")
	allShow("Old notes"+lines, ann, bob)

	cara.visit(s.link(key))
	allShow("Old notes"+lines+" late", cara, ann, bob)
	bob.reload()
	allShow("Old notes"+lines+" late", bob)
}

// A reader sees a document that its author has not converted yet.
func (s *editorSuite) testUnconverted(t *testing.T) {
	ann, bob := s.tabs(t)
	const key, title = "published/ann/3/Notice", "Notice"
	editInTipTap(s.openInTipTap(ann, "ann", key), fmt.Sprintf(`setContent('<h1>%s</h1><p>one</p>')`, title))
	openDocument(bob, key)
	shows(bob, title+"|one")
	bob.waitForText("Read only")
	openDocument(ann, key)
	allShow(title+"|one", ann)
	placeCursor(ann, 1)
	typeText(ann, " two")
	shows(bob, title+"|one two")
}

// A converted document has the tree and the text, and less than half as much again.
func (s *editorSuite) testConvertedSize(t *testing.T) {
	ann, _ := s.tabs(t)
	const key = "shared/4/Long"
	prose, err := os.ReadFile(root + "/docs/guarantees.md")
	assert.OK(t, err)
	html, err := json.Marshal("<p>" + strings.NewReplacer("<", "", "\n\n", "</p><p>").Replace(string(prose)) + "</p>")
	assert.OK(t, err)
	editInTipTap(s.openInTipTap(ann, "ann", key), fmt.Sprintf(`setContent(%s)`, html))
	before := len(s.get(t, "docs", key).Bytes)
	openDocument(ann, key)
	ann.waitForValue(`() => document.querySelector('#status').textContent`, "Saved")
	after := len(s.get(t, "docs", key).Bytes)
	t.Logf("%d bytes became %d", before, after)
	if after <= before || after > before*5/2 {
		t.Errorf("got %d bytes from %d, want more, and at most 2.5 times as many", after, before)
	}
}
