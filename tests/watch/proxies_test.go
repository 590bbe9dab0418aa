package watch

import (
	"bufio"
	"bytes"
	"crypto/rand"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/tests/ports"
	"dynamo/tests/testcluster"
)

const proxiesPage = "../../docs/reference/proxies.md"

// proxy says how to run the settings of one section of proxiesPage.
type proxy struct {
	heading string
	// command starts the proxy in the foreground, with the file proxy.conf in the working directory.
	command []string
	// mainFile returns that file: the printed settings, and what a distribution's own files would add.
	// It has only what lets the proxy run in a temporary directory.
	mainFile func(section, settings, address string) string
	// passesTLS is set if the proxy cannot see the responses, and so does not compress them.
	passesTLS bool
}

func printedProxies() []proxy {
	haproxy := []string{"haproxy", "-db", "-f", "proxy.conf"}
	asPrinted := func(_, settings, _ string) string { return settings }
	return []proxy{
		{heading: "nginx", command: nginxCommand(), mainFile: nginxFile},
		{heading: "Caddy", command: []string{"caddy", "run", "--adapter", "caddyfile", "--config", "proxy.conf"}, mainFile: caddyFile},
		{heading: "HAProxy", command: haproxy, mainFile: asPrinted},
		{heading: "HAProxy with TLS passed through", command: haproxy, mainFile: asPrinted, passesTLS: true},
		{heading: "Apache", command: []string{"apache2", "-DNO_DETACH", "-d", ".", "-f", "proxy.conf"}, mainFile: apacheFile},
	}
}

// TestProxies runs the settings that the manual prints for each proxy, and uses the cluster through it.
func TestProxies(t *testing.T) {
	proxies := printedProxies()
	page, err := os.ReadFile(proxiesPage)
	assert.OK(t, err)
	if printed := len(codeBlock.FindAll(page, -1)); printed != len(proxies) {
		t.Fatalf("%s has %d configurations, and this test runs %d", proxiesPage, printed, len(proxies))
	}

	c := newCluster(t, 3, nil)
	c.Partitions = 16
	ca := c.EnableTLS()
	// The nodes take plain HTTP from the proxies that end TLS, and HTTPS from the one that passes it on.
	c.YAML = strings.Replace(c.YAML, "{dir: certs}", "{dir: certs, http: accept}", 1)
	c.WriteFile()
	c.start()
	c.fillLargePartition(t)

	for i, p := range proxies {
		t.Run(p.heading, func(t *testing.T) {
			address := ports.Free(t, 1)[0]
			section, settings := c.printedSettings(t, string(page), p.heading, address)
			startProxy(t, p.command, p.mainFile(section, settings, address))
			f := front{cluster: c, url: "https://" + address, ca: ca, name: fmt.Sprint("proxy", i)}
			f.connect(t)
			t.Run("Upload", f.testUpload)
			t.Run("ConditionalWrite", func(t *testing.T) { f.testConditionalWrite(t, !p.passesTLS) })
			t.Run("Watch", f.testWatch)
			t.Run("Keys", f.testUnusualKeys)
			t.Run("Restore", f.testRestore)
			if !p.passesTLS {
				t.Run("SilentNode", f.testSilentNode)
			}
			t.Run("ManyWatches", f.testManyWatches)
			t.Run("RollingRestart", f.testRollingRestart)
		})
	}

	// The reference of watches promises that they need no settings in nginx.
	t.Run("nginx with its defaults", func(t *testing.T) {
		address := ports.Free(t, 1)[0]
		startProxy(t, nginxCommand(), nginxFile("", fmt.Sprintf(`server {
			listen %s;
			location /default/ { proxy_pass http://%[2]s/; }
			location /chunked/ { proxy_pass http://%[2]s/; proxy_http_version 1.1; }
		}`, address, c.Node("n3").HTTP), address))
		for _, location := range []string{"default", "chunked"} {
			f := front{cluster: c, url: "http://" + address + "/" + location, name: location}
			f.connect(t)
			f.testWatch(t)
			c.awaitMetric(t, "n3", "dynamo_watchers", 0)
		}
	})
}

