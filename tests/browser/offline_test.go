package browser

import (
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"dynamo/internal/assert"
	"dynamo/tests/ports"
	"dynamo/tests/testcluster"
)

// TestOfflineRecipe runs the page of docs/recipes/offline.md, and so OfflineDocument on IndexedDB and Web Locks.
func TestOfflineRecipe(t *testing.T) {
	url := startOfflineRecipe(t, binaryToTest(t))
	browser := startBrowser(t, *chromiumFlag)
	for name, test := range map[string]func(*testing.T, context.Context, string){
		"Reload": testOfflineReload, "NineTabs": testOfflineTabs, "Storage": testOfflineStorage,
	} {
		t.Run(name, func(t *testing.T) { test(t, browser, url+"/?"+name) })
	}
}

// testOfflineReload keeps edits through a reload and a closed tab.
func testOfflineReload(t *testing.T, browser context.Context, url string) {
	laptop, phone := open(t, browser, url), open(t, browser, url)
	addTodo(laptop, "milk")
	addTodo(laptop, "eggs")
	waitForTodos("eggs milk", laptop, phone)

	runInTab(phone, `localStorage.noRoute = true`)
	closed := phone.openTab(url)
	addTodo(closed, "<b>tea")
	closed.waitForText("1 unsent")
	assert.OK(t, chromedp.Cancel(closed.ctx))
	phone.waitForText("<b>tea")
	phone.click(element{"button", "Done: eggs"})
	phone.waitForText("2 unsent")
	phone.reload()
	phone.waitForText("2 unsent", "unreachable", "<b>tea", "milk")
	addTodo(laptop, "rice")
	waitForTodos("eggs milk rice", laptop)

	runInTab(phone, `delete localStorage.noRoute`)
	waitForTodos("<b>tea milk rice", phone, laptop)

	// An entry without an id does not fit the rule.
	runInTab(phone, `await list.edit((value) => value.items.push({name: 'wrong'}))`)
	phone.waitForText("may not have been saved")
	phone.reload()
	phone.click(element{"button", "An edit may not have been saved. Please check the list."})
	phone.waitForNoText("may not have been saved")
	waitForTodos("<b>tea milk rice", phone, laptop)
}

// testOfflineTabs edits in more tabs than a browser has connections, all at once.
func testOfflineTabs(t *testing.T, browser context.Context, url string) {
	tabs := []*tab{open(t, browser, url)}
	for len(tabs) < 9 {
		tabs = append(tabs, tabs[0].openTab(url))
	}
	for _, p := range tabs {
		p.waitForText("0 unsent")
		runInTab(p, `new BroadcastChannel('start').onmessage = async () => {
			for (let i = 0; i < 10; i++) await list.edit((value) => { value.count = (value.count ?? 0) + 1; });
		}`)
	}
	runInTab(tabs[0], `new BroadcastChannel('start').postMessage(null)`)
	for _, p := range append(tabs, open(t, browser, url)) {
		p.waitForValue(`() => list.value.count + ', ' + list.unsent + ' unsent'`, "90, 0 unsent")
	}
	for _, p := range tabs {
		p.waitForValue(`() => String(overlappingWrites)`, "0")
	}

	// A tab that is suspended in its turn does not stop the others.
	runInTab(tabs[0], `await list.whenSynced(); window.endOfWait = AbortSignal.abort()`)
	runInTab(tabs[1], `await new Promise((held) => {
		navigator.locks.request('dynamo-offline//todos/NineTabs#turn', () => new Promise(held));
	})`)
	runInTab(tabs[0], `await list.edit((value) => value.count++); await list.whenSynced()`)

	runInTab(tabs[0], `await list.forget()`)
	for _, p := range tabs[1:] {
		p.waitForText("the local copy was deleted")
	}
	runInTab(tabs[0], `localStorage.noRoute = true`)
	tabs[0].reload()
	tabs[0].waitForValue(`() => JSON.stringify(list.value)`, `{"items":[]}`)
}

// testOfflineStorage fails an edit whose transaction is aborted, as it is on a full disk.
func testOfflineStorage(t *testing.T, browser context.Context, url string) {
	p := open(t, browser, url)
	addTodo(p, "milk")
	waitForTodos("milk", p)
	runInTab(p, `await list.whenSynced();
		const { put } = IDBObjectStore.prototype;
		IDBObjectStore.prototype.put = function (...args) { put.apply(this, args).onsuccess = () => this.transaction.abort(); };
		window.alert = (error) => { window.failure = error.message; };`)
	addTodo(p, "eggs")
	p.waitForValue(`() => window.failure ?? ''`, "failed to store dynamo-offline//todos/Storage")
	waitForTodos("milk", p)
	p.reload()
	waitForTodos("milk", p)
}

