package browser

import (
	"flag"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/performance"
	"github.com/chromedp/chromedp"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

var speedFlag = flag.Bool("speed", false, "measure the CPU time of the console's pages")

// TestConsoleTime prints the browser's CPU time for a page of the console, as a multiple of that for showing the
// same responses as plain text.
func TestConsoleTime(t *testing.T) {
	if !*speedFlag {
		t.Skip("needs -speed")
	}
	const (
		painted  = `await new Promise(r => requestAnimationFrame(() => requestAnimationFrame(r)));`
		showPage = `async (hash, text) => {
			location.hash = hash;
			while (!document.body.textContent.includes(text)) await new Promise(r => setTimeout(r, 50));` + painted + `return true }`
		showText = `async (paths) => {
			const pre = document.body.appendChild(document.createElement('pre'));
			for (const path of paths) pre.append(await (await fetch(path)).text());` + painted + `pre.remove(); return true }`
	)
	s := &suite{cluster: startCluster(t, binaryToTest(t), testcluster.Nodes(t, 3), ""), browser: startBrowser(t, *chromiumFlag)}
	s.createKeyspace(t, "shop", `{"conflict":"siblings","ancestors":true}`)
	s.activateResolver(t, "shop", "json-union")
	store := func(key string, fields, versions int) {
		o := client.CallOptions{ContentType: "application/json"}
		for version := range versions {
			var b strings.Builder
			for i := range fields {
				fmt.Fprintf(&b, `"field%d":"text %d",`, i, 7919*i)
			}
			o.Context = s.put(t, "shop", key, fmt.Sprintf(`{%s"version":"v%d."}`, &b, version), o)
		}
	}
	fmt.Println("| page | plain text | console |\n| --- | --- | --- |")
	for n, c := range []struct {
		name, text             string
		keys, fields, versions int
	}{
		{"list, 100 bytes", "text 7919", 50, 4, 1},
		{"list, 30 KB", "text 7919", 50, 1200, 1},
		{"value, 600 bytes", "v0.", 1, 25, 1},
		{"value, 700 KB", "field0", 1, 25_000, 1},
		{"history, 5 versions of 600 bytes", "v3.", 1, 25, 5},
		{"history, 300 versions of 30 KB", "v298.", 1, 1200, 300},
	} {
		t.Run(c.name, func(t *testing.T) {
			for i := range c.keys {
				store(fmt.Sprint(n, "-", i), c.fields, c.versions)
			}
			key := fmt.Sprintf("shop/%d-0", n)
			hash, paths := "#/key/"+key, []string{"/v1/kv/" + key, "/v1/history/" + key + "?limit=10"}
			if c.keys > 1 {
				hash, paths = fmt.Sprint("#/keys/shop?prefix=", n), []string{fmt.Sprint("/v1/kv/shop?values=true&prefix=", n)}
			} else if c.versions == 1 {
				paths = paths[:1]
			}
			plain, console := math.Inf(1), math.Inf(1)
			for range 2 {
				p := open(t, s.browser, s.page("keyspaces"))
				p.waitForText("shop")
				plain = min(plain, p.cpuSeconds(showText, paths))
				console = min(console, p.cpuSeconds(showPage, hash, c.text))
				p.visit("about:blank") // ends its polls
			}
			fmt.Printf("| %s | %.0f ms | %.1f× |\n", c.name, 1000*plain, console/plain)
		})
	}
}

// cpuSeconds returns the CPU time of the tab's process during the call of a JavaScript function.
func (p *tab) cpuSeconds(function string, args ...any) float64 {
	_, err := chromedp.Call(p.ctx, performance.Enable, performance.EnableParams{})
	assert.OK(p.t, err)
	total := func() float64 {
		r, err := chromedp.Call(p.ctx, performance.GetMetrics, cdp.Empty{})
		assert.OK(p.t, err)
		return r.Metrics[slices.IndexFunc(r.Metrics, func(m *performance.Metric) bool { return m.Name == "ProcessTime" })].Value
	}
	before := total()
	_, err = evalJS[bool](p, function, args...)
	assert.OK(p.t, err)
	return total() - before
}
