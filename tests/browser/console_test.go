// Package browser tests the web console with real nodes and a real browser. Elements are located by
// role and label. Run the tests with run.sh, which finds a browser. Start reading at TestConsole.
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
	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

// Test flags.
var (
	chromiumFlag = flag.String("chromium", "", "path of the browser; the tests are skipped if empty")
	dynamoFlag   = flag.String("dynamo", "../../bin/dynamo", "the binary to test")
)

// binaryToTest returns the path of the built binary. Without a browser, it skips the test.
func binaryToTest(t testing.TB) string {
	t.Helper()
	if *chromiumFlag == "" {
		t.Skip("no browser: use run.sh")
	}
	binary, err := filepath.Abs(*dynamoFlag)
	assert.OK(t, err)
	if _, err := os.Stat(binary); err != nil {
		t.Fatalf("%v: run `make binary`", err)
	}
	return binary
}

// suite shares one cluster and one browser among the console tests, because starting them takes
// longer than most tests.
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
	t.Run("OverwriteUnseen", s.testOverwriteUnseen)
	t.Run("DeleteUnseen", s.testDeleteUnseen)
	t.Run("LineEnds", s.testLineEnds)
	t.Run("UnsavedRules", s.testUnsavedRules)
	t.Run("Changes", s.testChanges)
	t.Run("History", s.testHistory)
	t.Run("StoredMerge", s.testStoredMerge)
	t.Run("StaleWrite", s.testStaleWrite)
	t.Run("ExactKeyspace", s.testExactKeyspace)
	t.Run("Expiry", s.testExpiry)
	t.Run("Trash", s.testTrash)
	t.Run("UndeleteAnyway", s.testUndeleteAnyway)
	t.Run("Usage", s.testUsage)
	t.Run("Markup", s.testMarkup)
	t.Run("StoredPage", s.testStoredPage)
	t.Run("Watch", s.testWatch)
	t.Run("EventSourceExample", s.testEventSourceExample)
	t.Run("Pages", s.testPages)
	t.Run("ValueComesFirst", s.testValueComesFirst)
	t.Run("RingOfOneZone", s.testRingOfOneZone)
	t.Run("Keyboard", s.testKeyboard)
	t.Run("Resolver", s.testResolver)
	t.Run("MisspelledRule", s.testMisspelledRule)
	t.Run("LostChange", s.testLostChange)
	t.Run("FindingOfOtherNode", s.testFindingOfOtherNode)
	t.Run("EditRules", s.testEditRules)
	t.Run("WriteScript", s.testWriteScript)
	t.Run("DebugScript", s.testDebugScript)
	t.Run("Columns", s.testColumns)
	t.Run("LargeKeyspace", s.testLargeKeyspace)
	t.Run("NodeFailure", s.testNodeFailure)
	t.Run("Join", s.testJoin)
	t.Run("UnreadableKey", s.testUnreadableKey)
	t.Run("SaveWithoutMajority", s.testSaveWithoutMajority)
	t.Run("BlockedChange", s.testBlockedChange)
	t.Run("DataLoss", s.testDataLoss)
	t.Run("Token", s.testToken)
	t.Run("Yjs", s.testYjs) // last, because its failed merges appear in the overview for a while
}

// page returns the URL of a console page on the first node.
func (s *suite) page(path ...string) string {
	return s.Nodes[0].URL() + "/#/" + strings.Join(path, "/")
}

// testConflict follows the tutorial from the first page to the merged cart.
func (s *suite) testConflict(t *testing.T) {
	p := open(t, s.browser, s.page())
	p.click(startTutorial())
	p.click(createCart())
	p.click(moreOf("Ann", "tea")) // Ann starts with a mug, and Ben with bread and more tea
	p.click(saveCart("Ann"))
	p.waitForText("The other client still has the old cart")
	p.click(saveCart("Ben"))
	p.waitForText("2 siblings", "answers 300 Multiple Choices")
	if v := s.get(t, "console-tour", "cart"); len(v.Siblings) != 2 {
		t.Errorf("got %d siblings, want 2: %+v", len(v.Siblings), v)
	}

	p.click(mergeCarts())
	p.waitForText(`{ "items": { "bread": 1, "mug": 1, "tea": 3 } }`, "answers 200 OK", "items.tea: 1 → 3")
	const merged = `{"items":{"bread":1,"mug":1,"tea":3}}`
	if v := s.get(t, "console-tour", "cart"); string(v.Bytes) != merged || v.Count != 2 || v.Merged == "" {
		t.Errorf("got %s from %d siblings, merged by %q; want %s from 2", v.Bytes, v.Count, v.Merged, merged)
	}
	p.click(writeMerged())
	p.waitForText("Writing it replaced the siblings")
	if v := s.get(t, "console-tour", "cart"); string(v.Bytes) != merged || v.Count != 1 {
		t.Errorf("after writing the merged cart: got %s from %d versions, want %s from 1", v.Bytes, v.Count, merged)
	}
	p.click(deleteTour())
	p.waitForText("Keyspace console-tour deleted")
}

// testEdit saves a value that another client changed while the editor was open. Both writes must
// survive.
func (s *suite) testEdit(t *testing.T) {
	s.createKeyspace(t, "notes", `{"conflict":"siblings"}`)
	text := client.CallOptions{ContentType: "text/plain"}
	text.Context = s.put(t, "notes", "plan", "draft", text)
	p := open(t, s.browser, s.page("key", "notes", "plan"))
	p.waitForText("draft")
	p.click(edit())
	p.fill(newValue(), "from the browser")
	s.put(t, "notes", "plan", "from a client", text)
	p.refreshUntil("The key has changed since you opened the editor")
	p.click(save())
	p.waitForText("A concurrent write is kept as a sibling", "2 siblings", "from the browser", "from a client")
	v := s.get(t, "notes", "plan")
	var all []string
	for _, sibling := range v.Siblings {
		all = append(all, string(sibling.Value))
	}
	if got := fmt.Sprintf("%q", all); got != `["from a client" "from the browser"]` && got != `["from the browser" "from a client"]` {
		t.Errorf("got siblings %s, want both writes", got)
	}
}

// testTabs edits a key in two tabs. The second tab warns about the first one's write, and both
// values survive.
func (s *suite) testTabs(t *testing.T) {
	s.createKeyspace(t, "tabs", `{"conflict":"siblings"}`)
	s.put(t, "tabs", "plan", "draft", client.CallOptions{ContentType: "text/plain"})
	first, second := open(t, s.browser, s.page("key", "tabs", "plan")), open(t, s.browser, s.page("key", "tabs", "plan"))
	for _, p := range []*tab{first, second} {
		p.click(edit())
	}
	first.fill(newValue(), "from the first tab")
	first.click(save())
	first.waitForText("Saved.", "one version", "from the first tab")
	second.fill(newValue(), "from the second tab")
	second.refreshUntil("The key has changed since you opened the editor. Saving creates a sibling.")
	second.click(save())
	second.waitForText("A concurrent write is kept as a sibling", "2 siblings", "from the first tab", "from the second tab")
	first.refreshUntil("2 siblings", "from the second tab")
}
