package browser

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"dynamo/internal/assert"
	"dynamo/tests/ports"
	"dynamo/tests/testcluster"
)

// TestOfflineRecipe runs the page of docs/recipes/offline.md, and so OfflineCollection with React, IndexedDB and Web Locks.
func TestOfflineRecipe(t *testing.T) {
	dir, url := startOfflineRecipe(t, binaryToTest(t))
	browser := startBrowser(t, *chromiumFlag)
	for name, test := range map[string]func(*testing.T, context.Context, string){
		"Typing": testOfflineTyping, "Reload": testOfflineReload, "Delete": testOfflineDelete,
		"NineTabs": testOfflineTabs, "Storage": testOfflineStorage,
	} {
		t.Run(name, func(t *testing.T) { test(t, browser, url+"/?"+name) })
	}
	t.Run("ServerRendering", func(t *testing.T) {
		const server = `import { renderToString } from 'react-dom/server.browser';
			import { Lists } from './lists.jsx';
			console.log(renderToString(<main><Lists /></main>));
			process.exit();`
		assert.OK(t, os.WriteFile(filepath.Join(dir, "server.jsx"), []byte(server), 0o600))
		bundle(t, dir, "server.jsx", "--bundle", "--format=esm", "--jsx=automatic", "--outfile=server.mjs")
		if got := runIn(t, dir, "node", "server.mjs"); got != "<main></main>\n" {
			t.Errorf("the server has rendered %q", got)
		}
	})
}

var titleField = element{"textbox", "Title"}

// testOfflineTyping uses controlled inputs, which React resets unless a change shows before its handler returns.
func testOfflineTyping(t *testing.T, browser context.Context, url string) {
	p, other := open(t, browser, url), open(t, browser, url)
	p.click(element{"button", "New list"})
	p.click(titleField)
	runInTab(p, `window.shown = [];
		addEventListener('input', ({ target }) => queueMicrotask(() => shown.push(target.value)))`)
	p.press("week trip")
	p.press(strings.Repeat(kb.ArrowLeft, len(" trip")) + "end")
	p.waitForValue(`() => document.activeElement.value + ' at ' + document.activeElement.selectionStart`, "weekend trip at 7")
	p.waitForValue(`() => shown.map((text) => text.length).join(' ')`, "1 2 3 4 5 6 7 8 9 10 11 12")

	addTodo(p, "tent")
	p.waitForValue(`() => document.querySelector('[name=name]').value`, "")
	p.click(element{"checkbox", "tent"})
	if !call[bool](p, `() => document.querySelector('[type=checkbox]').checked`) {
		t.Error("the checkbox is not ticked after a click")
	}
	waitForTodos("weekend trip: tent!", p, other)
}

// testOfflineReload keeps edits through a reload and a closed tab.
func testOfflineReload(t *testing.T, browser context.Context, url string) {
	laptop, phone := open(t, browser, url), open(t, browser, url)
	addList(laptop, "milk", "eggs")
	waitForTodos("shop: eggs milk", laptop, phone)

	runInTab(phone, `localStorage.noRoute = true`)
	closed := phone.openTab(url)
	addTodo(closed, "<b>tea")
	phone.waitForText("<b>tea", "1 unsent")
	assert.OK(t, chromedp.Cancel(closed.ctx))
	phone.click(element{"checkbox", "eggs"})
	phone.waitForText("2 unsent")
	reloadWhenStored(phone)
	phone.waitForText("2 unsent", "unreachable", "<b>tea", "milk")
	addTodo(laptop, "rice")
	waitForTodos("shop: eggs milk rice", laptop)

	runInTab(phone, `delete localStorage.noRoute`)
	waitForTodos("shop: <b>tea eggs! milk rice", phone, laptop)

	// A text does not fit the rule sum.
	runInTab(phone, `await editList((list) => { list.count = 'many'; })`)
	phone.waitForText("may not have been saved")
	phone.reload()
	phone.click(element{"button", "An edit may not have been saved. Please check the lists."})
	phone.waitForNoText("may not have been saved")
	waitForTodos("shop: <b>tea eggs! milk rice", phone, laptop)
}

