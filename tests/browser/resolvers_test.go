package browser

import (
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"dynamo/client"
	"dynamo/internal/assert"
)

// testResolver uploads an unlawful module before the keyspace has values that expose the violation.
// It then activates a lawful one.
func (s *suite) testResolver(t *testing.T) {
	module, err := filepath.Abs("testdata/sum.wasm")
	assert.OK(t, err)
	s.createKeyspace(t, "baskets", `{"conflict":"siblings"}`)
	s.activateResolver(t, "baskets", "json-merge")
	p := open(t, s.browser, s.page("resolvers", "baskets"))
	p.upload(newModule(), module)
	p.waitForText("untested", "Check again with samples")

	// A refresh with new statistics preserves the form input.
	const entered = `{"items":{"tea":1}}`
	p.fill(samples(), entered)
	asJSON := client.CallOptions{ContentType: "application/json"}
	for _, value := range []string{`{"items":{"tea":1,"mug":1}}`, `{"items":{"tea":2,"bread":1}}`} {
		s.put(t, "baskets", "ann", value, asJSON)
	}
	s.Get("n1", "baskets", "ann", client.CallOptions{}) // the node that serves the page
	p.refreshUntil("Merges 1 ×")
	p.waitForFocus(samples())
	p.apply(samples(), `function(text) { return this.value === text ? '' : 'it has the text ' + this.value; }`, entered)

	p.click(activate())
	p.waitForText("Not activated: the module breaks a merge law", "Broken law: idempotent")
	p.visit(s.page("resolvers", "carts"))
	p.visit(s.page("resolvers", "baskets"))
	p.waitForText("unlawful")
	p.click(openCandidate("sum.wasm"))
	p.waitForText("Broken law: idempotent", "Activate anyway")
	p.click(closeCandidate("sum.wasm"))
	p.waitForNoText("Activate anyway")

	p.choose(element{"combobox", "Built-in resolver"}, "cart")
	p.click(button("Test"))
	p.waitForText("lawful", "Start shadow test")
	p.click(startShadow())
	p.waitForText("Activating it ends the shadow test", "Stop shadow test")
	p.click(activate())
	p.waitForText("Resolver activated. The shadow test has ended.", "builtin:cart version 2")
	p.waitForNoText("Stop shadow test")
}

// testMisspelledRule activates rules, and then others that need a confirmation.
func (s *suite) testMisspelledRule(t *testing.T) {
	s.createKeyspace(t, "sales", `{"conflict":"siblings"}`)
	s.put(t, "sales", "tea", `{"sold":1}`, client.CallOptions{ContentType: "application/json", W: "all"})
	p := open(t, s.browser, s.page("resolvers", "sales"))
	upload := func(name, rules string) {
		path := filepath.Join(t.TempDir(), name)
		assert.OK(t, os.WriteFile(path, []byte(rules), 0o600))
		p.upload(newModule(), path)
	}
	upload("rules.yaml", "sold: sum")
	p.click(activate())
	p.waitForText("Resolver activated")
	upload("typo.yaml", "slod: sum")
	p.waitForText(`did you mean "sold"?`)
	p.click(activate())
	p.click(button("Activate anyway"))
	p.click(button("This can lose data. Activate?"))
	p.waitForText("version 2")
}

// testFindingOfOtherNode shows a warning of a check that this node has not made.
func (s *suite) testFindingOfOtherNode(t *testing.T) {
	const script = `
		export const samples = [{ name: 'a', town: 'x' }, { name: 'b', town: 'y' }]
		export const merge3 = (base, older, newer) => ({ ...older, ...newer })`
	s.createKeyspace(t, "elsewhere", `{"conflict":"siblings"}`)
	upload := client.Request{
		Method: http.MethodPut, Path: client.Path("keyspaces", "elsewhere", "resolver"),
		Header: http.Header{"Content-Type": {"text/javascript"}}, Body: []byte(script),
	}
	assert.OK(t, s.Client(s.Nodes[1].ID).JSON(t.Context(), upload, nil))
	p := open(t, s.browser, s.page("resolvers", "elsewhere"))
	p.refreshUntil("likely bug", "a change of town")
	p.waitForNoText("Here older has")
}

// testLostChange activates a script that loses a change and has an untested update function. The page gives
// both reasons, for the candidate and for the active version.
func (s *suite) testLostChange(t *testing.T) {
	const script = `
		export const samples = [{ name: 'a', city: 'x' }, { name: 'b', city: 'y' }]
		export const merge3 = (base, older, newer) => ({ ...older, ...newer })
		export const update = doc => doc`
	path := filepath.Join(t.TempDir(), "spread.js")
	assert.OK(t, os.WriteFile(path, []byte(script), 0o600))
	s.createKeyspace(t, "spread", `{"conflict":"siblings"}`)
	p := open(t, s.browser, s.page("resolvers", "spread"))
	p.upload(newModule(), path)
	p.waitForText("a change of city", "no sample operations")
	p.click(activate())
	p.waitForText("Resolver activated")
	p.waitForNoText("Check again with samples")
	p.waitForText("a change of city", "no sample operations")
}
