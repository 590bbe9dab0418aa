package browser

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"dynamo/internal/assert"
)

// TestOfflinePages uses offline documents in the kinds of pages that the recipe does not show.
func TestOfflinePages(t *testing.T) {
	s := startSite(t, 1)
	for name, test := range map[string]func(*testing.T, *cable){
		"Vue": s.testVue, "NetworkFirst": s.testNetworkFirst, "CacheFirst": s.testCacheFirst,
		"FrozenTab": s.testFrozenTab, "PlainHTTP": s.testPlainHTTP,
		"IdleFrozenTab": s.testIdleFrozenTab, "LostConnection": s.testLostConnection,
	} {
		t.Run(name, func(t *testing.T) { test(t, newCable(t, s.Nodes[0].HTTP)) })
	}
}

func (s *site) testVue(t *testing.T, network *cable) {
	p := connect(open(t, s.browser, s.url), network)
	runInTab(p, `window.app = await (await import('/vue.js')).mount('vue')`)
	p.click(titleField)
	p.press("week trip" + strings.Repeat(kb.ArrowLeft, len(" trip")) + "end")
	p.waitForValue(`() => document.activeElement.value + ' at ' + document.activeElement.selectionStart`, "weekend trip at 7")
	addTodo(p, "tent")
	p.click(element{"checkbox", "tent"})
	runInTab(p, `await app.list.value.whenSynced()`)
	p.waitForValue(`async () => JSON.stringify(await app.read(), ['title', 'items', 'name', 'done'])`,
		`{"title":"weekend trip","items":[{"name":"tent","done":true}]}`)

	// Such a change would show, but never be stored.
	got := call[string](p, `() => {
		'use strict';
		try { app.value.value.items[0].done = false; } catch (error) { return error.name; }
		return 'no error';
	}`)
	if got != "TypeError" {
		t.Errorf("a change through a ref of the value gives %s, want TypeError", got)
	}
}

// openWithWorker returns a tab whose requests pass through a Workbox strategy.
func (s *site) openWithWorker(t *testing.T, network *cable, strategy string) *tab {
	p := connect(open(t, s.browser, s.url), network)
	runInTab(p, `await navigator.serviceWorker.register('/workbox.js?`+strategy+`')`)
	p.waitForValue(`() => String(navigator.serviceWorker.controller?.state)`, "activated")
	return p
}

// waitForCachedRead reads a key until the worker has its value, and returns the outcome of the next read.
func waitForCachedRead(p *tab, key string, then func()) string {
	p.t.Helper()
	runInTab(p, `await client.get('docs', '`+key+`')`)
	p.waitForValue(`async () => String(Boolean(await caches.match(endpoints[0] + '/v1/kv/docs/?key=`+key+`')))`, "true")
	then()
	return call[string](p, `(key) => client.get('docs', key, { retryTimeoutMs: 0 }).then((value) => value.text(), String)`, key)
}

const fromCache = "the answer is from a service worker's cache"

func (s *site) testNetworkFirst(t *testing.T, network *cable) {
	p := s.openWithWorker(t, network, "NetworkFirst")
	runInTab(p, `window.list = await openList('trip');
		await list.edit((value) => { value.items.push({ id: 'tent' }); });
		await list.whenSynced()`)
	if got := waitForCachedRead(p, "trip", func() { network.setCut(true) }); !strings.Contains(got, fromCache) {
		t.Errorf("a read without a network gives %s", got)
	}

	// An edit that has never left the device does not age.
	runInTab(p, `await list.edit((value) => { value.items.push({ id: 'passport' }); }); await list.close();
		window.list = await openList('trip')`)
	p.waitForValue(`() => list.error?.code + ', ' + list.unsent + ' unsent'`, "unreachable, 1 unsent")
	runInTab(p, `await list.close(); const now = Date.now; Date.now = () => now() + 3 * 86400000`)
	network.setCut(false)
	runInTab(p, `window.list = await openList('trip'); await list.whenSynced()`)
	if got := s.stored(t, "trip"); len(got.Items) != 2 {
		t.Errorf("the store has %+v, want the tent and the passport", got)
	}

	// If the worker copied the watches into its cache, they would keep the browser's six connections.
	for i := range 8 {
		s.patch(t, "trip", fmt.Sprintf(`{"title":"%d"}`, i))
		runInTab(p, `await list.close(); window.list = await openList('trip'); await list.whenSynced()`)
		p.waitForValue(`() => list.value.title`, fmt.Sprint(i))
	}
}

func (s *site) testCacheFirst(t *testing.T, network *cable) {
	s.patch(t, "price", `{"title":"old"}`)
	p := s.openWithWorker(t, network, "CacheFirst")
	if got := waitForCachedRead(p, "price", func() { s.patch(t, "price", `{"title":"new"}`) }); !strings.Contains(got, fromCache) {
		t.Errorf("a read after a write gives %s", got)
	}
	runInTab(p, `window.list = await openList('price')`)
	p.waitForValue(`() => list.value.title`, "new")
	p.waitForValue(`async () => String((await (await caches.open((await caches.keys())[0])).keys()).length)`, "2")
	s.patch(t, "price", `{"title":"newer"}`)
	p.waitForValue(fmt.Sprintf(`() => String(list.error?.message.includes(%q))`, fromCache), "true")
}

