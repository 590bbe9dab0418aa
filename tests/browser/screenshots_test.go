package browser

import (
	"context"
	"fmt"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

// TestScreenshots reproduces the cluster states shown in the docs. With -screenshots, it also writes
// the images.
func TestScreenshots(t *testing.T) {
	binary := binaryToTest(t)
	s := &suite{browser: startBrowser(t, *chromiumFlag)}
	nodes := testcluster.Nodes(t, 5)
	for i, zone := range []string{"a", "a", "b", "b", "c"} {
		nodes[i].Zone = zone
	}
	s.cluster = startCluster(t, binary, nodes, "")
	s.createKeyspace(t, "carts", `{"conflict":"siblings"}`)
	s.activateResolver(t, "carts", "cart")
	s.createKeyspace(t, "sessions", `{"conflict":"lww","durability":"buffered"}`)
	s.startTraffic(t, "sessions")

	// Open the overview first, because its charts start when the page loads.
	overview := open(t, s.browser, "about:blank")
	overview.runBeforePages(fmt.Sprintf(usualPathJS, s.File))
	overview.visit(s.page())
	t.Run("Merge", s.screenshotMerge)
	t.Run("History", s.screenshotHistory)
	t.Run("Resolver", s.screenshotResolver)
	t.Run("Orders", s.screenshotOrders)
	overview.setViewport(1280, 1400, 2)
	overview.waitForText("Cluster healthy", "5 nodes up in 3 zones")
	if *screenshotsFlag != "" {
		overview.waitForFullCharts()
	}
	overview.screenshot("overview", clusterState, 15)

	s.Nodes[3].Kill()
	overview.refreshUntil("n4 is unreachable", "Reads and writes continue", "hold", "dynamo serve -f /etc/dynamo/cluster.yaml --node n4")
	if *screenshotsFlag != "" {
		overview.waitForNoText("a few seconds", "under a second")
	}
	overview.screenshot("incident", clusterState, 15)
	overview.setColourScheme("dark")
	overview.setViewport(390, 1400, 2)
	overview.screenshot("phone", ".top, .verdict, .rates", 14)
}

// usualPathJS replaces the temporary path of the cluster file, which the console shows in commands, by that of the manual.
const usualPathJS = `{
	const send = fetch;
	window.fetch = async (url, options) => {
		const response = await send(url, options);
		if (!String(url).split('?')[0].endsWith('/v1/cluster')) return response;
		return new Response((await response.text()).replace(%q, '/etc/dynamo/cluster.yaml'), response);
	};
}`

// waitForFullCharts waits until the lines of the overview's charts span their full width.
func (p *tab) waitForFullCharts() {
	p.t.Helper()
	testcluster.Eventually(p.t, "full charts", func() error {
		first, err := evalJS[string](p, `() => document.querySelector('.line path').getAttribute('d').split(',')[0]`)
		if err == nil && first != "M0.0" {
			err = fmt.Errorf("the first line begins at %s", first)
		}
		return err
	})
}

// wholePage selects the page content, without the empty space below it.
const wholePage = ".top, main > * > *"

// clusterState selects the overview without the table of keyspaces at its end.
const clusterState = ".top, .page.overview > div"

// startTraffic reads and writes values at a steady rate until the test ends.
func (s *suite) startTraffic(t *testing.T, keyspace string) {
	ctx, cancel := context.WithCancel(context.Background())
	var all sync.WaitGroup
	t.Cleanup(func() {
		cancel()
		all.Wait()
	})
	all.Go(func() {
		tick := time.NewTicker(20 * time.Millisecond)
		defer tick.Stop()
		for i := 0; ctx.Err() == nil; i++ {
			// Requests to a node that was killed may fail.
			key := fmt.Sprintf("visitor-%03d", i/4%250)
			if i%4 == 0 {
				_, _ = s.client.Put(ctx, keyspace, key, []byte(`{"page":"/tea"}`), client.CallOptions{ContentType: "application/json"})
			} else {
				_, _ = s.client.Get(ctx, keyspace, key, client.CallOptions{})
			}
			<-tick.C
		}
	})
}

// screenshotMerge writes a cart and two concurrent changes.
func (s *suite) screenshotMerge(t *testing.T) {
	p := open(t, s.browser, s.page("key", "carts", "ann"))
	p.setViewport(1280, 1800, 2)
	p.waitForText("No versions")
	s.writeConcurrent(t, "carts", "ann", `{"items":{"tea":1}}`)
	p.refreshUntil("one version", "tea:1")
	s.writeConcurrent(t, "carts", "ann", `{"items":{"tea":1,"mug":1}}`, `{"items":{"tea":2,"bread":1}}`)
	p.refreshUntil("2 siblings, merged", "tea:2, bread:1", "items.tea: 1 → 2")
	for _, scheme := range []string{"light", "dark"} {
		p.setColourScheme(scheme)
		p.screenshot("merge-"+scheme, ".versions", 11)
	}
	p.setColourScheme("light")
	p.screenshot("key", wholePage, 24)
}

// screenshotOrders lists documents, and shows their rules with a conflict in the playground.
func (s *suite) screenshotOrders(t *testing.T) {
	s.createOrders(t, "orders")
	s.writeConcurrent(t, "orders", "o2", `{"customer":"Ben Sample","id":1042,"lines":[{"qty":2,"sku":"bread"}],"status":"shipped"}`)
	s.writeConcurrent(t, "orders", "o3", `{"customer":"Zoe Test","gift":true,"id":1043,"lines":[],"status":"open"}`)
	p := open(t, s.browser, s.page("keys", "orders"))
	p.setViewport(1280, 2400, 2)
	p.waitForText("shipped")
	p.screenshot("keys", wholePage, 24)

	p.visit(s.page("resolvers", "orders"))
	p.waitForContent(mergedValue(), `"qty": 7`)
	p.screenshot("rules", ".source, .panel:has(.result)", 8)
}

// screenshotResolver uploads a module that breaks a merge law.
func (s *suite) screenshotResolver(t *testing.T) {
	module, err := filepath.Abs("testdata/sum.wasm")
	assert.OK(t, err)
	p := open(t, s.browser, s.page("resolvers", "carts"))
	p.setViewport(1280, 2400, 2)
	p.upload(newModule(), module)
	p.waitForText("Broken law: idempotent", "Activate anyway")
	p.screenshot("resolver", ".panel:has(mark)", 8)
}
