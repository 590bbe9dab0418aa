package browser

import (
	"context"
	"fmt"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"dynamo/client"
	"dynamo/tests/testcluster"
)

// TestScreenshots brings a cluster into the states that the docs show. With -screenshots, it writes their pictures.
func TestScreenshots(t *testing.T) {
	binary := binaryToTest(t)
	s := &suite{browser: startBrowser(t, *chromiumFlag)}
	nodes := testcluster.Nodes(t, 5)
	for i, zone := range []string{"a", "a", "b", "b", "c"} {
		nodes[i].Zone = zone
	}
	s.cluster = startCluster(t, binary, nodes, "")
	s.keyspace(t, "carts", `{"conflict":"siblings"}`)
	s.resolver(t, "carts", "cart")
	s.keyspace(t, "sessions", `{"conflict":"lww","durability":"buffered"}`)
	s.visitors(t, "sessions")

	// The overview draws the requests since it was opened.
	overview := open(t, s.browser, s.page())
	t.Run("Merge", s.pictureMerge)
	t.Run("Resolver", s.pictureResolver)
	overview.size(1280, 1400, 2)
	overview.shows("Cluster healthy", "5 nodes up in 3 zones")
	if *screenshotsFlag != "" {
		overview.fullCharts()
	}
	overview.picture("overview", wholePage, 24)

	s.Nodes[3].Kill()
	overview.refreshes("n4 is unreachable", "Reads and writes continue", "hold")
	if *screenshotsFlag != "" {
		overview.hides("a few seconds", "under a second")
	}
	overview.picture("incident", wholePage, 24)
	overview.scheme("dark")
	overview.size(390, 1400, 2)
	overview.picture("phone", ".top, .verdict, .rates", 14)
}

// fullCharts waits until the charts of the overview have a value for each place.
func (p *tab) fullCharts() {
	p.t.Helper()
	testcluster.Eventually(p.t, "full charts", func() error {
		first, err := run[string](p, `() => document.querySelector('.line path').getAttribute('d').split(',')[0]`)
		if err == nil && first != "M0.0" {
			err = fmt.Errorf("the first line begins at %s", first)
		}
		return err
	})
}

// wholePage selects what the page shows, without the empty space below.
const wholePage = ".top, main > * > *"

// visitors reads and writes values at a steady rate until the test ends.
func (s *suite) visitors(t *testing.T, keyspace string) {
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

// pictureMerge writes a cart and two concurrent changes.
func (s *suite) pictureMerge(t *testing.T) {
	p := open(t, s.browser, s.page("key", "carts", "ann"))
	p.size(1280, 1400, 2)
	p.shows("No versions")
	s.overlap(t, "carts", "ann", `{"items":{"tea":1}}`)
	p.refreshes("one version", "tea:1")
	s.overlap(t, "carts", "ann", `{"items":{"tea":1,"mug":1}}`, `{"items":{"tea":2,"bread":1}}`)
	p.refreshes("2 siblings, merged", "tea:2, bread:1", "items.tea: 1 → 2")
	for _, scheme := range []string{"light", "dark"} {
		p.scheme(scheme)
		p.picture("merge-"+scheme, ".versions", 11)
	}
	p.scheme("light")
	p.picture("key", wholePage, 24)
}

// pictureResolver uploads a module that breaks a merge law.
func (s *suite) pictureResolver(t *testing.T) {
	module, err := filepath.Abs("testdata/sum.wasm")
	if err != nil {
		t.Fatal(err)
	}
	p := open(t, s.browser, s.page("resolvers", "carts"))
	p.size(1280, 2400, 2)
	p.upload(newModule(), module)
	p.shows("Broken law: idempotent", "Activate anyway")
	p.picture("resolver", ".panel:has(mark)", 8)
}