var codeBlock = regexp.MustCompile("(?ms)^```\\w+\n(.*?)^```$")

// printedSettings returns a section of the page, and its settings with this test's addresses and certificates.
func (c cluster) printedSettings(t *testing.T, page, heading, address string) (section, settings string) {
	_, section, _ = strings.Cut(page, "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	block := codeBlock.FindStringSubmatch(section)
	if block == nil {
		t.Fatalf("%s has no settings under the heading %q", proxiesPage, heading)
	}

	// The proxy borrows the certificate of n1, which is valid for loopback addresses.
	certs := filepath.Join(c.Dir, "certs")
	chain, key, both := filepath.Join(certs, "n1.pem"), filepath.Join(certs, "n1-key.pem"), filepath.Join(t.TempDir(), "both.pem")
	assert.OK(t, os.WriteFile(both, slices.Concat(readFile(t, chain), readFile(t, key)), 0o600))

	return section, strings.NewReplacer(
		"192.0.2.1:7101", c.Node("n1").HTTP,
		"192.0.2.2:7101", c.Node("n2").HTTP,
		"192.0.2.3:7101", c.Node("n3").HTTP,
		"listen 443", "listen "+address,
		"db.example.com:443", "https://"+address,
		"*:443", address,
		":443", address,
		"/etc/ssl/db/chain.pem", chain,
		"/etc/ssl/db/key.pem", key,
		"/etc/ssl/db/both.pem", both,
		"/etc/haproxy/dynamo-ca.pem", filepath.Join(certs, "ca.pem"),
	).Replace(block[1])
}

func readFile(t *testing.T, path string) []byte {
	content, err := os.ReadFile(path)
	assert.OK(t, err)
	return content
}

// startProxy runs a proxy until the test ends.
func startProxy(t *testing.T, command []string, mainFile string) {
	if _, err := exec.LookPath(command[0]); err != nil {
		t.Skipf("SKIPPED: the settings for %s are NOT tested, because it is not installed; .ci/install installs it", command[0])
	}
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Dir = t.TempDir()
	cmd.Env = []string{"HOME=" + cmd.Dir}
	assert.OK(t, os.WriteFile(filepath.Join(cmd.Dir, "proxy.conf"), []byte(mainFile), 0o600))
	testcluster.StartProcess(t, cmd)
}

func nginxCommand() []string { return []string{"nginx", "-p", ".", "-c", "proxy.conf"} }

// nginxFile adds the directives that the section's text names for nginx.conf.
func nginxFile(section, settings, _ string) string {
	directive := func(name string) string { return regexp.MustCompile(name + ` \d+;`).FindString(section) }
	return directive("worker_rlimit_nofile") + `
daemon off; master_process off; pid nginx.pid; error_log stderr;
events {` + directive("worker_connections") + `}
http {
access_log off;
client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;
` + settings + "}"
}

func caddyFile(_, settings, _ string) string {
	return "{\n\tadmin off\n\tauto_https off\n\tdefault_bind 127.0.0.1\n}\n" + settings
}

// apacheFile loads the modules that the section's a2enmod command names.
func apacheFile(section, settings, address string) string {
	// Debian enables the first two by default, and a2enmod adds the others as dependencies.
	modules := []string{"mpm_event", "authz_core", "filter", "proxy", "slotmem_shm"}
	_, named, _ := strings.Cut(section, "`a2enmod ")
	named, _, _ = strings.Cut(named, "`")
	var file strings.Builder
	for _, module := range append(modules, strings.Fields(named)...) {
		fmt.Fprintf(&file, "LoadModule %s_module /usr/lib/apache2/modules/mod_%[1]s.so\n", module)
	}
	fmt.Fprintf(&file, "ServerName localhost\nListen %s\nPidFile apache.pid\nDefaultRuntimeDir .\nErrorLog /dev/stderr\n", address)
	file.WriteString("User nobody\nGroup nogroup\n") // Apache refuses to run as root
	return file.String() + settings
}

const (
	largeValues     = 3
	largeValueBytes = 600 << 10
)

// fillLargePartition stores more than nginx's default limit of 1 MiB in one partition of the keyspace
// notes. The values are siblings of one key, so a restore cannot split them over several requests.
func (c cluster) fillLargePartition(t *testing.T) {
	for range largeValues {
		value := make([]byte, largeValueBytes)
		_, _ = rand.Read(value) // it never fails, and random bytes cannot be compressed
		c.put(t, "notes", "large", string(value))
	}
}

// front is a cluster as its users see it through a proxy.
type front struct {
	cluster
	url, ca string
	// name keeps the keys and keyspaces of one proxy apart from those of the others.
	name   string
	client *client.Client
}

func (f *front) connect(t *testing.T) {
	var err error
	f.client, err = client.New(client.Options{Endpoints: []string{f.url}, TLS: f.TLS})
	assert.OK(t, err)
	t.Cleanup(f.client.Close)
	testcluster.Eventually(t, "the proxy starts", func() error { return f.client.JSON(t.Context(), client.Request{Path: "/healthz"}, nil) })
}

// dynamo runs a command through the proxy.
func (f *front) dynamo(t *testing.T, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), f.Binary, append(args, "--endpoint", f.url, "--ca", f.ca)...)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("dynamo %s: %v\n%s", strings.Join(args, " "), err, out)
	}
}

