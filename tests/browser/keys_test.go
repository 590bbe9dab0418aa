package browser

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"

	"dynamo/client"
	"dynamo/internal/assert"
)

const (
	manyKeys  = 100_000
	batchKeys = 1_000
	loaders   = 4
)

// load writes the keys k000000 to k099999 in batches.
func (s *suite) load(t *testing.T, keyspace string) {
	t.Helper()
	batches := make(chan int)
	errs := make(chan error, manyKeys/batchKeys)
	var all sync.WaitGroup
	for range loaders {
		all.Go(func() {
			for first := range batches {
				errs <- s.batch(t, keyspace, first)
			}
		})
	}
	for first := 0; first < manyKeys; first += batchKeys {
		batches <- first
	}
	close(batches)
	all.Wait()
	close(errs)
	for err := range errs {
		assert.OK(t, err)
	}
}

func (s *suite) batch(t *testing.T, keyspace string, first int) error {
	var body bytes.Buffer
	for i := first; i < first+batchKeys; i++ {
		fmt.Fprintf(&body, `{"op":"put","key":"k%06d","value_base64":"e30=","content_type":"application/json"}`+"\n", i)
	}
	resp, err := s.client.Do(t.Context(), client.Request{
		Method: http.MethodPost, Path: client.Path("kv", keyspace), Body: body.Bytes(),
		Query: map[string][]string{"timeout": {"30s"}}, // a busy machine writes a batch slowly
	})
	if err != nil {
		return err
	}
	for line := range bytes.Lines(resp.Body) {
		var result struct {
			Status int    `json:"status"`
			Detail string `json:"detail"`
		}
		if err := json.Unmarshal(line, &result); err != nil {
			return err
		}
		if result.Status != http.StatusNoContent {
			return errors.New(result.Detail)
		}
	}
	return nil
}

// testLargeKeyspace browses and searches a large keyspace.
func (s *suite) testLargeKeyspace(t *testing.T) {
	s.createKeyspace(t, "many", `{"n":1,"durability":"buffered"}`) // one replica, because loading dominates the test's time
	s.load(t, "many")
	p := open(t, s.browser, s.page("keyspaces"))
	p.click(link("many"))
	p.waitForText("k000000", "k000049", "50 keys")
	p.click(nextPage())
	p.waitForText("k000050", "k000099")
	p.fill(prefix(), "k0999")
	p.click(search())
	p.waitForText("k099900", "k099949", "with the prefix “k0999”")
	p.waitForNoText("k000050")
	p.click(nextPage())
	p.waitForText("k099950", "k099999", "last page")

	// The console fetched only the pages that it showed. Refreshes repeat a URL and count once.
	const fetched = `() => {
		const lists = performance.getEntriesByType('resource').filter(e => e.name.includes('/v1/kv/many'));
		return [...new Map(lists.map(e => [e.name, e.decodedBodySize])).values()].reduce((a, b) => a + b, 0);
	}`
	if size, err := evalJS[int](p, fetched); err != nil || size == 0 || size > manyKeys {
		t.Errorf("fetched %d bytes for four pages, want less than one byte per stored key: %v", size, err)
	}
	p.visit(s.page("keys/many?after=k050000"))
	p.waitForText("k050001", "more on the next page")
}

// testMarkup checks that HTML, control characters and invalid UTF-8 in keys and values are escaped.
func (s *suite) testMarkup(t *testing.T) {
	s.createKeyspace(t, "odd", `{"conflict":"siblings"}`)
	p := open(t, s.browser, s.page())
	const attack = `<img src=x onerror="window.ran=1">`
	const script = `</script><script>window.ran=1</script>`
	for _, c := range []struct{ key, value, shownKey, shownValue string }{
		{attack, attack, attack, attack},
		{script, script, script, script},
		{"a\x00b\x1b[31mc\u202ed", "\x00\x1b[31m", `a\u0000b\u001b[31mc\u202ed`, "00 1b 5b 33 31 6d"},
		{"\xff\xfe", "\xff\xfe<b>", "0xfffe", "ff fe 3c 62 3e"},
		{"..", `{"html":"<b onclick=window.ran=1>"}`, "..", `"html": "<b onclick=window.ran=1>"`},
	} {
		html := client.CallOptions{ContentType: "text/html"}
		s.put(t, "odd", c.key, c.value, html)
		p.visit(s.page("keys", "odd"))
		p.click(link(c.shownKey))
		p.waitForText("one version", c.shownKey, c.shownValue)
		s.put(t, "odd", c.key, attack, html) // a sibling
		p.refreshUntil("2 siblings", attack)
		injected, err := evalJS[int](p, `() => window.ran ?? document.querySelectorAll('main img, main script, main iframe, [onclick], [onerror]').length`)
		if err != nil || injected != 0 {
			t.Errorf("key %q: got %d injected elements, error %v; want none", c.key, injected, err)
		}
	}
}

