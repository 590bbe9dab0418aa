package browser

import (
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"testing"
	"time"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/node/schema"
	"dynamo/tests/testcluster"
)

// writeInOrder replaces the value of a key by each of the values, or deletes it for "". It returns
// the dots of the new versions.
func (c *cluster) writeInOrder(t *testing.T, keyspace, key string, values ...string) (dots []string) {
	t.Helper()
	for _, value := range values {
		o := client.CallOptions{Context: c.get(t, keyspace, key).Context, W: "all"}
		if value != "" {
			o.ContentType = "application/json"
			c.put(t, keyspace, key, value, o)
		} else if _, err := c.client.Delete(t.Context(), keyspace, key, o); err != nil {
			t.Fatal(err)
		}
		var h schema.KeyHistory
		assert.OK(t, c.client.JSON(t.Context(), client.Request{Method: http.MethodGet, Path: client.Path("history", keyspace, key)}, &h))
		dots = append(dots, h.Versions[0].Dot)
		// The history tells versions apart by their time in milliseconds.
		testcluster.Eventually(t, "a later time", func() error {
			if time.Since(h.Versions[0].Time) < 5*time.Millisecond {
				return errors.New("the version is too new")
			}
			return nil
		})
	}
	return dots
}

// testHistory views an earlier value of a deleted key, and reverts to it.
func (s *suite) testHistory(t *testing.T) {
	const good = `{"name":"<img src=x>","price":450}`
	s.createKeyspace(t, "products", `{"conflict":"siblings","ancestors":true}`)
	s.activateResolver(t, "products", "json-union")
	dots := s.writeInOrder(t, "products", "tea", `{"name":"Assam","price":420}`, good, `{"price":0}`, "")
	p := open(t, s.browser, s.page("key", "products", "tea"))
	p.waitForText("History", "price: 420 → 450", `name: removed "<img src=x>"`, "dynamo kv history products tea")

	p.click(button("View " + dots[1]))
	p.waitForText("Value at", `"name": "<img src=x>"`, "dynamo kv get products tea --at")
	p.checkLayout("earlier value")
	p.click(button("View " + dots[3]))
	p.waitForText("The key had no value")
	p.click(button("Revert to " + dots[3]))
	p.waitForText("The key already has this value")

	p.click(button("Revert to " + dots[1]))
	p.waitForText("The revert is a new version")
	if v := s.get(t, "products", "tea"); v.Found {
		t.Fatalf("got %s before the confirmation, want no value", v.Bytes)
	}
	p.click(button("Confirm revert"))
	p.waitForText("Reverted.", `"price": 450`)
	if v := s.get(t, "products", "tea"); string(v.Bytes) != good {
		t.Errorf("got %s, want %s", v.Bytes, good)
	}

	for price := range 8 {
		s.writeInOrder(t, "products", "tea", fmt.Sprintf(`{"price":%d}`, price))
	}
	p.refreshUntil("price: 6 → 7", "Show older versions")
	p.click(button("Show older versions"))
	p.waitForText("price: 420 → 450")
	p.click(button("Revert to " + dots[1]))
	p.waitForText("price: 7 → 450", "Confirm revert")

	assert.OK(t, s.client.JSON(t.Context(), client.Request{Method: http.MethodDelete, Path: client.Path("history", "products", "tea")}, nil))
	p.click(button("Cancel"))
	p.refreshUntil("expired or was purged")
	p.waitForNoText("420 → 450")
}

// testStoredMerge shows what a merge has changed, after a later write has replaced its siblings.
func (s *suite) testStoredMerge(t *testing.T) {
	s.createKeyspace(t, "shadows", `{"conflict":"siblings","ancestors":true}`)
	s.activateResolver(t, "shadows", "json-union")
	s.writeInOrder(t, "shadows", "lamp", `{"fan":1,"mode":"<img src=x>"}`)
	s.writeConcurrent(t, "shadows", "lamp", `{"fan":1}`, `{"fan":2,"mode":"<img src=x>"}`)
	s.writeInOrder(t, "shadows", "lamp", `{"fan":7}`)
	p := open(t, s.browser, s.page("key", "shadows", "lamp"))
	p.waitForText("fan: 2 → 7", "The next write started from this merged value")
	for _, change := range []string{`fan: 1 → 2`, `mode: removed "<img src=x>"`} {
		if !regexp.MustCompile(`Compared with the version of [^C]*?\d{3} ` + regexp.QuoteMeta(change)).MatchString(p.text()) {
			t.Errorf("no side of the merge shows %s: %s", change, p.text())
		}
	}
	p.checkLayout("stored merge")
}

// screenshotHistory plans the revert of a bad write.
func (s *suite) screenshotHistory(t *testing.T) {
	dots := s.writeInOrder(t, "carts", "ben", `{"items":{"tea":1}}`, `{"items":{"mug":1,"tea":1}}`, `{"items":{"mug":1,"tea":3}}`, `{"items":{}}`)
	p := open(t, s.browser, s.page("key", "carts", "ben"))
	p.setViewport(1280, 2400, 2)
	p.click(button("Revert to " + dots[2]))
	p.waitForText("Confirm revert")
	p.screenshot("history", ".panel:has(.timeline)", 8)
}
