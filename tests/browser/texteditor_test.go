package browser

import (
	"os"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/tests/ports"
	"dynamo/tests/testcluster"
)

func TestTextEditor(t *testing.T) {
	c, url := startTextEditor(t)
	browser := startBrowser(t, *chromiumFlag)
	ann, bob := open(t, browser, url), open(t, browser, url)
	area, offline := element{"textbox", "Text"}, element{"checkbox", "Work offline"}
	typeText := func(p *tab, text string) {
		t.Helper()
		p.apply(area, `function() { this.focus(); return ''; }`)
		for _, character := range text {
			if _, err := chromedp.Call(p.ctx, input.InsertText, input.InsertTextParams{Text: string(character)}); err != nil {
				t.Fatal(err)
			}
		}
	}
	selectRange := func(p *tab, from, to int) {
		t.Helper()
		p.apply(area, `function(from, to) { this.focus(); this.setSelectionRange(from, to); return ''; }`, from, to)
	}
	allShow := func(want string, tabs ...*tab) {
		t.Helper()
		for _, p := range tabs {
			p.apply(area, `function(want) { return this.value === want ? '' : JSON.stringify(this.value) + ' is not ' + JSON.stringify(want); }`, want)
			p.waitForText("Saved")
		}
	}
	allShow("", ann, bob)
	typeText(ann, "Ann: 😀\nBob: ")
	allShow("Ann: 😀\nBob: ", ann, bob)

	// These two emoji have the same first code unit.
	selectRange(ann, len("Ann: "), len("Ann: ")+2)
	typeText(ann, "😎")
	selectRange(bob, 100, 100)
	first, second := "Ann: 😎", "Bob: "

	// Each window loses the node that it uses at least once. Both cursors must stay on their lines.
	for _, id := range c.IDs() {
		typeText(ann, " before")
		c.Node(id).Kill()
		typeText(bob, "no "+id+", ")
		typeText(ann, " "+id)
		first, second = first+" before "+id, second+"no "+id+", "
		allShow(first+"\n"+second, ann, bob)
		restart(t, c.Node(id))
	}

	// A hidden tab keeps its watch until its edits are stored.
	setDisconnected(bob, true)
	typeText(bob, "hidden, ")
	bob.waitForText("Retrying")
	bob.setHidden(true)
	setDisconnected(bob, false)
	second += "hidden, "
	allShow(first+"\n"+second, ann)
	waitForWatchers(t, c.addresses(), 1)
	typeText(ann, " alone")
	first += " alone"
	bob.setHidden(false)
	allShow(first+"\n"+second, ann, bob)

	bob.click(offline)
	bob.waitForText("Offline")
	bob.setHidden(true)
	bob.setHidden(false)
	bob.waitForText("Offline")
	typeText(bob, "offline!")
	bob.press(kb.Backspace)
	setDisconnected(ann, true)
	typeText(ann, " <b>日本語")
	ann.waitForText("Retrying")
	bob.click(offline)
	setDisconnected(ann, false)
	allShow(first+" <b>日本語\n"+second+"offline", ann, bob, open(t, browser, url))
}

// startTextEditor starts a cluster with the example's keyspaces, and returns the URL of its page.
func startTextEditor(t *testing.T) (*cluster, string) {
	binary := binaryToTest(t)
	buildExample(t, "text-editor")
	example, err := os.ReadFile(root + "/examples/text-editor/cluster.yaml")
	assert.OK(t, err)
	address := ports.Free(t, 1)[0]
	_, keyspaces, _ := strings.Cut(strings.ReplaceAll(string(example), "127.0.0.1:7410", address), "keyspaces:")
	c := startCluster(t, binary, testcluster.Nodes(t, 3), "keyspaces:"+keyspaces)
	for _, id := range c.IDs() {
		testcluster.Eventually(t, id+" to accept operations", func() error {
			_, err := c.Client(id).Do(t.Context(), client.Request{Method: "POST", Path: "/v1/kv/docs/empty", Body: []byte{0, 0}})
			return err
		})
	}
	startExample(t, "text-editor", "", c.File, "http://"+address)
	return c, "http://" + address
}
