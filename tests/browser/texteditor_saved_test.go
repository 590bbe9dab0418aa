package browser

import (
	"errors"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/cdproto/storage"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

// The editor says "Saved" only when that is true, and stores only what its user has done.
func TestTextEditorSaved(t *testing.T) {
	s := startTextEditor(t)
	t.Run("Translated", s.testTranslated)
	t.Run("ClearedData", s.testClearedData)
	t.Run("FullLocalStorage", s.testFullLocalStorage)
	t.Run("EndOfList", s.testEndOfList)
	t.Run("UntouchedLines", s.testUntouchedLines)
	t.Run("UnfinishedWord", s.testUnfinishedWord)
	t.Run("TapBesideWord", s.testTapBesideWord)
	t.Run("Footer", s.testFooter)
	t.Run("NameFlag", s.testNameFlag)
	t.Run("BlankTitle", s.testBlankTitle)
}

const statusText = `() => document.querySelector('#status').textContent`

// blankNames have only characters that show as nothing.
var blankNames = []string{"  ", "\u200b", "\u3164 \u2060", "\u2800", "\u00ad\ufe0f"}

func (s *editorSuite) testTranslated(t *testing.T) {
	ann, bob, _ := s.startSharing(t, "Samstag")
	// Like Chrome's translator, which needs a service, this puts each text into two font elements unless that is forbidden.
	runScript(bob, `const texts = document.createTreeWalker(document.querySelector('#app'), NodeFilter.SHOW_TEXT), nodes = [];
		while (texts.nextNode()) nodes.push(texts.currentNode);
		for (const node of nodes.filter(({data, parentElement}) => data === 'Samstag' && parentElement.translate)) {
			const outer = document.createElement('font');
			outer.appendChild(document.createElement('font')).textContent = 'Saturday';
			node.replaceWith(outer);
		}`)
	typeText(bob, "!") // it follows any edit that the translation has made
	allShow("Samstag|Ann:|Bob:!", ann, bob)
}

func clearDatabases(p *tab, origin string) {
	p.t.Helper()
	_, err := chromedp.Call(p.ctx, storage.ClearDataForOrigin, storage.ClearDataForOriginParams{Origin: origin, StorageTypes: "indexeddb"})
	assert.OK(p.t, err)
}

func (s *editorSuite) testClearedData(t *testing.T) {
	ann, bob, _ := s.startSharing(t, "Cleared")
	clearDatabases(ann, s.url)
	typeText(ann, " tent")
	allShow("Cleared|Ann: tent|Bob:", bob, ann)

	ann.click(workOffline)
	waitForLocalCopy(ann)
	clearDatabases(ann, s.url)
	// The next attempt to open the database fails, as it does if the data is cleared at that moment.
	runScript(ann, `indexedDB.open = () => {
			delete indexedDB.open;
			const failing = {};
			setTimeout(() => failing.onerror({target: {error: 'cannot open'}}));
			return failing;
		};
		addEventListener('unhandledrejection', (event) => {
			if (event.reason.message !== 'cannot open') return;
			event.preventDefault(); // y-indexeddb does not handle it
			window.hasFailed = true;
		})`)
	placeCursor(ann, 1)
	typeText(ann, " m")
	ann.waitForValue(`() => String(window.hasFailed)`, "true")
	typeText(ann, "ap")
	waitForLocalCopy(ann)

	// The last edit is aborted, as it is if the page has not yet learned that the data is cleared.
	runScript(ann, `const {commit} = IDBTransaction.prototype;
		IDBTransaction.prototype.commit = function() {
			IDBTransaction.prototype.commit = commit;
			this.addEventListener('abort', () => { window.hasAborted = true; });
			this.abort();
			indexedDB.deleteDatabase(this.db.name);
		}`)
	typeText(ann, "s")
	ann.waitForValue(`() => String(window.hasAborted)`, "true")
	waitForLocalCopy(ann)
	ann.reload()
	shows(ann, "Cleared|Ann: tent maps|Bob:")
	ann.click(workOffline)
	allShow("Cleared|Ann: tent maps|Bob:", bob, ann)
}

// Any exception in a listener of the document ends its events.
func (s *editorSuite) testFullLocalStorage(t *testing.T) {
	ann, bob, _ := s.startSharing(t, "Full")
	runScript(ann, `const {setItem} = Storage.prototype;
		Storage.prototype.setItem = function(name, text) {
			if (name.startsWith('unsent:')) throw new DOMException('no room', 'QuotaExceededError');
			setItem.call(this, name, text);
		}`)
	typeText(ann, "!")
	ann.waitForValue(statusText, "Not saved. Copy your last edits, and reload the page.")
	allShow("Full|Ann:!|Bob:", bob)
	if found := ann.browserErrors.take(); !strings.Contains(found, "no room") {
		t.Errorf("got the browser errors %q, want that of local storage", found)
	}
	ann.reload()
	allShow("Full|Ann:!|Bob:", ann)
}

// Ann adds a last item, while Bob takes the bullet from the one before.
func (s *editorSuite) testEndOfList(t *testing.T) {
	ann, bob := s.tabs(t)
	key := createDocument(ann, "shared/", "Bullets")
	typeKeys(ann, "- milk"+strings.Repeat(kb.Enter, 3)+"Call"+kb.Enter+"## Later"+kb.Enter+"- jam")
	openDocument(bob, key)
	allShow("Bullets|milk||Call|Later|jam", ann, bob)
	bob.click(workOffline)
	placeCursor(bob, 1)
	bob.press(kb.Home)
	typeKeys(bob, kb.Backspace)
	placeCursor(ann, 1)
	typeKeys(ann, kb.Enter+"eggs")
	allShow("Bullets|milk|eggs||Call|Later|jam", ann)
	bob.click(workOffline)
	const lastKinds = `() => [...document.querySelectorAll('` + blocks + `')].slice(3).map(({tagName}) => tagName).join()`
	for _, p := range []*tab{bob, ann} {
		allShow("Bullets|milk|eggs||Call|Later|jam", p)
		p.waitForValue(lastKinds, "P,P,H2,LI")
		p.reload()
		p.waitForValue(lastKinds, "P,P,H2,LI")
	}
}

func (s *editorSuite) testUntouchedLines(t *testing.T) {
	p := s.openBareEditors(t)
	for seed := range 150 {
		if got := call[string](p, `editTwoLinesAtRandom`, seed); got != "" {
			t.Errorf("seed %d: other lines have changed:\n%s", seed, got)
		}
	}
}

// compose types a word as a phone's keyboard does, and leaves it unfinished.
func compose(p *tab, word string) {
	p.t.Helper()
	for i := range word {
		params := input.ImeSetCompositionParams{Text: word[:i+1], SelectionStart: int64(i + 1), SelectionEnd: int64(i + 1)}
		_, err := chromedp.Call(p.ctx, input.ImeSetComposition, params)
		assert.OK(p.t, err)
	}
}

func (s *editorSuite) testUnfinishedWord(t *testing.T) {
	ann, bob, _ := s.startSharing(t, "Word")
	compose(ann, "Monday")
	ann.waitForValue(statusText, "Typing")
	ann.reload()
	allShow("Word|Ann:Monday|Bob:", ann, bob)

	ann.click(workOffline)
	placeCursor(ann, 0)
	compose(ann, "s")
	ann.reload()
	shows(ann, "Words|Ann:Monday|Bob:")
	ann.click(workOffline)

	placeCursor(ann, 2)
	compose(ann, "Friday")
	runScript(ann, `location.hash = ''`) // as the button Back does
	allShow("Words|Ann:Monday|Bob:Friday", bob)
}

func (s *editorSuite) testTapBesideWord(t *testing.T) {
	p := open(t, s.browser, s.url)
	signIn(p, "tom")
	p.setViewport(390, 700, 1)
	_, err := chromedp.Call(p.ctx, emulation.SetTouchEmulationEnabled, emulation.SetTouchEmulationEnabledParams{Enabled: true})
	assert.OK(t, err)
	createDocument(p, "private/tom/", "Other")
	week := createDocument(p, "private/tom/", "Week")
	compose(p, "Monday")
	// tab.click would try again.
	p.apply(element{"link", "Other"}, `function() {
		this.scrollIntoView({block: 'center'});
		const {x, y, width, height} = this.getBoundingClientRect();
		window.place = [x + width / 2, y + height / 2];
		return '';
	}`)
	at := call[[]float64](p, `async () => {
		for (let i = 0; i < 2; i++) await new Promise(requestAnimationFrame); // a touch hits what has been drawn
		return window.place;
	}`)
	for _, event := range []input.DispatchTouchEventParams{
		{Type: "touchStart", TouchPoints: []*input.TouchPoint{{X: at[0], Y: at[1]}}},
		{Type: "touchEnd", TouchPoints: []*input.TouchPoint{}},
	} {
		_, err := chromedp.Call(p.ctx, input.DispatchTouchEvent, event)
		assert.OK(t, err)
	}
	allShow("Other|", p)
	openDocument(p, week)
	allShow("Week|Monday", p)
}

func (s *editorSuite) testFooter(t *testing.T) {
	ann, _ := s.tabs(t)
	p := open(t, s.browser, s.url)
	signIn(p, "konstantinos")
	openDocument(p, createDocument(ann, "shared/", "Footer"))
	p.waitForText("Also here: ann")
	typeKeys(ann, strings.Repeat("a"+kb.Enter, 20))
	for _, isDisconnected := range []bool{false, true} {
		if isDisconnected {
			setDisconnected(p, true)
			placeCursor(p, 1)
			typeText(p, "b")
			p.waitForText("Retrying")
		}
		for _, size := range [][2]int64{{390, 700}, {320, 568}, {700, 360}} {
			p.setViewport(size[0], size[1], 1)
			p.waitForValue(`() => {
				scrollTo(0, 0);
				const {top, right, bottom} = document.querySelector('footer').getBoundingClientRect();
				return top >= 0 && right <= innerWidth && bottom <= innerHeight ? '' : [innerWidth, top, right, bottom].join();
			}`, "")
		}
	}
}

func (s *editorSuite) testNameFlag(t *testing.T) {
	ann, bob, _ := s.startSharing(t, "Flag")
	const visibleFlags = `() => [...document.querySelectorAll('.ql-cursor-flag')]
		.filter((flag) => flag.checkVisibility({opacityProperty: true, visibilityProperty: true})).length + ' of ' +
		document.querySelectorAll('.ql-cursor-flag').length`
	ann.do(chromedp.MouseEvent("mouseMoved", 0, 0)) // a flag also shows under the pointer
	ann.waitForValue(visibleFlags, "0 of 1")
	moves := 0
	testcluster.Eventually(t, "the name of a cursor that moves", func() error {
		placeCursor(bob, moves%3)
		moves++
		if call[string](ann, visibleFlags) != "1 of 1" {
			return errors.New("it does not show")
		}
		return nil
	})
	ann.waitForValue(visibleFlags, "0 of 1")
}

func (s *editorSuite) testBlankTitle(t *testing.T) {
	p := open(t, s.browser, s.url)
	signIn(p, "uma")
	p.choose(element{"combobox", "Folder"}, "private/uma/")
	for _, title := range blankNames {
		p.fill(element{"textbox", "Title"}, title)
		p.click(element{"button", "Create"})
		p.waitForFocus(element{"textbox", "Title"})
	}
	createDocument(p, "private/uma/", "👩\u200d🍳")
	p.waitForValue(`() => [...document.querySelectorAll('section:first-child a')].map((a) => a.textContent).join()`, "👩\u200d🍳")
}
