package browser

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

func TestTextEditorEdits(t *testing.T) {
	s := startTextEditor(t)
	t.Run("OtherDocument", s.testOtherDocument)
	t.Run("DeletedWhileClosed", s.testDeletedWhileClosed)
	t.Run("DeletedWhileTyping", s.testDeletedWhileTyping)
	t.Run("CreatedOnce", s.testCreatedOnce)
	t.Run("SignOut", s.testSignOut)
	t.Run("ExpiredLogin", s.testExpiredLogin)
	t.Run("Phone", s.testPhone)
}

// The edits of a document are sent although another one is open, or none.
func (s *editorSuite) testOtherDocument(t *testing.T) {
	ann, bob := s.tabs(t)
	other := createDocument(bob, "private/bob/", "Other")
	ways := map[string]func(edit func()){
		"checkbox": func(edit func()) {
			bob.click(workOffline)
			edit()
			openDocument(bob, other)
		},
		"network": func(edit func()) {
			setDisconnected(bob, true)
			edit()
			openDocument(bob, other)
			bob.waitForText("network has edits that are not saved yet")
			setDisconnected(bob, false)
		},
		"page": func(edit func()) {
			bob.click(workOffline)
			edit()
			waitForLocalCopy(bob)
			bob.visit("about:blank")
			bob.visit(s.url)
		},
	}
	for name, editAndLeave := range ways {
		s.startSharing(t, name)
		editAndLeave(func() {
			placeCursor(bob, 2)
			typeText(bob, " later")
		})
		allShow(name+"|Ann:|Bob: later", ann)
		bob.waitForNoText("not saved yet")
	}
}

func deleteDocument(p *tab) {
	p.t.Helper()
	runScript(p, `window.confirm = () => true`)
	p.click(element{"button", "Delete"})
	p.waitForValue(`() => document.title`, "Documents")
}

func (s *editorSuite) testDeletedWhileClosed(t *testing.T) {
	ann, bob, key := s.startSharing(t, "Gone")
	bob.click(workOffline)
	placeCursor(bob, 2)
	typeText(bob, " tent")
	deleteDocument(ann)
	runScript(bob, `location.hash = ''`)
	bob.waitForText("Gone was deleted")
	bob.click(element{"link", "Gone"})
	bob.waitForText("This document was deleted")
	shows(bob, "Gone|Ann:|Bob: tent")
	if s.get(t, "docs", key).Found {
		t.Error("the document is stored again")
	}
	deleteDocument(bob)
	bob.waitForNoText("Gone")
}

// Bob's write is on its way when Ann deletes the document, and reaches the node afterwards.
func (s *editorSuite) testDeletedWhileTyping(t *testing.T) {
	ann, bob, key := s.startSharing(t, "Race")
	runScript(bob, `const send = fetch;
		const released = new Promise((resolve) => { window.release = resolve; });
		window.writes = 0;
		window.fetch = async (url, options) => {
			if (options?.method !== 'POST' || !String(url).includes('/kv/docs')) return send(url, options);
			window.writes++;
			await released;
			return send(url, {...options, signal: null}).finally(() => { window.writes--; });
		};`)
	typeText(bob, " tent")
	bob.waitForValue(`() => String(window.writes > 0)`, "true")
	deleteDocument(ann)
	runScript(bob, `window.release()`)
	bob.waitForValue(`() => String(window.writes)`, "0")
	bob.waitForText("This document was deleted. Copy your last edits")
	shows(bob, "Race|Ann:|Bob: tent")
	if s.get(t, "docs", key).Found {
		t.Error("the document is stored again")
	}
	deleteDocument(bob)
}