func addTodo(p *tab, name string) {
	p.t.Helper()
	p.waitForText("unsent") // the script has run
	p.fill(element{"textbox", "Item"}, name)
	p.click(element{"button", "Add"})
}

// waitForTodos waits until the tabs have sent their edits, and show these names.
func waitForTodos(sortedNames string, tabs ...*tab) {
	for _, p := range tabs {
		p.t.Helper()
		p.waitForValue(`() => [...document.querySelectorAll('li')].map((row) => row.textContent.replace('Done: ', ''))
			.sort().join(' ') + ', ' + document.querySelector('p').textContent.trim()`, sortedNames+", 0 unsent.")
	}
}

func runInTab(p *tab, statements string) {
	p.t.Helper()
	_, err := evalJS[bool](p, "async () => { "+statements+"; return true; }")
	assert.OK(p.t, err)
}

// offlineProbes runs before the recipe's script. It cuts all tabs of a browser off while localStorage.noRoute is
// set, and counts the writes that start while another tab has one in progress. A tab waits for its turn until
// endOfWait is aborted, however slow the machine is.
const offlineProbes = `
AbortSignal.timeout = () => window.endOfWait ?? new AbortController().signal;
const send = fetch;
window.overlappingWrites = 0;
window.fetch = (url, init) => {
	if (localStorage.noRoute) return Promise.reject(new TypeError('Failed to fetch'));
	if (init.method !== 'POST') return send(url, init);
	return navigator.locks.request('write', { ifAvailable: true }, (lock) => {
		if (!lock) overlappingWrites++;
		return send(url, init);
	});
};
`

// startOfflineRecipe follows the recipe in a directory outside the checkout, and returns the URL of its page. The
// query of that URL is the key of the list.
func startOfflineRecipe(t *testing.T, binary string) string {
	if _, err := exec.LookPath("npm"); err != nil {
		t.Skip("the TypeScript client needs npm")
	}
	checkout, err := filepath.Abs(root)
	assert.OK(t, err)
	dir, addresses := t.TempDir(), ports.Free(t, 3)
	server := httptest.NewServer(http.FileServer(http.Dir(dir)))
	t.Cleanup(server.Close)

	recipe, err := os.ReadFile(filepath.Join(root, "docs/recipes/offline.md"))
	assert.OK(t, err)
	text := strings.NewReplacer(
		"127.0.0.1:7141", addresses[0], "127.0.0.1:7241", addresses[1], "127.0.0.1:7341", addresses[2], "http://127.0.0.1:8000", server.URL,
		"cluster: lists\n", "cluster: lists\nlimits: {request_timeout: 30s, resolver_timeout: 30s}\n", // for a busy machine
		"items: list by id\n", "items: list by id\ncount: sum\n",
		"'] });", "'], timeoutMs: 120000 });",
		"'home'", "location.search.slice(1)",
		"const client = ", offlineProbes+"const client = ",
		"list.subscribe(render);", "list.subscribe(render); window.list = list;",
	).Replace(string(recipe))
	for _, file := range regexp.MustCompile("(?s)Save this as `([^`]+)`:\n\n```[a-z]+\n(.*?\n)```\n").FindAllStringSubmatch(text, -1) {
		assert.OK(t, os.WriteFile(filepath.Join(dir, file[1]), []byte(file[2]), 0o600))
	}
	for _, command := range [][]string{
		{"make", "-C", checkout, "js-examples"},
		{"npm", "install", "--prefix", dir, "--offline", "--no-audit", "--install-links", checkout + "/client/js"},
		{checkout + "/examples/node_modules/.bin/esbuild", "page.js", "--bundle", "--format=esm", "--outfile=bundle.js"},
	} {
		cmd := exec.CommandContext(t.Context(), command[0], command[1:]...)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", cmd, err, out)
		}
	}
	cmd := exec.Command(binary, "serve", "-f", "lists.yaml", "--node", "n1")
	cmd.Dir = dir
	testcluster.StartProcess(t, cmd) // the page waits for it
	return server.URL
}
