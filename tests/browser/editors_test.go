package browser

import (
	"net/http"
	"strings"
	"testing"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/node/schema"
)

// wantValue checks what clients get for a key. "" means no value.
func (s *suite) wantValue(t *testing.T, keyspace, key, want string) {
	t.Helper()
	if v := s.get(t, keyspace, key); string(v.Bytes) != want {
		t.Fatalf("%s/%s has %q, want %q", keyspace, key, v.Bytes, want)
	}
}

// testOverwriteUnseen saves a value under lww while an application creates, changes or deletes the key.
func (s *suite) testOverwriteUnseen(t *testing.T) {
	s.createKeyspace(t, "latest", `{"conflict":"lww"}`)
	text := client.CallOptions{ContentType: "text/plain", W: "all"}
	p := open(t, s.browser, s.page("key", "latest", "order"))
	saveAfter := func(change func(), current, draft string) {
		t.Helper()
		p.fill(newValue(), draft)
		change()
		p.click(save())
		p.waitForText("Not saved", "The key has changed since you saw it", "Current value", current)
		p.waitForContent(newValue(), draft)
	}
	p.click(button("Write a value"))
	saveAfter(func() { s.put(t, "latest", "order", "Bern, open", text) }, "Bern, open", `"first"`)
	s.wantValue(t, "latest", "order", "Bern, open")
	p.discard("Cancel")
	p.waitForNoText("Save anyway")

	p.click(edit())
	saveAfter(func() { s.put(t, "latest", "order", "Bern, paid", text) }, "Bern, paid", "Basel, open")
	s.wantValue(t, "latest", "order", "Bern, paid")
	p.checkLayout("refused save")
	p.fill(newValue(), "Basel, paid")
	p.click(button("Save anyway"))
	p.waitForNoText("Not saved", "Current value")
	s.wantValue(t, "latest", "order", "Basel, paid")

	p.click(edit())
	p.fill(newValue(), "Basel, shipped")
	p.click(save())
	p.waitForText("Value returned to clients", "Basel, shipped")
	s.wantValue(t, "latest", "order", "Basel, shipped")

	p.click(edit())
	saveAfter(func() {
		_, err := s.client.Delete(t.Context(), "latest", "order", client.CallOptions{W: "all"})
		assert.OK(t, err)
	}, "Not found", "Basel, returned")
	s.wantValue(t, "latest", "order", "")
	p.discard("Cancel")
	p.click(button("Write a value"))
	p.fill(newValue(), `"again"`)
	p.click(save())
	p.waitForText("Value returned to clients", `"again"`)
	s.wantValue(t, "latest", "order", `"again"`)

	// On a busy key, the second "Save anyway" has no condition, not even that of its context.
	p.click(edit())
	saveAfter(func() { s.put(t, "latest", "order", "busy 1", text) }, "busy 1", `"last"`)
	p.clickBefore(button("Save anyway"), func() { s.put(t, "latest", "order", "busy 2", text) })
	p.waitForText("replaces whatever the key holds")
	p.clickBefore(button("Save anyway"), func() { s.put(t, "latest", "order", "busy 3", text) })
	p.waitForNoText("Not saved", "Current value")
	s.wantValue(t, "latest", "order", `"last"`)
}

// testDeleteUnseen deletes a key under lww that an application changes while the request is on its way.
func (s *suite) testDeleteUnseen(t *testing.T) {
	s.createKeyspace(t, "deletes", `{"conflict":"lww","w":1}`) // this W alone would skip the vote
	text := client.CallOptions{ContentType: "text/plain", W: "all"}
	confirm := func(p *tab) {
		p.click(button("Delete"))
		p.click(button("Confirm delete"))
	}
	s.put(t, "deletes", "order", "open", text)
	p := open(t, s.browser, s.page("key", "deletes", "order"))
	_, err := evalJS[bool](p, `() => {
		const send = window.fetch;
		window.fetch = async (url, request) => {
			if (request?.method === 'DELETE') {
				window.fetch = send;
				await send('/v1/kv/deletes/order?w=all', {method: 'PUT', body: 'paid'});
			}
			return send(url, request);
		};
		return true;
	}`)
	assert.OK(t, err)
	confirm(p)
	p.waitForText("Not deleted", "paid")
	s.wantValue(t, "deletes", "order", "paid")
	p.click(button("Delete anyway"))
	p.waitForText("Not found (status 404)")

	s.put(t, "deletes", "order", "new order", text)
	p.refreshUntil("new order", "Written")
	p.waitForNoText("Not found (status 404)")
	confirm(p)
	p.waitForText("Not found (status 404)")
	if text := p.text(); strings.Contains(text, "inexact") || strings.Contains(text, "Not deleted") {
		t.Errorf("the page says %q", text)
	}
}