// testUpload uploads the README's module, which has more than 1 MiB.
func (f *front) testUpload(t *testing.T) {
	f.dynamo(t, "resolver", "upload", f.name+"-carts", "../../examples/cart-merge/cart.wasm", "--create")
}

// testConditionalWrite sends back the ETag of a compressed response, which proxies change.
func (f *front) testConditionalWrite(t *testing.T, wantCompressed bool) {
	value := fmt.Appendf(nil, "%q", strings.Repeat("compressible ", 1000))
	_, err := f.client.Put(t.Context(), "latest", f.name, value, client.CallOptions{ContentType: "application/json"})
	assert.OK(t, err)

	// Unlike our client, net/http tells whether a response was compressed.
	transport := &http.Transport{TLSClientConfig: f.TLS}
	defer transport.CloseIdleConnections()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, f.url+client.Path("kv", "latest", f.name), nil)
	assert.OK(t, err)
	resp, err := transport.RoundTrip(req)
	assert.OK(t, err)
	assert.OK(t, resp.Body.Close())
	if resp.StatusCode != http.StatusOK || resp.Uncompressed != wantCompressed {
		t.Fatalf("got %s, compressed: %t; want 200, compressed: %t", resp.Status, resp.Uncompressed, wantCompressed)
	}

	etag := resp.Header.Get("ETag")
	_, err = f.client.CompareAndSet(t.Context(), "latest", f.name, etag, []byte("winner"), client.CallOptions{})
	if err != nil {
		t.Fatalf("If-Match: %s: %v", etag, err)
	}
	_, err = f.client.CompareAndSet(t.Context(), "latest", f.name, etag, []byte("loser"), client.CallOptions{})
	wantRefusal(t, err, http.StatusPreconditionFailed, "")
}

func (f *front) testWatch(t *testing.T) {
	key := f.name + "-watched"
	s := open(t, f.client, "latest", client.WatchOptions{OnRetry: func(err error) { t.Error(err) }}).ready()
	result := longPoll(t.Context(), t, f.client, key, "50s", "")
	f.put(t, "latest", key, "v")
	s.change(key, 1)
	result(http.StatusOK)
	s.close()
}

// get sends one request on a connection of its own. Unlike our client, it does not repeat it. The response
// stays open until the test ends.
func (f *front) get(t *testing.T, path string) (*http.Response, error) {
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, f.url+path, nil)
	assert.OK(t, err)
	c := http.Client{Transport: &http.Transport{TLSClientConfig: f.TLS, DisableKeepAlives: true}, Timeout: 3 * testcluster.Timeout}
	resp, err := c.Do(req)
	if err != nil {
		return nil, err
	}
	t.Cleanup(func() { _ = resp.Body.Close() })
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("GET %s: %s", path, resp.Status)
	}
	return resp, nil
}

