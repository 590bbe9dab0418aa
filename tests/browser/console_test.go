// Package browser tests the web console as its users see it: real nodes, a real browser, and elements found by role and label.
// run.sh runs it with a browser of this machine.
package browser

import (
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dynamo/client"
	"dynamo/tests/testcluster"
)

// Test flags.
var (
	chromiumFlag = flag.String("chromium", "", "the browser; without it, nothing is tested")
	dynamoFlag   = flag.String("dynamo", "../../bin/dynamo", "the binary to test")
)

// binaryToTest returns the path of the built binary. Without a browser, it skips the test.
func binaryToTest(t *testing.T) string {
	t.Helper()
	if *chromiumFlag == "" {
		t.Skip("no browser: use run.sh")
	}
	binary, err := filepath.Abs(*dynamoFlag)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(binary); err != nil {
		t.Fatalf("%v: run `make build`", err)
	}
	return binary
}

// suite is what the tests of the console share: starting a cluster and a browser for each would take most of their time.
type suite struct {
	*cluster
	browser context.Context
}

func TestConsole(t *testing.T) {
	binary := binaryToTest(t)
	s := &suite{browser: startBrowser(t, *chromiumFlag)}
	s.cluster = startCluster(t, binary, testcluster.Nodes(t, 3), "")
	t.Run("Conflict", s.testConflict)
	t.Run("Edit", s.testEdit)
	t.Run("Tabs", s.testTabs)
	t.Run("Changes", s.testChanges)
	t.Run("Stale", s.testStale)
	t.Run("ExactKeyspace", s.testExactKeyspace)
	t.Run("Expiry", s.testExpiry)
	t.Run("Trash", s.testTrash)
	t.Run("Markup", s.testMarkup)
	t.Run("StoredPage", s.testStoredPage)
	t.Run("Watch", s.testWatch)
	t.Run("Pages", s.testPages)
	t.Run("Keyboard", s.testKeyboard)
	t.Run("Resolver", s.testResolver)
	t.Run("Many", s.testMany)
	t.Run("Failure", s.testFailure)
	t.Run("Join", s.testJoin)
	t.Run("Unreadable", s.testUnreadable)
	t.Run("Blocked", s.testBlocked)
	t.Run("DataLoss", s.testDataLoss)
	t.Run("Token", s.testToken)
}

// page is the address of a page of the console on the first node.
func (s *suite) page(path ...string) string {
	return s.Nodes[0].URL() + "/#/" + strings.Join(path, "/")
}

// testConflict follows the tutorial from the first page to the merged cart.
func (s *suite) testConflict(t *testing.T) {
	p := open(t, s.browser, s.page())
	p.click(startTutorial())
	p.click(createCart())
	p.click(moreOf("Ann", "mug"))
	p.click(moreOf("Ann", "tea"))
	p.click(moreOf("Ben", "tea"))
	p.click(moreOf("Ben", "bread"))
	p.click(saveCart("Ann"))
	p.shows("The other client still has the old cart")
	p.click(saveCart("Ben"))
	p.shows("2 siblings", "answers 300 Multiple Choices")
	if v := s.get(t, "console-tour", "cart"); len(v.Siblings) != 2 {
		t.Errorf("clients get %d siblings: %+v", len(v.Siblings), v)
	}

	p.click(mergeCarts())
	p.shows(`{ "items": { "bread": 1, "mug": 1, "tea": 3 } }`, "answers 200 OK", "items.tea: 1 → 3")
	const merged = `{"items":{"bread":1,"mug":1,"tea":3}}`
	if v := s.get(t, "console-tour", "cart"); string(v.Bytes) != merged || v.Count != 2 || v.Merged == "" {
		t.Errorf("clients get %s of %d siblings, merged by %q", v.Bytes, v.Count, v.Merged)
	}
	p.click(writeMerged())
	p.shows("Writing it replaced the siblings")
	if v := s.get(t, "console-tour", "cart"); string(v.Bytes) != merged || v.Count != 1 {
		t.Errorf("clients get %s of %d siblings after the merged cart was written", v.Bytes, v.Count)
	}
	p.click(deleteTour())
	p.shows("Keyspace console-tour deleted")
}

// testEdit writes a value that a client changes while the editor is open. Both writes must stay.
func (s *suite) testEdit(t *testing.T) {
	s.keyspace(t, "notes", `{"conflict":"siblings"}`)
	text := client.CallOptions{ContentType: "text/plain"}
	text.Context = s.put(t, "notes", "plan", "draft", text)
	p := open(t, s.browser, s.page("key", "notes", "plan"))
	p.shows("draft")
	p.click(edit())
	p.fill(newValue(), "from the browser")
	s.put(t, "notes", "plan", "from a client", text)
	p.refreshes("The key has changed since you opened the editor")
	p.click(save())
	p.shows("A concurrent write is kept as a sibling", "2 siblings", "from the browser", "from a client")
	v := s.get(t, "notes", "plan")
	var all []string
	for _, sibling := range v.Siblings {
		all = append(all, string(sibling.Value))
	}
	if got := fmt.Sprintf("%q", all); got != `["from a client" "from the browser"]` && got != `["from the browser" "from a client"]` {
		t.Errorf("clients get %s", got)
	}
}

// testTabs edits a key in two tabs. The second one to save is told of the first, and both values stay.
func (s *suite) testTabs(t *testing.T) {
	s.keyspace(t, "tabs", `{"conflict":"siblings"}`)
	s.put(t, "tabs", "plan", "draft", client.CallOptions{ContentType: "text/plain"})
	first, second := open(t, s.browser, s.page("key", "tabs", "plan")), open(t, s.browser, s.page("key", "tabs", "plan"))
	for _, p := range []*tab{first, second} {
		p.click(edit())
	}
	first.fill(newValue(), "from the first tab")
	first.click(save())
	first.shows("Saved.", "one version", "from the first tab")
	second.fill(newValue(), "from the second tab")
	second.refreshes("The key has changed since you opened the editor. Saving creates a sibling.")
	second.click(save())
	second.shows("A concurrent write is kept as a sibling", "2 siblings", "from the first tab", "from the second tab")
	first.refreshes("2 siblings", "from the second tab")
}
