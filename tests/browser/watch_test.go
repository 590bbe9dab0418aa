package browser

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

// testWatch checks that EventSource resumes after a restart, and that the key page follows changes
// while it is visible.
func (s *suite) testWatch(t *testing.T) {
	s.createKeyspace(t, "live", `{"conflict":"lww"}`)
	put := func(key, value string) { s.put(t, "live", key, value, client.CallOptions{ContentType: "text/plain"}) }
	put("a", "first")
	p := open(t, s.browser, s.page("keyspaces"))
	script := func(function string) {
		if _, err := evalJS[bool](p, function); err != nil {
			t.Fatal(err)
		}
	}
	// If the browser reconnects while the node is starting, it gets 503 and gives up. The page then resumes.
	script(`() => {
		let cursor;
		const show = (e, text) => {
			cursor = e.lastEventId;
			document.body.append('[' + text + ']');
		};
		const follow = (query) => {
			window.source = new EventSource('/v1/watch/live?values=true&' + query);
			source.addEventListener('ready', (e) => show(e, 'ready'));
			source.addEventListener('change', (e) => show(e, atob(JSON.parse(e.data).value_base64)));
			source.addEventListener('error', () => {
				if (source.readyState === EventSource.CLOSED) setTimeout(follow, 200, 'since=' + encodeURIComponent(cursor));
			});
		};
		follow('snapshot=true');
		return true;
	}`)
	p.waitForText("[first][ready]")
	s.Stop("n1")
	if _, err := s.Client("n2").Put(t.Context(), "live", "b", []byte("missed"), client.CallOptions{}); err != nil {
		t.Fatal(err)
	}
	restart(t, s.Node("n1"))
	p.waitForText("[ready][ready]", "[missed]")

	// Without long timers the page cannot poll, so only events update it.
	script(`() => {
		source.close();
		const original = setTimeout;
		window.setTimeout = (f, ms) => (ms < 1000 ? original(f, ms) : 0);
		location.hash = '#/key/live/a';
		return true;
	}`)
	for _, value := range []string{"value 1", "value 2", "value 3", "value 4"} {
		put("a", value)
		p.waitForText(value)
	}
	p.setHidden(true)
	waitForWatchers(t, s.addresses(), 0)
	p.setHidden(false)
	waitForWatchers(t, s.addresses(), 1)
}

// testEventSourceExample runs the code in docs/reference/watch.md through an error status, an interrupted
// snapshot and a reset.
func (s *suite) testEventSourceExample(t *testing.T) {
	manual, err := os.ReadFile(root + "/docs/reference/watch.md")
	assert.OK(t, err)
	example := regexp.MustCompile("(?s)```js\n(.*?)```").FindSubmatch(manual)[1]
	s.createKeyspace(t, "mirror", `{"conflict":"lww"}`)
	put := func(key string) { s.put(t, "mirror", key, "v", client.CallOptions{}) }
	put("alice/1")
	put("alice/2")

	// The first request gets 503. Then one stream ends before "ready", and the next waits until a key is deleted.
	var refused atomic.Bool
	var streams atomic.Int32
	deleted := make(chan struct{})
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: s.Nodes[0].HTTP})
	proxy.ModifyResponse = func(r *http.Response) error {
		if streams.Add(1) > 1 {
			return nil
		}
		defer r.Body.Close()
		var snapshot strings.Builder
		for lines := bufio.NewScanner(r.Body); lines.Scan() && lines.Text() != "event: ready"; {
			fmt.Fprintln(&snapshot, lines.Text())
		}
		r.Body = io.NopCloser(strings.NewReader(snapshot.String()))
		return nil
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasPrefix(r.URL.Path, "/v1/") {
			fmt.Fprintf(w, `<!doctype html><script>
				const keys = new Set(), clear = () => keys.clear(), show = (e) => (e.deleted ? keys.delete(e.key) : keys.add(e.key));
				%s</script>`, strings.ReplaceAll(string(example), "/carts?", "/mirror?"))
			return
		}
		if !refused.Swap(true) {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		if streams.Load() > 0 {
			select {
			case <-deleted:
			case <-r.Context().Done():
			}
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)

	const keys = `() => [...keys].sort().join()`
	p := open(t, s.browser, server.URL)
	p.waitForValue(keys, "alice/1,alice/2")
	if _, err := s.client.Delete(t.Context(), "mirror", "alice/1", client.CallOptions{}); err != nil {
		t.Fatal(err)
	}
	close(deleted)
	p.waitForValue(keys, "alice/2")

	put("alice/3")
	p.waitForValue(keys, "alice/2,alice/3")
	if _, err := evalJS[bool](p, `() => !!keys.add('stale')`); err != nil {
		t.Fatal(err)
	}
	s.createKeyspace(t, "mirror", `{"conflict":"siblings"}`) // a new policy resets the watch
	p.waitForValue(keys, "alice/2,alice/3")

	p.setHidden(true)
	waitForWatchers(t, s.addresses(), 0)
	put("alice/4")
	p.setHidden(false)
	p.waitForValue(keys, "alice/2,alice/3,alice/4")
}

// waitForWatchers waits until the nodes with these HTTP addresses have want watches in all.
func waitForWatchers(t *testing.T, addresses []string, want int) {
	t.Helper()
	gauge := regexp.MustCompile(`\ndynamo_watchers (\d+)`)
	testcluster.Eventually(t, fmt.Sprint(want, " watches"), func() error {
		total := 0
		for _, address := range addresses {
			c, err := client.New(client.Options{Endpoints: []string{"http://" + address}})
			if err != nil {
				return err
			}
			resp, err := c.Do(t.Context(), client.Request{Path: "/metrics"})
			if err != nil {
				return err
			}
			n, err := strconv.Atoi(string(gauge.FindSubmatch(resp.Body)[1]))
			if err != nil {
				return err
			}
			total += n
		}
		if total != want {
			return fmt.Errorf("got %d", total)
		}
		return nil
	})
}
