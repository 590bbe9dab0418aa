package kubernetes

import (
	"context"
	"crypto/tls"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"gopkg.in/yaml.v3"

	"dynamo/client"
	"dynamo/internal/assert"
)

const guideStep = "guide"

// TestGuide follows docs/kubernetes.md. It runs the blocks of the type sh as they are printed, and adds
// the YAML blocks to values.yaml.
func TestGuide(t *testing.T) {
	if !selected(guideStep) {
		t.Skip("not among the selected steps")
	}
	text, err := os.ReadFile("../../docs/kubernetes.md")
	assert.OK(t, err)
	page := string(text)
	if *clusterDir == "" {
		needCluster(t)
		image := regexp.MustCompile(`docker push (\S+)`).FindStringSubmatch(page)[1]
		restartInCluster(t, image, nil)
		return
	}
	g := newGuide(t, page)
	for section := range strings.SplitSeq(page, "\n## ") {
		heading, _, _ := strings.Cut(section, "\n")
		edits, commands := codeBlocks(section, "yaml"), codeBlocks(section, "sh")
		if edits == "" && commands == "" {
			continue
		}
		t.Logf("%s: begins at %s", heading, time.Now().Format(time.TimeOnly))
		switch heading {
		case "Keyspaces and resolvers", "Scale", "Enlarge the volumes":
			g.expectNoRestart(func() { g.follow(edits, commands) })
		case "Ingress":
			g.follow(edits, commands)
			g.watchThroughIngress()
		default:
			g.follow(edits, commands)
		}
		if heading != "Uninstall" {
			g.checkCart()
		}
	}
}

// codeBlocks returns the contents of all code blocks of one language.
func codeBlocks(markdown, language string) string {
	var all strings.Builder
	for _, block := range regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllStringSubmatch(markdown, -1) {
		all.WriteString(block[1])
	}
	return all.String()
}

// guide is the state of a reader who follows the page.
type guide struct {
	cluster
	values map[string]any
	// upgradeCommand is the page's command for applying values.yaml.
	upgradeCommand string
	trust          *tls.Config
}

// newGuide sets up what the page expects its reader to have: the sources, the binary, and an S3 server.
func newGuide(t *testing.T, page string) *guide {
	g := &guide{cluster: connectCluster(t), upgradeCommand: regexp.MustCompile(`(?m)^helm upgrade .*\n`).FindString(page)}
	// The pods must fit on a small machine.
	assert.OK(t, yaml.Unmarshal([]byte("resources: {requests: {cpu: 50m, memory: 256Mi}}"), &g.values))
	for name, target := range map[string]string{"configs": "../../configs", "examples": "../../examples", "dynamo": *binaryFlag} {
		absolute, err := filepath.Abs(target)
		assert.OK(t, err)
		assert.OK(t, os.Symlink(absolute, filepath.Join(g.dir, name)))
	}
	t.Chdir(g.dir)
	t.Setenv("PATH", g.dir+":"+os.Getenv("PATH"))

	g.overrideDNS(machineIP + " db.example.com s3.example.com\n")
	g.trust = g.createTLSSecret("db-tls", "db.example.com", "s3.example.com")
	assert.OK(t, os.MkdirAll("s3/backups", 0o755))
	g.start("rclone", "serve", "s3", "s3", "--addr", machineIP+":443", "--cert", "tls.crt", "--key", "tls.key",
		"--auth-key", "test-key,test-secret", "--config", os.DevNull)
	g.kubectl("create", "configmap", "company-ca", "--from-file", "ca.crt")
	g.kubectl("create", "secret", "generic", "s3", "--from-literal=AWS_ACCESS_KEY_ID=test-key", "--from-literal=AWS_SECRET_ACCESS_KEY=test-secret")
	t.Setenv("AWS_ACCESS_KEY_ID", "test-key")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "test-secret")
	t.Setenv("AWS_CA_BUNDLE", "ca.crt")
	return g
}

// follow edits values.yaml and runs the commands. Unless they apply the file themselves, it upgrades first.
func (g *guide) follow(edits, commands string) {
	if edits != "" {
		assert.OK(g.t, yaml.Unmarshal([]byte(edits), &g.values))
		text, err := yaml.Marshal(g.values)
		assert.OK(g.t, err)
		g.write("values.yaml", string(text))
		if !strings.Contains(commands, "-f values.yaml") {
			commands = g.upgradeCommand + commands
		}
	}
	ctx, cancel := context.WithTimeout(g.t.Context(), 2*timeout)
	defer cancel()
	shell := exec.CommandContext(ctx, "bash", "-exo", "pipefail", "-c", commands)
	shell.WaitDelay = 10 * time.Second // after a failure, a background command keeps the output open
	if out, err := shell.CombinedOutput(); err != nil {
		g.t.Fatalf("%v:\n%s", err, out)
	}
}

// checkCart checks that the cart of the page is there, and that the uploaded resolver still runs operations.
func (g *guide) checkCart() {
	const want = `{"items":{"tea":1}}`
	if got := g.dynamo(podName(0), "kv", "get", "carts", "ann"); !strings.Contains(got, want) {
		g.t.Errorf("got the cart %s, want %s", got, want)
	}
	g.dynamo(podName(0), "kv", "update", "carts", "bob", `{"add":{"tea":1}}`)
}

// watchThroughIngress checks that an open watch delivers a change through Traefik.
func (g *guide) watchThroughIngress() {
	g.write("dynamo-ca.crt", string(g.secret(generatedCertificates)["ca.crt"]))
	transport := g.write("transports.yaml", "http: {serversTransports: {dynamo: {serverName: "+serviceHost+", rootCAs: [dynamo-ca.crt]}}}")
	g.start("traefik", "--providers.kubernetesIngress", "--providers.file.filename="+transport,
		"--entryPoints.https.address="+machineIP+":8443", "--entryPoints.https.http.tls",
		"--global.checkNewVersion=false", "--global.sendAnonymousUsage=false")
	token := string(g.secret("dynamo-auth")["shop-token"])
	cl, err := client.New(client.Options{Endpoints: []string{"https://db.example.com:8443"}, Token: token, TLS: g.trust})
	assert.OK(g.t, err)
	defer cl.Close()
	ctx, cancel := context.WithTimeout(g.t.Context(), timeout)
	defer cancel()
	eventually(g.t, "Traefik serves the Ingress", func() error {
		_, err := readCart(ctx, cl, "ann")
		return err
	})
	onRetry := func(err error) { g.t.Errorf("the watch had to reconnect: %v", err) }
	for event, err := range cl.Watch(ctx, "carts", client.WatchOptions{Snapshot: true, OnRetry: onRetry}) {
		assert.OK(g.t, err)
		switch event.Key {
		case "ann": // from the snapshot, so the stream is open
			_, err := cl.Apply(ctx, "carts", "eve", []byte(`{"add":{"tea":1}}`), client.CallOptions{})
			assert.OK(g.t, err)
		case "eve":
			return
		}
	}
}