// testOfflineDelete deletes a list that another device edits offline.
func testOfflineDelete(t *testing.T, browser context.Context, url string) {
	laptop, phone := open(t, browser, url), open(t, browser, url)
	addList(laptop, "milk")
	waitForTodos("shop: milk", laptop, phone)
	runInTab(laptop, `await lists.whenSynced()`)
	runInTab(phone, `localStorage.noRoute = true`)
	addTodo(phone, "tea")
	laptop.click(element{"button", "Delete"})
	waitForTodos("", laptop)
	runInTab(phone, `delete localStorage.noRoute`)
	phone.waitForText("may not have been saved")
	runInTab(laptop, `await lists.whenSynced()`)
	waitForTodos("", phone, laptop)
}

// testOfflineTabs edits in more tabs than a browser has connections, all at once.
func testOfflineTabs(t *testing.T, browser context.Context, url string) {
	tabs := []*tab{open(t, browser, url)}
	addList(tabs[0])
	waitForTodos("shop:", tabs[0])
	for len(tabs) < 9 {
		tabs = append(tabs, tabs[0].openTab(url))
	}
	for _, p := range tabs {
		waitForTodos("shop:", p)
		runInTab(p, `new BroadcastChannel('start').onmessage = async () => {
			for (let i = 0; i < 10; i++) await editList((list) => { list.count = (list.count ?? 0) + 1; });
			window.isDone = true;
		}`)
	}
	runInTab(tabs[0], `new BroadcastChannel('start').postMessage(null)`)
	for _, p := range tabs {
		p.waitForValue(`() => String(window.isDone)`, "true")
	}
	for left := 80; left > 0; left -= 10 { // on a busy machine, one wait would be too short for all
		tabs[0].waitForValue(fmt.Sprintf(`() => String(lists.unsent <= %d)`, left), "true")
	}
	for _, p := range append(tabs, open(t, browser, url)) {
		p.waitForValue(`() => [...lists.values.values()][0].count + ', ' + lists.unsent + ' unsent'`, "90, 0 unsent")
	}
	for _, p := range tabs {
		p.waitForValue(`() => String(overlappingWrites)`, "0")
	}

	runInTab(tabs[0], `await lists.forget()`)
	for _, p := range tabs[1:] {
		p.waitForText("the local copy was deleted")
	}
	runInTab(tabs[0], `localStorage.noRoute = true`)
	tabs[0].reload()
	tabs[0].waitForValue(`() => String(lists.values.size)`, "0")
}

// testOfflineStorage fails an edit whose transaction is aborted, as it is on a full disk.
func testOfflineStorage(t *testing.T, browser context.Context, url string) {
	p := open(t, browser, url)
	addList(p, "milk")
	waitForTodos("shop: milk", p)
	runInTab(p, `await lists.whenSynced();
		const { put } = IDBObjectStore.prototype;
		IDBObjectStore.prototype.put = function (...args) { put.apply(this, args).onsuccess = () => this.transaction.abort(); };
		window.alert = (error) => { window.failure = error.message; };`)
	addTodo(p, "eggs")
	p.waitForValue(`() => String(window.failure?.startsWith('failed to store dynamo-offline//todos/Storage'))`, "true")
	waitForTodos("shop: milk", p)
	p.reload()
	waitForTodos("shop: milk", p)
}

func addList(p *tab, names ...string) {
	p.t.Helper()
	p.click(element{"button", "New list"})
	p.fill(titleField, "shop")
	for _, name := range names {
		addTodo(p, name)
		p.waitForValue(`() => document.querySelector('[name=name]').value`, "")
	}
}

func addTodo(p *tab, name string) {
	p.t.Helper()
	p.fill(element{"textbox", "Item"}, name)
	p.click(element{"button", "Add"})
}

// reloadWhenStored waits for an empty edit first, because edits show before they are stored, and are stored in order.
func reloadWhenStored(p *tab) {
	p.t.Helper()
	runInTab(p, `await editList(() => {})`)
	p.reload()
}

