package browser

import (
	"path/filepath"
	"testing"

	"dynamo/client"
)

// testResolver uploads a module that breaks a merge law before the keyspace has values which show that, then a lawful one.
func (s *suite) testResolver(t *testing.T) {
	module, err := filepath.Abs("testdata/sum.wasm")
	if err != nil {
		t.Fatal(err)
	}
	s.keyspace(t, "baskets", `{"conflict":"siblings"}`)
	s.resolver(t, "baskets", "json-merge")
	p := open(t, s.browser, s.page("resolvers", "baskets"))
	p.upload(newModule(), module)
	p.shows("untested", "Check again with samples")

	// A refresh with new figures keeps what was entered.
	const entered = `{"items":{"tea":1}}`
	p.fill(samples(), entered)
	typed := client.CallOptions{ContentType: "application/json"}
	for _, value := range []string{`{"items":{"tea":1,"mug":1}}`, `{"items":{"tea":2,"bread":1}}`} {
		s.put(t, "baskets", "ann", value, typed)
	}
	for range s.Nodes { // one of them is the node of the page
		s.get(t, "baskets", "ann")
	}
	p.refreshes("Merges on this node 1")
	p.hasFocus(samples())
	p.apply(samples(), `function(text) { return this.value === text ? '' : 'it has the text ' + this.value; }`, entered)

	p.click(activate())
	p.shows("Not activated: the module breaks a merge law", "Broken law: idempotent")
	p.visit(s.page("resolvers", "carts"))
	p.visit(s.page("resolvers", "baskets"))
	p.shows("unlawful")
	p.click(openCandidate("sum.wasm"))
	p.shows("Broken law: idempotent", "Activate anyway")
	p.click(closeCandidate("sum.wasm"))
	p.hides("Activate anyway")

	p.choose(element{"combobox", "Built-in resolver"}, "cart")
	p.click(button("Test"))
	p.shows("lawful", "Start shadow test")
	p.click(startShadow())
	p.shows("Activating it ends the shadow test", "Stop shadow test")
	p.click(activate())
	p.shows("Resolver activated. The shadow test has ended.", "cart version 2")
	p.hides("Stop shadow test")
}
