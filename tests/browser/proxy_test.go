package browser

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"testing"

	"dynamo/client"
	"dynamo/tests/testcluster"
)

func TestPathPrefixAndCORS(t *testing.T) {
	binary, nodes := binaryToTest(t), testcluster.Nodes(t, 1)
	mux := http.NewServeMux()
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: nodes[0].HTTP})
	mux.Handle("/tools/db/", http.StripPrefix("/tools/db", proxy))
	mux.HandleFunc("/app", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `<!doctype html><link rel="icon" href="data:,"><body><script type="module">
const r = await fetch('%s/v1/kv/default/from-app?w=1', {method: 'PUT', body: 'v', headers: {'X-Request-Id': 'app'}});
document.body.append(r.status + ' from ' + r.headers.get('X-Dynamo-Node'));
</script>`, nodes[0].URL())
	})
	site := httptest.NewServer(mux)
	t.Cleanup(site.Close)
	c := startCluster(t, binary, nodes, fmt.Sprintf("cors_origins: [%q]\n", site.URL))
	c.put(t, "default", "greeting", "hello through the proxy", client.CallOptions{ContentType: "text/plain"})

	browser := startBrowser(t, *chromiumFlag)
	open(t, browser, site.URL+"/tools/db/#/key/default/greeting").waitForText("hello through the proxy")
	open(t, browser, site.URL+"/app").waitForText("204 from n1")
}
