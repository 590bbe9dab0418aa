package browser

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/chromedp"

	"dynamo/internal/assert"
	"dynamo/tests/ports"
)

func TestShoppingList(t *testing.T) {
	url, nodes := startShoppingList(t, binaryToTest(t))
	browser := startBrowser(t, *chromiumFlag)
	ann, bob := open(t, browser, url), open(t, browser, url)
	add := func(p *tab, names ...string) {
		for _, name := range names {
			p.fill(element{"textbox", "Item"}, name)
			p.click(element{"button", "Add"})
		}
	}
	bothShow := func(want string) {
		t.Helper()
		for _, p := range []*tab{ann, bob} {
			p.waitForText("Up to date")
			p.waitForValue(`() => [...document.querySelectorAll('li label')]
				.map((label) => label.textContent.trim() + (label.control.checked ? ' (bought)' : '')).sort().join(', ')`, want)
		}
	}
	bothShow("")
	add(ann, "milk", "eggs", "bread", "jam")
	bothShow("1 bread, 1 eggs, 1 jam, 1 milk")

	setDisconnected(bob, true)
	add(bob, " Milk", "<b>tea")
	bob.click(element{"button", "Remove eggs"})
	bob.click(element{"checkbox", "1 bread"})
	bob.click(element{"checkbox", "1 jam"})
	bob.waitForText("Retrying, 5 unsent", "2 milk")
	add(ann, "<b>tea", "rice")
	ann.click(element{"button", "More milk"})
	ann.click(element{"button", "Remove jam"})
	ann.waitForText("Up to date", "2 milk", "1 eggs")
	setDisconnected(bob, false)
	bothShow("1 bread (bought), 1 rice, 2 <b>tea, 3 milk")

	// An edit whose responses are lost is sent again after a reload, and counts once.
	if _, err := evalJS[bool](bob, `() => {
		const send = fetch;
		window.fetch = (...args) => send(...args).then(() => Promise.reject(new TypeError('lost')));
		return true;
	}`); err != nil {
		t.Fatal(err)
	}
	add(bob, "milk")
	ann.waitForText("4 milk")
	bob.click(element{"checkbox", "Work offline"})
	add(bob, "milk")
	bob.visit(url + "/?reload")
	bob.waitForText("Offline, 2 unsent")
	bob.click(element{"checkbox", "Work offline"})
	bothShow("1 bread (bought), 1 rice, 2 <b>tea, 5 milk")

	bob.setHidden(true)
	waitForWatchers(t, nodes, 1)
	ann.click(element{"button", "Remove rice"})
	ann.waitForText("Up to date")
	bob.setHidden(false)
	waitForWatchers(t, nodes, 2)
	bothShow("1 bread (bought), 2 <b>tea, 5 milk")
}

func setDisconnected(p *tab, offline bool) {
	params := network.EmulateNetworkConditionsByRuleParams{MatchedNetworkConditions: []*network.Conditions{
		{Offline: offline, DownloadThroughput: -1, UploadThroughput: -1},
	}}
	if _, err := chromedp.Call(p.ctx, network.EmulateNetworkConditionsByRule, params); err != nil {
		p.t.Fatal(err)
	}
}

// startShoppingList runs the example on free ports with temporary data, and returns its URL and the
// HTTP addresses of its nodes.
func startShoppingList(t *testing.T, binary string) (url string, nodes []string) {
	buildExample(t, "shopping-list")
	dir, addresses := t.TempDir(), ports.Free(t, 10)
	replacements := []string{"../../data", "data"}
	for i, address := range addresses {
		replacements = append(replacements, fmt.Sprint("127.0.0.1:", 7400+i), address)
	}
	for _, name := range []string{"cluster.yaml", "rules.yaml"} {
		text, err := os.ReadFile(filepath.Join(root, "examples/shopping-list", name))
		assert.OK(t, err)
		text = []byte(strings.NewReplacer(replacements...).Replace(string(text)))
		assert.OK(t, os.WriteFile(filepath.Join(dir, name), text, 0o600))
	}
	startExample(t, "shopping-list", binary, filepath.Join(dir, "cluster.yaml"), "http://"+addresses[1])
	return "http://" + addresses[0], addresses[1:4]
}