// testManyWatches opens more watches than nginx and Apache allow by default. Each must see a write through the proxy.
func (f *front) testManyWatches(t *testing.T) {
	key := f.name + "-popular"
	awaitLine := func(watch *bufio.Scanner, text string) {
		for watch.Scan() {
			if strings.Contains(watch.Text(), text) {
				return
			}
		}
		t.Fatalf("a watch has ended before %q: %v", text, watch.Err())
	}
	watches := make([]*bufio.Scanner, 500)
	for i := range watches {
		resp, err := f.get(t, "/v1/watch/latest?prefix="+key)
		if err != nil {
			t.Fatalf("watch %d: %v", i+1, err)
		}
		watches[i] = bufio.NewScanner(resp.Body)
	}
	for _, watch := range watches {
		awaitLine(watch, "ready")
	}
	_, err := f.client.Put(t.Context(), "latest", key, []byte("v"), client.CallOptions{})
	assert.OK(t, err)
	for _, watch := range watches {
		awaitLine(watch, key)
	}
}

// testRollingRestart restarts the nodes as the manual says. A request that meets a stopped node may fail, but the
// proxy must always have another node.
func (f *front) testRollingRestart(t *testing.T) {
	f.put(t, "latest", "steady", "v")
	pace := time.NewTicker(50 * time.Millisecond)
	defer pace.Stop()
	wantService := func(when string) {
		// Enough requests to meet each node, even if the proxy chooses at random.
		const requests = 20
		var failures []error
		for range requests {
			if _, err := f.get(t, "/v1/kv/latest/steady"); err != nil {
				failures = append(failures, err)
			}
			<-pace.C
		}
		if len(failures) == requests {
			t.Errorf("all requests failed %s: %v", when, failures[0])
		}
	}
	for _, id := range f.IDs() {
		f.dynamo(t, "cluster", "can-stop", id, "--retry-for", testcluster.Timeout.String())
		f.Stop(id)
		wantService("while " + id + " was stopped")
		f.Start(id)
		f.WaitReady(id)
	}
	wantService("after the restart")
}

// testUnusualKeys writes through the proxy, and reads both through it and beside it, because a proxy that
// changes a key does so in both directions.
func (f *front) testUnusualKeys(t *testing.T) {
	meta := client.Metadata{"user_name": strings.Repeat("x", 2000)}
	for _, suffix := range []string{"/a", "//a", "/../a", "/", " 100%", "%2F", "?a#b", "é\xff"} {
		key := f.name + suffix
		_, err := f.client.Put(t.Context(), "latest", key, []byte(key), client.CallOptions{Meta: &meta})
		assert.OK(t, err)
		for _, reader := range []*client.Client{f.client, f.Client()} {
			v, err := reader.Get(t.Context(), "latest", key, client.CallOptions{})
			if err != nil || string(v.Bytes) != key || v.Meta["user_name"] != meta["user_name"] {
				t.Errorf("key %q: got %q with %d metadata, %v", key, v.Bytes, len(v.Meta), err)
			}
		}
	}
}

func (f *front) testRestore(t *testing.T) {
	dir, restored := t.TempDir(), f.name+"-restored"
	f.dynamo(t, "backup", dir, "--keyspace", "notes")
	f.dynamo(t, "restore", dir, "--keyspace", "notes", "--as", restored)
	want := f.Get("n1", "notes", "large", client.CallOptions{})
	got, err := f.client.Get(t.Context(), restored, "large", client.CallOptions{})
	assert.OK(t, err)
	if len(got.Siblings) != largeValues {
		t.Fatalf("got %d siblings, want %d", len(got.Siblings), largeValues)
	}
	for _, original := range want.Siblings {
		if !slices.ContainsFunc(got.Siblings, func(s client.Sibling) bool { return bytes.Equal(s.Value, original.Value) }) {
			t.Error("a value is missing after the restore")
		}
	}
}
