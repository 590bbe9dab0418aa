package browser

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os/exec"
	"sync/atomic"
	"testing"

	"dynamo/tests/testcluster"
)

// Writes of one key from another origin share one preflight, whatever their methods and headers.
func TestWritesShareOnePreflight(t *testing.T) {
	if _, err := exec.LookPath("npm"); err != nil {
		t.Skip("the TypeScript client needs npm")
	}
	if out, err := exec.Command("make", "-C", root, "js-client").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	binary, nodes := binaryToTest(t), testcluster.Nodes(t, 1)
	var preflights atomic.Int32
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: nodes[0].HTTP})
	endpoint := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodOptions {
			preflights.Add(1)
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(endpoint.Close)

	mux := http.NewServeMux()
	mux.Handle("/client/", http.StripPrefix("/client", http.FileServer(http.Dir(root+"/client/js/dist"))))
	mux.HandleFunc("/app", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `<!doctype html><link rel="icon" href="data:,"><body><script type="module">
import { Client } from '/client/index.js';
const client = new Client({ endpoints: ['%s'], token: () => 'any', timeoutMs: 600000 });
for (let n = 0; n < 5; n++) {
  const { context } = await client.put('default', 'k', '{}', { contentType: 'application/json' });
  await client.delete('default', 'k', { context, firstAttempt: Date.now() });
}
document.body.append('written');
</script>`, endpoint.URL)
	})
	site := httptest.NewServer(mux)
	t.Cleanup(site.Close)
	startCluster(t, binary, nodes, fmt.Sprintf("cors_origins: [%q]\n", site.URL))

	open(t, startBrowser(t, *chromiumFlag), site.URL+"/app").waitForText("written")
	if n := preflights.Load(); n != 1 {
		t.Errorf("10 writes sent %d preflights, want 1", n)
	}
}