// testSaveWithoutMajority saves under lww while two of the three primaries are down.
func (s *suite) testSaveWithoutMajority(t *testing.T) {
	s.createKeyspace(t, "minority", `{"conflict":"lww","r":1,"w":1}`)
	s.put(t, "minority", "order", "open", client.CallOptions{ContentType: "text/plain", W: "all"})
	p := open(t, s.browser, s.page("key", "minority", "order"))
	p.click(edit())
	p.fill(newValue(), "corrected")
	s.createKeyspace(t, "unconfirmed", `{"conflict":"lww","r":1,"w":2}`)
	s.put(t, "unconfirmed", "order", "open", client.CallOptions{ContentType: "text/plain", W: "all"})
	others := s.Nodes[1:]
	for _, n := range others {
		n.Kill()
	}
	p.click(save())
	p.waitForText("could not check whether the key has changed")
	p.waitForContent(newValue(), "corrected")
	p.click(button("Save anyway"))
	p.waitForText("Value returned to clients", "corrected")

	// This write reaches only one of two replicas, and can still take effect.
	p.visit(s.page("key", "unconfirmed", "order"))
	p.waitForText("explain unconfirmed order")
	p.click(edit())
	p.fill(newValue(), "corrected")
	p.click(save())
	p.click(button("Save anyway"))
	p.waitForText("The write needs 2 replicas", "may still be applied")
	p.waitForNoText("Not saved")
	p.waitForContent(newValue(), "corrected")
	for _, n := range others {
		s.Start(n.ID)
	}
	s.waitSynced(t)
	v, err := s.client.Get(t.Context(), "minority", "order", client.CallOptions{R: "all"})
	if err != nil || string(v.Bytes) != "corrected" {
		t.Errorf("got %q, %v", v.Bytes, err)
	}
}

func (s *suite) testLineEnds(t *testing.T) {
	s.createKeyspace(t, "texts", `{"conflict":"siblings"}`)
	p := open(t, s.browser, s.page())
	for key, c := range map[string]struct{ stored, typed, want string }{
		"lf":      {"a\nb\n", "a\nnew\nb\n", "a\nnew\nb\n"},
		"crlf":    {"a\r\nb", "new\na\nB\nlast\n", "new\r\na\r\nB\r\nlast\r\n"},
		"cr":      {"a\rb\r", "a\nB\n", "a\rB\r"},
		"mixed":   {"h\r\n\"x\ny\",1\r\nz\r\n", "h\n\"X\ny\",2\nz\n", "h\r\n\"X\ny\",2\r\nz\r\n"},
		"removed": {"h\r\n\"x\ny\"\r\nz\r\n", "\"x\ny\"\nZ\n", "\"x\ny\"\r\nZ\r\n"},
	} {
		s.put(t, "texts", key, c.stored, client.CallOptions{ContentType: "text/csv"})
		p.visit(s.page("key", "texts", key))
		p.waitForText("explain texts " + key)
		p.click(edit())
		p.fill(newValue(), c.typed)
		p.click(save())
		p.waitForText("Value returned to clients")
		s.wantValue(t, "texts", key, c.want)
	}
}

// testUnsavedRules leaves and reloads the page while it has a new script, or changed rules.
func (s *suite) testUnsavedRules(t *testing.T) {
	s.createKeyspace(t, "unsaved", `{"conflict":"siblings","ancestors":true}`)
	p := open(t, s.browser, s.page("resolvers", "unsaved"))
	p.click(button("Write a script"))
	p.fill(field("Script"), "// my script")
	p.reload()
	p.waitForContent(field("Script"), "// my script")
	p.discard("Discard changes")
	p.reload()
	p.click(button("Write rules")) // the page would refuse this if it still had the script
	p.waitForContent(rules(), "Replace these examples")

	path := client.Path("keyspaces", "unsaved", "resolver")
	upload := func(text string) {
		t.Helper()
		r := client.Request{Method: http.MethodPut, Path: path, Body: []byte(text), Header: http.Header{"Content-Type": {"application/yaml"}}}
		assert.OK(t, s.client.JSON(t.Context(), r, nil))
	}
	upload("a: sum\r\n")
	p.refreshUntil("Rules of version 1")
	const changed = "a: sum\nb: max\n"
	p.fill(rules(), changed)
	p.visit(s.page("keys", "unsaved"))
	p.waitForText("unsaved is empty")
	p.visit(s.page("resolvers", "unsaved"))
	p.waitForContent(rules(), changed)
	p.waitForText("These are your unsaved changes")

	upload("a: min\n")
	p.reload()
	p.waitForContent(rules(), changed)
	p.waitForText("The active resolver has changed while you were editing")
	p.click(testRules())
	p.click(activate())
	p.waitForText("Changed since you saw it", "Version 2")
	p.answer("Activate anyway")
	p.waitForText("Rules of version 3")
	var source schema.ResolverSource
	assert.OK(t, s.client.JSON(t.Context(), client.Request{Method: http.MethodGet, Path: path + "/source"}, &source))
	if want := "a: sum\r\nb: max\r\n"; source.Text != want {
		t.Errorf("the active rules are %q, want %q", source.Text, want)
	}
	p.reload()
	p.waitForText("Rules of version 3")
	p.waitForNoText("unsaved changes", "has changed while")
}