func (s *editorSuite) testCreatedOnce(t *testing.T) {
	p := open(t, s.browser, s.url)
	signIn(p, "dan")
	title, create := element{"textbox", "Title"}, element{"button", "Create"}
	runScript(p, `const send = fetch;
		window.afterWrite = () => new Promise((resolve) => { window.respond = resolve; });
		window.fetch = async (url, options) => {
			const response = await send(url, options);
			if (options?.method === 'POST' && String(url).includes('/kv/docs')) await window.afterWrite();
			return response;
		};`)
	p.fill(title, "Twice")
	clickTwice(p, create, func() { p.waitForValue(`() => typeof window.respond`, "function") })
	p.apply(title, `function() { this.focus(); return ''; }`)
	p.press(kb.Enter)
	runScript(p, `window.afterWrite = () => {}; window.respond()`)
	allShow("Twice|", p)

	// The user tries again after a response was lost.
	runScript(p, `window.afterWrite = () => Promise.reject(new TypeError('lost'))`)
	p.fill(title, "Again")
	p.click(create)
	p.waitForValue(`() => String(document.querySelector('#error').textContent !== '')`, "true")
	message := p.text()
	runScript(p, `window.afterWrite = () => {}`)
	p.click(create)
	allShow("Again|", p)

	list, err := s.client.Do(t.Context(), client.Request{Path: "/v1/kv/docs", Query: url.Values{"prefix": {"private/dan/"}}})
	assert.OK(t, err)
	if n := strings.Count(string(list.Body), `"private/dan/`); n != 2 {
		t.Errorf("got %d documents, want 2: %s", n, list.Body)
	}
	if !strings.Contains(message, "There is no connection") || strings.Contains(message, "DynamoError") {
		t.Errorf("after the lost response, the page shows %q", message)
	}
}

func (s *editorSuite) testSignOut(t *testing.T) {
	p := open(t, s.browser, s.url)
	signIn(p, "eve")
	createDocument(p, "private/eve/", "Divorce")
	key := createDocument(p, "private/eve/", "Dismissal")
	p.click(workOffline)
	placeCursor(p, 1)
	typeText(p, "last")
	signOut(p)
	if !strings.Contains(string(s.get(t, "docs", key).Bytes), "last") {
		t.Error("the last edit is not stored")
	}

	// visitEntries goes back to each entry of the tab's history that names a document.
	visitEntries := func() {
		t.Helper()
		history, err := chromedp.Call(p.ctx, page.GetNavigationHistory, chromedp.Void{})
		assert.OK(t, err)
		for _, entry := range slices.Backward(history.Entries[:history.CurrentIndex]) {
			if !strings.Contains(entry.URL, "#key=") {
				continue
			}
			_, err := chromedp.Call(p.ctx, page.NavigateToHistoryEntry, page.NavigateToHistoryEntryParams{EntryID: entry.ID})
			assert.OK(t, err)
			testcluster.Eventually(t, "the entry "+entry.URL, func() error {
				now, err := chromedp.Call(p.ctx, page.GetNavigationHistory, chromedp.Void{})
				if err == nil && now.Entries[now.CurrentIndex].ID != entry.ID {
					return errors.New("the tab is at another one")
				}
				return err
			})
			p.waitForValue(`() => [location.hash, document.title, /Divorce|Dismissal|eve\b/.test(document.body.innerText)].join()`, ",Documents,false")
		}
	}
	visitEntries()

	// The next user follows a login that has expired.
	signIn(p, "eve")
	createDocument(p, "private/eve/", "Divorce 2")
	createDocument(p, "private/eve/", "Dismissal 2")
	endLogin(p)
	p.reload()
	signIn(p, "fay")
	p.waitForText("Only you")
	p.waitForValue(`() => location.hash + document.title`, "Documents")
	visitEntries()
}

func (s *editorSuite) testExpiredLogin(t *testing.T) {
	p := open(t, s.browser, s.url)
	signIn(p, "gus")
	createDocument(p, "private/gus/", "Notes")
	endLogin(p)
	p.reload()
	placeCursor(p, 1)
	typeText(p, "tea")
	p.waitForText("Your login has expired", "sign in again")
	waitForLocalCopy(p)
	signIn(p, "gus")
	allShow("Notes|tea", p)
}

func (s *editorSuite) testPhone(t *testing.T) {
	p := open(t, s.browser, s.url)
	signIn(p, "konstantinos")
	for i := range 20 {
		target := fmt.Sprintf("%s/v1/kv/docs/private/konstantinos/%d/Z", s.Nodes[0].URL(), i)
		if status := fetchStatus(p, "PUT", target, "\x00\x00"); status != http.StatusNoContent {
			t.Fatalf("got status %d", status)
		}
	}
	p.setViewport(390, 700, 1)
	const title = "Internationalization"
	const inView = `() => {
		const {top, bottom} = document.querySelector('.ql-editor h1').getBoundingClientRect();
		return String(top >= 0 && bottom <= innerHeight);
	}`
	createDocument(p, "shared/", title)
	runScript(p, `location.hash = ''`)
	p.waitForValue(`() => document.title`, "Documents")
	p.click(element{"link", title})
	shows(p, title+"|")
	p.waitForValue(inView, "true")
	expectWholeWords(p)
	p.reload()
	shows(p, title+"|")
	p.waitForValue(inView, "true")
}