// testStoredPage opens a stored HTML value by its API URL. The page shares the console's origin, so
// its scripts must not run.
func (s *suite) testStoredPage(t *testing.T) {
	const page = `<!doctype html><title>stored</title><p id=text>A stored page.</p>
<script>document.title = 'ran'; fetch('/v1/kv/default/written-by-script', {method: 'PUT', body: 'x'})</script>
<img src="data:," onerror="document.title = 'ran'">`
	s.put(t, "default", "page.html", page, client.CallOptions{ContentType: "text/html"})
	p := open(t, s.browser, s.Nodes[0].URL()+"/v1/kv/default/page.html")
	p.waitForText("A stored page.")
	title, err := evalJS[string](p, `() => document.title`)
	if err != nil || title != "stored" {
		t.Errorf("got title %q, %v; want it unchanged by the stored scripts", title, err)
	}
	if v := s.get(t, "default", "written-by-script"); v.Found {
		t.Error("a stored script wrote a value")
	}
	// The browser logs an error for each blocked script.
	if blocked := p.browserErrors.take(); !strings.Contains(blocked, "sandbox") {
		t.Errorf("got browser errors %q, want a sandbox violation", blocked)
	}
}

// testColumns lists JSON values with a column for each field, and creates a key.
func (s *suite) testColumns(t *testing.T) {
	s.createKeyspace(t, "people", `{"conflict":"siblings"}`)
	s.writeConcurrent(t, "people", "ann", `{"name":"Ann <b>\u00fc","id":9007199254740993,"tags":["a",{"b":"},"}]}`)
	s.writeConcurrent(t, "people", "ben", `{"name":"Ben","id":1.50}`, `{"name":"Ben", "id":2}`)
	s.writeConcurrent(t, "people", "note", `not JSON`)
	p := open(t, s.browser, s.page("keys", "people"))
	p.waitForText("Key Conflict name id tags Value Type", `ann Ann <b>ü 9007199254740993 ["a",{"b":"},"}]`, "ben 2 siblings Ben", "1.50", "not JSON", "3 keys")
	p.checkLayout("columns")

	// The total leaves out nodes that answer slowly, so the page is loaded again until it is right.
	p.visit(s.page("keys/people?prefix=a"))
	p.waitForValue(`async () => {
		dispatchEvent(new HashChangeEvent('hashchange'));
		const total = () => document.body.innerText.match(/about .* in people/)?.[0];
		for (let i = 0; i < 100 && !total(); i++) await new Promise((done) => setTimeout(done, 100));
		return total() ?? '';
	}`, "about 3 keys in people")

	create := func(key string) {
		p.setViewport(1280, 900, 1)
		p.visit(s.page("keys", "people"))
		p.click(button("New key"))
		p.fill(field("Name of the key"), key)
		p.click(button("Continue"))
	}
	const key, value = "a/b ?#ü", `{"name":"Zoe"}`
	create(key)
	p.fill(newValue(), value)
	p.click(save())
	p.waitForText("Saved.")
	if got := s.get(t, "people", key); string(got.Bytes) != value {
		t.Errorf("got %+v, want %s", got, value)
	}
	create("ann")
	p.waitForText("This key already exists")

	// Without ancestors, the version graph shows where long siblings differ.
	s.writeConcurrent(t, "people", "order", order("4", "open"), order("6", "open"))
	p.visit(s.page("key", "people", "order"))
	p.waitForText("…qty:4,sku:tea", "…qty:6,sku:tea")
}
