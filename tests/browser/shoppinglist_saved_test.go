package browser

import (
	"fmt"
	"testing"

	"github.com/chromedp/cdproto/debugger"
	"github.com/chromedp/chromedp"

	"dynamo/internal/assert"
)

// The list keeps each edit that it has shown.
func TestShoppingListSaved(t *testing.T) {
	s := startShoppingList(t)
	t.Run("ClicksAndReload", s.testClicksAndReload)
	t.Run("StalledTab", s.testStalledTab)
	t.Run("SignOutBesideStalledTab", s.testSignOutBesideStalledTab)
	t.Run("ClearedData", s.testClearedData)
	t.Run("BlankName", s.testBlankName)
}

func (s *listSuite) testClicksAndReload(t *testing.T) {
	p, other := s.device(t, "ann"), s.device(t, "ann")
	addItems(p, "milk")
	allList("1 milk", p)
	for i, pauseMs := range []int{200, 0} {
		runScript(p, fmt.Sprintf(`window.isOld = true;
			setTimeout(async () => {
				for (let i = 0; i < 5; i++) {
					if (i > 0) await new Promise((resolve) => setTimeout(resolve, %d));
					document.getElementById('More milk').click();
				}
				location.reload();
			})`, pauseMs))
		p.waitForValue(`() => String(window.isOld)`, "undefined")
		allList(fmt.Sprint(6+5*i, " milk"), p, other)
	}
}

// addAndStall adds an item, and stops the tab in the debugger before it calls a method of IndexedDB.
func addAndStall(p *tab, name, method string) (resume func()) {
	p.t.Helper()
	paused := make(chan struct{}, 1)
	assert.OK(p.t, chromedp.Listen(p.ctx, func(event any) {
		if _, ok := event.(*debugger.EventPaused); ok {
			select {
			case paused <- struct{}{}:
			default:
			}
		}
	}))
	_, err := chromedp.Call(p.ctx, debugger.Enable, debugger.EnableParams{})
	assert.OK(p.t, err)
	runScript(p, fmt.Sprintf(`setTimeout(() => {
		const [type, method] = %q.split('.'), {prototype} = window[type], original = prototype[method];
		prototype[method] = function(...args) {
			prototype[method] = original;
			debugger;
			return original.apply(this, args);
		};
		document.querySelector('#name').value = %q;
		document.querySelector('#add').requestSubmit();
	})`, method, name))
	<-paused
	return func() {
		_, err := chromedp.Call(p.ctx, debugger.Resume, debugger.ResumeParams{})
		assert.OK(p.t, err)
	}
}

func (s *listSuite) testStalledTab(t *testing.T) {
	first, phone := s.device(t, "bob"), s.device(t, "bob")
	second := first.openTab(s.url)
	allList("", second)
	resume := addAndStall(first, "milk", "IDBDatabase.transaction")
	addItems(second, "tea")
	allList("1 tea", phone, second)
	resume()
	allList("1 milk, 1 tea", first, second, phone)
}

// Within its transaction, the stalled tab blocks IndexedDB for all others.
func (s *listSuite) testSignOutBesideStalledTab(t *testing.T) {
	first, phone := s.device(t, "cara"), s.device(t, "cara")
	second := first.openTab(s.url)
	allList("", second)
	resume := addAndStall(first, "milk", "IDBObjectStore.put")
	addItems(second, "tea", "jam")
	second.click(element{"button", "Remove jam"})
	second.waitForText("1 tea", "Saving")
	second.waitForNoText("jam")
	signOut(second)
	second.waitForText("This browser keeps them")
	resume()
	signIn(second, "cara")
	allList("1 milk, 1 tea", second, phone)
}

func (s *listSuite) testClearedData(t *testing.T) {
	p, other := s.device(t, "eve"), s.device(t, "eve")
	addItems(p, "milk")
	allList("1 milk", other, p)
	clearDatabases(p, s.url)
	addItems(p, "tea")
	allList("1 milk, 1 tea", other, p)
	clearDatabases(p, s.url)
	addItems(other, "jam")
	allList("1 jam, 1 milk, 1 tea", other, p)
	clearDatabases(p, s.url)
	p.click(element{"button", "Remove milk"})
	allList("1 jam, 1 tea", other, p)
}

func (s *listSuite) testBlankName(t *testing.T) {
	p := s.device(t, "dan")
	for _, name := range blankNames {
		addItems(p, name)
		p.waitForFocus(element{"textbox", "Item"})
	}
	addItems(p, "👩\u200d🍳")
	allList("1 👩\u200d🍳", p)
}