// waitForTodos waits until the tabs have sent their edits, and show this title and these names. Those that are done
// end with "!".
func waitForTodos(want string, tabs ...*tab) {
	for _, p := range tabs {
		p.t.Helper()
		p.waitForValue(`() => [...document.forms].map((form) => [
			form.elements[0].value + ':',
			...[...form.querySelectorAll('label')].map((row) => row.textContent + (row.control.checked ? '!' : '')).sort(),
		].join(' ')) + ', ' + document.querySelector('p').textContent.trim()`, want+", 0 unsent.")
	}
}

// offlineProbes runs before the recipe's script. It cuts all tabs of a browser off while localStorage.noRoute is
// set, and counts the writes that start while another tab has one in progress. A tab waits for its turn however slow
// the machine is.
const offlineProbes = `
const request = navigator.locks.request.bind(navigator.locks);
navigator.locks.request = (name, options, run) => request(name, { ...options, signal: undefined }, run);
const send = fetch;
window.overlappingWrites = 0;
window.fetch = (url, init) => {
	if (localStorage.noRoute) return Promise.reject(new TypeError('Failed to fetch'));
	if (init.method !== 'POST') return send(url, init);
	return request('write', { ifAvailable: true }, (lock) => {
		if (!lock) overlappingWrites++;
		return send(url, init);
	});
};
window.editList = (change) => lists.edit([...lists.values.keys()][0], change);
`

// startOfflineRecipe follows the recipe in a directory outside the checkout, and returns that and the URL of its page.
// The query of that URL is the prefix of the lists.
func startOfflineRecipe(t *testing.T, binary string) (dir, url string) {
	installLibraries(t)
	dir, addresses := t.TempDir(), ports.Free(t, 3)
	server := httptest.NewServer(http.FileServer(http.Dir(filepath.Join(dir, "www"))))
	t.Cleanup(server.Close)

	recipe, err := os.ReadFile(filepath.Join(root, "docs/recipes/offline.md"))
	assert.OK(t, err)
	text := strings.NewReplacer(
		"127.0.0.1:7141", addresses[0], "127.0.0.1:7241", addresses[1], "127.0.0.1:7341", addresses[2], "http://127.0.0.1:8000", server.URL,
		"cluster: lists\n", "cluster: lists\nlimits: {request_timeout: 30s, resolver_timeout: 30s}\n", // for a busy machine
		"items: list by id\n", "items: list by id\ncount: sum\n",
		"'] });", "'], timeoutMs: 120000 });",
		"'family/'", "location.search.slice(1) + '/'", "`family/", "`${location.search.slice(1)}/",
		"const lists = ", "const lists = globalThis.lists = ",
		"<main></main>", "<main></main><script src=\"probes.js\"></script>",
	).Replace(string(recipe))
	for _, file := range regexp.MustCompile("(?s)Save this as `([^`]+)`:\n\n```[a-z]+\n(.*?\n)```\n").FindAllStringSubmatch(text, -1) {
		if lines := strings.Count(file[2], "\n"); file[1] == "lists.jsx" && lines > 25 {
			t.Errorf("the recipe has %d lines, want at most 25", lines)
		}
		assert.OK(t, os.WriteFile(filepath.Join(dir, file[1]), []byte(file[2]), 0o600))
	}
	commands := regexp.MustCompile(`(?m)^(mkdir www .*)\nnpx esbuild (.*) --servedir`).FindStringSubmatch(text)
	if commands == nil {
		t.Fatal("the recipe does not bundle its page")
	}
	runIn(t, dir, "sh", "-c", commands[1])
	bundle(t, dir, strings.Fields(commands[2])...)
	assert.OK(t, os.WriteFile(filepath.Join(dir, "www/probes.js"), []byte(offlineProbes), 0o600))

	cmd := exec.Command(binary, "serve", "-f", "lists.yaml", "--node", "n1")
	cmd.Dir = dir
	testcluster.StartProcess(t, cmd) // the page waits for it
	return dir, server.URL
}