// testFrozenTab freezes a hidden tab while it has the turns to poll and to send.
func (s *site) testFrozenTab(t *testing.T, network *cable) {
	frozen := connect(open(t, s.browser, s.url), network)
	visible := connect(frozen.openTab(s.url), network)
	runInTab(visible, `window.lists = await Promise.all([...'abcdef'].map((key) => openList('frozen-' + key)));
		await Promise.all(lists.map((list) => list.whenSynced()))`)
	runInTab(frozen, `window.list = await openList('frozen-a'); await list.whenSynced()`)
	frozen.setHidden(true)
	// Only the read before a send has r=quorum, so the two kinds of URLs are those of the two turns.
	runInTab(frozen, `const stuck = new Set();
		await new Promise((resolve) => {
			window.fetch = (url) => new Promise(() => stuck.add(url.includes('r=quorum')).size === 2 && resolve());
			list.edit((value) => { value.count = 1; });
		})`)
	setLifecycle(frozen, page.SetWebLifecycleStateStateFrozen)
	defer setLifecycle(frozen, page.SetWebLifecycleStateStateActive)

	for _, key := range "abcdef" {
		s.patch(t, "frozen-"+string(key), `{"title":"new"}`)
	}
	runInTab(visible, `await lists[0].edit((value) => { value.count++; })`)
	visible.waitForValue(`() => lists.map((list) => list.value.title) + ', ' + lists[0].unsent + ' unsent'`, "new,new,new,new,new,new, 0 unsent")
	if got := s.stored(t, "frozen-a"); got.Count != 2 {
		t.Errorf("the store has %+v, want the edits of both tabs", got)
	}
}

func setLifecycle(p *tab, state page.SetWebLifecycleStateState) {
	p.t.Helper()
	_, err := chromedp.Call(p.ctx, page.SetWebLifecycleState, page.SetWebLifecycleStateParams{State: state})
	assert.OK(p.t, err)
}

// testIdleFrozenTab freezes a tab that has just used the storage. It still gets the messages of the visible tab, and
// its own listener of the freeze edits too. An access to a storage would block the visible tab.
func (s *site) testIdleFrozenTab(t *testing.T, network *cable) {
	const openBoth = `window.lists = [await openList('idle'), await openList('idle-local', { storage: localStorage })];
		window.count = () => Promise.all(lists.map((list) => list.edit((value) => { value.count = (value.count ?? 0) + 1; })));
		window.synced = () => Promise.all(lists.map((list) => list.whenSynced()));
		await synced();`
	frozen := connect(open(t, s.browser, s.url), network)
	visible := connect(frozen.openTab(s.url), network)
	runInTab(visible, openBoth)
	frozen.setHidden(true)
	runInTab(frozen, `let isFrozen = false;
		window.accesses = 0;
		for (const [object, name] of [[IDBDatabase.prototype, 'transaction'], [indexedDB, 'open'], [navigator.locks, 'request']]) {
			const method = object[name];
			object[name] = function (...args) {
				if (isFrozen && !String(args[0]).endsWith('#turn')) accesses++;
				return method.apply(this, args);
			};
		}
		addEventListener('resume', () => { isFrozen = false; }, { capture: true });
		document.addEventListener('freeze', () => { isFrozen = true; count(); });`+openBoth)
	setLifecycle(frozen, page.SetWebLifecycleStateStateFrozen)
	runInTab(visible, `for (let i = 0; i < 3; i++) await count().then(synced)`)
	setLifecycle(frozen, page.SetWebLifecycleStateStateActive)

	runInTab(frozen, `await synced()`)
	frozen.waitForValue(`() => lists.map((list) => list.value.count) + ' with ' + accesses + ' accesses'`, "4,4 with 0 accesses")
}

// testLostConnection aborts all transactions of the present connection to IndexedDB, as Safari can.
func (s *site) testLostConnection(t *testing.T, network *cable) {
	network.setCut(true)
	p := connect(open(t, s.browser, s.url), network)
	runInTab(p, `const list = await openList('lost');
		const { transaction } = IDBDatabase.prototype;
		let lost;
		IDBDatabase.prototype.transaction = function (...args) {
			const begun = transaction.apply(this, args);
			if (this === (lost ??= this)) queueMicrotask(() => begun.abort());
			return begun;
		};
		const count = () => list.edit((value) => { value.count = 1; });
		await count().catch(count)`)
}

// testPlainHTTP opens more documents than the browser has connections, in a page without Web Locks.
func (s *site) testPlainHTTP(t *testing.T, network *cable) {
	p := connect(open(t, s.browser, s.plainURL), network)
	p.waitForValue(`() => typeof navigator.locks`, "undefined")
	runInTab(p, `window.lists = await Promise.all([...'abcdefgh'].map((key) => openList('plain-' + key)))`)
	for _, key := range "abcdefgh" {
		s.patch(t, "plain-"+string(key), `{"title":"x"}`)
	}
	p.waitForValue(`() => lists.map((list) => list.value.title).join('')`, "xxxxxxxx")
	runInTab(p, `await Promise.all(lists.map((list) => list.edit((value) => { value.count = 1; }).then(() => list.whenSynced())))`)
	for _, key := range "abcdefgh" {
		if got := s.stored(t, "plain-"+string(key)); got.Count != 1 {
			t.Errorf("the store has %+v for %c, want the count 1", got, key)
		}
	}
}
