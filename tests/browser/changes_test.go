package browser

import (
	"net/http"
	"regexp"
	"testing"

	"dynamo/client"
	"dynamo/node/schema"
)

// writeConcurrent writes the values concurrently: each gets its own read, and all reads precede the
// first write. Writes wait for all replicas, so that the next coordinator sees the overlap.
func (c *cluster) writeConcurrent(t *testing.T, keyspace, key string, values ...string) {
	t.Helper()
	var contexts []string
	for range values {
		contexts = append(contexts, c.get(t, keyspace, key).Context)
	}
	for i, value := range values {
		c.put(t, keyspace, key, value, client.CallOptions{ContentType: "application/json", Context: contexts[i], W: "all"})
	}
}

// testChanges opens a key after a fork, and follows it until it has a checkpoint.
func (s *suite) testChanges(t *testing.T) {
	s.createKeyspace(t, "orders", `{"conflict":"siblings","ancestors":true}`)
	s.activateResolver(t, "orders", "json-union") // testResolver counts the calls of json-merge
	s.writeConcurrent(t, "orders", "o1", `{"gift":true,"id":9007199254740993}`)
	s.writeConcurrent(t, "orders", "o1", `{"id":9007199254740993,"note":"<img src=x>"}`, `{"gift":true,"id":9007199254740995}`)
	p := open(t, s.browser, s.page("key", "orders", "o1"))
	p.waitForText(`Base D1: {"gift":true,"id":9007199254740993}`)
	first, second := "D2", "D3"
	if regexp.MustCompile(`D2 n\S+ gift:`).MatchString(p.text()) {
		first, second = second, first // labels follow timestamps, which can be equal or come from different nodes
	}
	p.waitForText("Change in "+first+` gift: removed true note: added "<img src=x>"`,
		"Change in "+second+" id: 9007199254740993 → 9007199254740995")
	p.waitForNoText("earlier write")
	p.checkLayout("merge")

	s.writeConcurrent(t, "orders", "o1", `{"id":9007199254740995}`, `{"id":1,"note":"<img src=x>"}`)
	p.refreshUntil("checkpoint", "Latest writes", `note: removed "<img src=x>"`, "id: 9007199254740995 → 1")
	p.checkLayout("latest writes")

	for _, value := range []string{`{"a":1}`, `{"b":1}`} {
		s.put(t, "orders", "o2", value, client.CallOptions{ContentType: "application/json"})
	}
	p.visit(s.page("key", "orders", "o2"))
	p.waitForText("Inexact merge (no-context)", "There is no base")
}

// testStaleWrite resolves a conflict that another client resolves first.
func (s *suite) testStaleWrite(t *testing.T) {
	s.createKeyspace(t, "stale", `{"conflict":"siblings","ancestors":true}`)
	s.activateResolver(t, "stale", "cart")
	s.writeConcurrent(t, "stale", "ann", `{"items":{"tea":1}}`, "not a cart")
	p := open(t, s.browser, s.page("key", "stale", "ann"))
	p.waitForText("Not merged (guest_error)", "The merge failed")
	p.click(button("Merge by hand"))
	p.fill(newValue(), `{"items":{"jam":1}}`)
	s.writeConcurrent(t, "stale", "ann", `{"items":{"tea":2}}`)
	p.refreshUntil("Saving merges both changes")
	p.click(save())
	p.waitForText("Not saved", "out of date", `"tea": 2`)
	p.waitForContent(newValue(), `"jam":1`)

	const both = `{"items":{"jam":1,"tea":2}}`
	p.fill(newValue(), both)
	p.click(button("Save anyway"))
	p.waitForNoText("Not saved")
	if v := s.get(t, "stale", "ann"); string(v.Bytes) != both {
		t.Errorf("got %+v, want %s", v, both)
	}
}

// testExactKeyspace creates a keyspace and a key in the console. Both must get exact merges.
func (s *suite) testExactKeyspace(t *testing.T) {
	p := open(t, s.browser, s.page("keyspaces"))
	p.fill(field("Name"), "exact")
	p.choose(element{"combobox", "Stale writes"}, "keep")
	p.click(button("Create"))
	p.click(button("Settings of exact"))
	p.click(element{"checkbox", "Strict"}) // the first one is in the settings
	p.click(save())
	p.waitForText("Settings saved")
	s.activateResolver(t, "exact", "cart")
	var k schema.KeyspaceInfo
	err := s.client.JSON(t.Context(), client.Request{Method: http.MethodGet, Path: client.Path("keyspaces", "exact")}, &k)
	if err != nil || !k.Ancestors || k.StaleWrites != "keep" || !k.Strict {
		t.Fatalf("got keyspace %+v, %v; want ancestors, strict and stale_writes=keep", k, err)
	}

	p.visit(s.page("key", "exact", "ann"))
	p.waitForText("No replica stores this key")
	p.click(button("Write a value"))
	p.fill(newValue(), `{"items":{"tea":1}}`)
	s.writeConcurrent(t, "exact", "ann", `{"items":{"tea":1}}`)
	p.refreshUntil("Saving merges both changes")
	p.click(save())
	p.waitForText("Base: no value", `"tea": 2`)
}
