package browser

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/node/schema"
)

const orderRules = "# orders\nlines: list by sku\nlines.*.qty: sum\n"

// order returns a document whose versions have the same beginning.
func order(tea, status string) string {
	return `{"customer":"Ann Example","id":9007199254740993,"lines":[{"qty":` + tea + `,"sku":"tea"},{"qty":1,"sku":"mug"}],"status":"` + status + `"}`
}

// createOrders creates a keyspace with rules, and a conflict in which 3 became 4 and 6.
func (c *cluster) createOrders(t *testing.T, keyspace string) {
	t.Helper()
	c.createKeyspace(t, keyspace, `{"conflict":"siblings","ancestors":true}`)
	upload := client.Request{
		Method: http.MethodPut, Path: client.Path("keyspaces", keyspace, "resolver"), Body: []byte(orderRules),
		Header: http.Header{"Content-Type": {"application/yaml"}, "Content-Disposition": {`attachment; filename="orders.yaml"`}},
	}
	assert.OK(t, c.client.JSON(t.Context(), upload, nil))
	c.writeConcurrent(t, keyspace, "o1", order("3", "open"))
	c.writeConcurrent(t, keyspace, "o1", order("4", "paid"), order("6", "open"))
}

// waitForContent waits until a text field, or a value that the page shows, contains text.
func (p *tab) waitForContent(e element, text string) {
	p.t.Helper()
	p.apply(e, `function(text) {
		const content = this.value ?? this.textContent;
		return content.includes(text) ? '' : 'it has ' + content;
	}`, text)
}

// testEditRules reads a keyspace's rules, changes them, and tries both versions on a stored conflict.
func (s *suite) testEditRules(t *testing.T) {
	s.createOrders(t, "edited")
	expectQuantity := func(want string) {
		t.Helper()
		if got := s.get(t, "edited", "o1").Bytes; !strings.Contains(string(got), `"qty":`+want) {
			t.Fatalf("clients get %s, want the quantity %s", got, want)
		}
	}
	p := open(t, s.browser, s.page("key", "edited", "o1"))
	p.waitForText(`lines[sku="tea"].qty: 3 → 6`, "lines[tea].qty 3 → 6", "3 → 4 +1 more", "3 → 7 +1 more")
	p.checkLayout("versions of a long value")

	p.visit(s.page("keyspaces"))
	p.click(link("merged by rules:orders.yaml"))
	p.waitForContent(rules(), orderRules)
	p.waitForContent(field("Base"), `"qty": 3`)
	p.waitForContent(field("Base"), `9007199254740993`)
	p.waitForContent(mergedValue(), `"qty": 7`)
	expectQuantity("7")
	p.checkLayout("rules and playground")

	// Edited values keep the base, and the third sibling adds its change to it.
	p.fill(field("Base"), order("2", "open"))
	p.waitForContent(mergedValue(), `"qty": 8`)
	p.click(button("Add sibling"))
	p.fill(field("Sibling c"), order("12", "open"))
	p.waitForContent(mergedValue(), `"qty": 18`)
	p.choose(element{"combobox", "Kind of base"}, "unknown")
	p.waitForContent(mergedValue(), `"qty": 12`)
	p.click(button("Load the stored values again"))
	p.waitForContent(mergedValue(), `"qty": 7`)

	p.fill(rules(), "lines: lsit")
	p.click(testRules())
	p.waitForText("orders.yaml rejected", "lsit")
	changed := strings.Replace(orderRules, "sum", "min", 1)
	p.fill(rules(), changed)
	p.click(testRules())
	p.waitForContent(mergedValue(), `"qty": 4`)
	p.waitForContent(element{"generic", "Value that clients get now"}, `"qty": 7`)
	p.waitForNoText(`"o1", lines[sku="tea"].qty is 4 instead of 6`) // the comparison must say if it lacks the ancestor
	expectQuantity("7")
	p.checkLayout("candidate and playground")

	// After another edit, the tested text can no longer be activated.
	changed += "# the smaller one\n"
	p.fill(rules(), changed)
	p.waitForNoText("With the candidate", "Start shadow test")
	p.click(testRules())
	p.click(activate())
	p.waitForText("Resolver activated", "Rules of version 2")
	expectQuantity("4")
	var source schema.ResolverSource
	err := s.client.JSON(t.Context(), client.Request{Method: http.MethodGet, Path: client.Path("keyspaces", "edited", "resolver", "source")}, &source)
	if err != nil || source.Text != changed || source.Name != "orders.yaml" {
		t.Errorf("got %+v, %v; want the edited text as orders.yaml", source, err)
	}
	p.fill(rules(), changed+"# only a comment\n")
	p.click(testRules())
	p.waitForText("Your comments and layout are saved")
	p.visit(s.page("keyspaces"))
	p.visit(s.page("resolvers", "edited"))
	p.waitForContent(rules(), "# only a comment")
	p.click(button("Show version 1"))
	p.waitForText("Rules of version 1, not active")
	p.waitForContent(rules(), orderRules)
}

// testWriteScript writes the first resolver of a keyspace, and tries it on a stored conflict.
func (s *suite) testWriteScript(t *testing.T) {
	s.createKeyspace(t, "stock", `{"conflict":"siblings","ancestors":true}`)
	s.writeConcurrent(t, "stock", "tea", `{"items":{"tea":10}}`)
	s.writeConcurrent(t, "stock", "tea", `{"items":{"tea":9}}`, `{"items":{"tea":7}}`)
	p := open(t, s.browser, s.page("resolvers", "stock"))
	p.waitForText("These are the stored siblings", "No resolver is active")
	p.click(button("Write a script"))
	p.click(button("Test script"))
	p.waitForContent(mergedValue(), `"tea": 6`)
	p.click(activate())
	p.waitForText("script:merge.js version 1", "Script of version 1")
	if got := s.get(t, "stock", "tea").Bytes; string(got) != `{"items":{"tea":6}}` {
		t.Errorf("clients get %s, want the value that the playground showed", got)
	}
}

// testDebugScript tries the template in an empty keyspace, and reads what a script prints.
func (s *suite) testDebugScript(t *testing.T) {
	s.createKeyspace(t, "debugged", `{"conflict":"siblings"}`)
	p := open(t, s.browser, s.page("resolvers", "debugged"))
	p.click(button("Write a script"))
	p.waitForContent(field("Script"), "function merge3(")
	p.click(button("Test script"))
	p.waitForContent(mergedValue(), `"apples": 15`)
	p.choose(element{"combobox", "Kind of base"}, "unknown")
	p.waitForText("Without a base, merge3 cannot merge")
	p.choose(element{"combobox", "Kind of base"}, "value")

	const script = `export function merge3(base = { items: { apples: 0 } }, older, newer) {
  console.log('<b>base</b>', base.items.apples)
  return { items: { ...older.items, ...newer.items, apples: older.items.apples + newer.items.apples - base.items.apples } }
}
export const samples = [1, 3, 40].map(apples => ({ items: { apples } }))`
	p.fill(field("Script"), script)
	p.click(button("Test script"))
	p.waitForText("Output of the resolver", "<b>base</b> 10")
	p.click(activate())
	p.waitForText("Script of version 1", fmt.Sprintf("Size %d B", len(script)), "Checks", "Trials")
	p.checkLayout("output in the playground")

	s.writeConcurrent(t, "debugged", "ann", `{"items":{"apples":7}}`)
	s.writeConcurrent(t, "debugged", "ann", `{"items":{"apples":8}}`, `{"items":{"apples":9}}`)
	p.visit(s.page("key", "debugged", "ann"))
	p.waitForText("<b>base</b> 7")
	p.checkLayout("output of a merge")
}

// testYjs shows a Yjs document and its history as text. The overview reports a document that cannot
// be merged.
func (s *suite) testYjs(t *testing.T) {
	s.createKeyspace(t, "documents", `{"conflict":"siblings","ancestors":true}`)
	s.activateResolver(t, "documents", "yjs")
	// Client 1 types "green" into the text body, and then " tea".
	const first = "\x01\x01\x01\x00\x04\x01\x04body\x05green\x00"
	const second = "\x01\x01\x01\x00\x04\x01\x04body\x09green tea\x00"
	s.writeConcurrent(t, "documents", "menu", first)
	s.writeConcurrent(t, "documents", "menu", second)
	p := open(t, s.browser, s.page("keys", "documents"))
	p.waitForText("body", "green tea")
	p.click(link("menu"))
	p.waitForText("body: green tea", `body: "green" → "green tea"`)
	p.click(button("hex"))
	p.waitForText("01 01 01 00 04")
	p.checkLayout("Yjs document")

	s.put(t, "documents", "menu", "hello", client.CallOptions{W: "all"})
	p.visit(s.page())
	p.waitForText("1 key of documents cannot be merged")
	p.checkLayout("overview with an unmerged key")
	p.click(link("menu"))
	p.waitForText("Not merged (guest_error)")
	s.writeConcurrent(t, "documents", "menu", second)
	p.refreshUntil("one version")
}
