package upgrade_test

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/node/cluster/certs"
	"dynamo/tests/testcluster"
	"dynamo/tests/testissuer"
)

// leakyFile is valid in 0.14. Its gap is for the issuer's audience.
const leakyFile = `secret_file: secret
tokens: [{name: ops, token: ops-token, role: admin}]
issuers: [{name: login, jwks: keys.json, %s grants: [{keyspace: default, prefix: "users/{sub}/", role: write}]}]
`

const shortSecret, longSecret = "short", "a-secret-that-is-long-enough-for-0.15"

// leakyCluster runs 0.14 under load, with a short secret, no audience and no TLS.
type leakyCluster struct {
	*cluster
	current, previous string
	provider          testissuer.Key
}

func startLeakyCluster(t *testing.T) *leakyCluster {
	c := &leakyCluster{current: builder.Binary(t), previous: previousBinary(t), provider: testissuer.ECDSA("k")}
	c.cluster = &cluster{t: t, Cluster: testcluster.New(t, testcluster.Config{
		Binary: c.previous, Nodes: testcluster.Nodes(t, 3), YAML: fmt.Sprintf(leakyFile, ""), Token: "ops-token",
	})}
	c.writeFile("secret", shortSecret)
	c.writeFile("keys.json", testissuer.KeySet(c.provider))
	c.Start()
	c.WaitReady()
	c.createKeyspace()
	return c
}

// Each refusal of a cluster file names steps. A cluster of 0.14 follows them, and no request fails.
func TestUpgradeToTLS(t *testing.T) {
	c := startLeakyCluster(t)
	defer c.startLoad()()
	c.addAudience()
	c.lengthenSecret()

	c.wantRefusal("peers: accept, http: accept")
	if out, err := exec.Command(c.current, "certs", "-f", c.File, filepath.Join(c.Dir, "certs")).CombinedOutput(); err != nil {
		t.Fatalf("dynamo certs: %v\n%s", err, out)
	}
	base := c.YAML
	c.upgradeWith(base + "tls: {dir: certs, peers: accept, http: accept}\n")
	trusted, err := certs.ClientConfig(filepath.Join(c.Dir, "certs", "ca.pem"))
	assert.OK(t, err)
	c.balancer.Lock()
	c.TLS = trusted
	c.balancer.Unlock()
	c.upgradeWith(base + "tls: {dir: certs}\n")
	c.wantNoErrorsLogged()
}

// 0.14 rejects "tls: {http: off}", so each node gets that line together with the new binary.
func TestUpgradeBehindProxy(t *testing.T) {
	c := startLeakyCluster(t)
	defer c.startLoad()()
	c.addAudience()
	c.lengthenSecret()

	c.wantRefusal("tls: {http: off}")
	c.upgradeWith(c.YAML + "tls: {http: off}\n")
	c.changeSecrets(longSecret)
	c.restart("n1", c.current)
	c.wantNoErrorsLogged()
}

func (c *leakyCluster) addAudience() {
	c.wantRefusal(`missing required key "audience"`)
	c.wantUserAccepted("shop", true)
	c.YAML = fmt.Sprintf(leakyFile, "audience: shop,")
	c.WriteFile()
	c.logsAfter("issuers_changed=true", func() {
		for _, n := range c.Nodes {
			assert.OK(c.t, n.Signal(syscall.SIGHUP))
		}
	})
	c.wantUserAccepted("shop", true)
	c.wantUserAccepted("another application", false)
}

func (c *leakyCluster) wantUserAccepted(audience string, want bool) {
	c.t.Helper()
	claims := testissuer.Claims("login", "ann", time.Now().Add(time.Hour))
	claims["aud"] = audience
	for _, n := range c.Nodes {
		user, err := client.New(client.Options{Endpoints: []string{n.URL()}, Token: c.provider.Sign(claims)})
		assert.OK(c.t, err)
		if _, err := user.Get(c.t.Context(), "default", "users/ann/k", client.CallOptions{}); (err == nil) != want {
			c.t.Errorf("a token for %s via %s: got %v, want success %t", audience, n.ID, err, want)
		}
		user.Close()
	}
}

func (c *leakyCluster) lengthenSecret() {
	const advice = "as its second one, and then swap the two"
	c.wantRefusal(advice)
	c.changeSecrets(shortSecret, longSecret)
	c.wantRefusal(advice)
	c.changeSecrets(longSecret, shortSecret)
}

func (c *leakyCluster) changeSecrets(secrets ...string) {
	c.logsAfter("secret_changed=true", func() { c.writeFile("secret", strings.Join(secrets, "\n")) })
}

// upgradeWith restarts one node after the other, with the current binary and a new file.
func (c *leakyCluster) upgradeWith(yaml string) {
	c.t.Helper()
	c.YAML = yaml
	c.WriteFile()
	if out, err := c.check(); err != nil {
		c.t.Fatalf("config check: %v\n%s", err, out)
	}
	for _, id := range c.IDs() {
		c.restart(id, c.current)
	}
}

// check runs the current "config check" on a copy of the file in which the nodes are not on loopback.
func (c *leakyCluster) check() (string, error) {
	file, err := os.ReadFile(c.File)
	assert.OK(c.t, err)
	c.writeFile("exposed.yaml", string(bytes.ReplaceAll(file, []byte(`"127.`), []byte(`"192.`))))
	out, err := exec.Command(c.current, "config", "check", filepath.Join(c.Dir, "exposed.yaml")).CombinedOutput()
	return string(out), err
}

func (c *leakyCluster) wantRefusal(advice string) {
	c.t.Helper()
	if out, err := c.check(); err == nil || !strings.Contains(out, advice) {
		c.t.Fatalf("config check: %v, want a refusal with %q in:\n%s", err, advice, out)
	}
}

func (c *leakyCluster) writeFile(name, text string) {
	c.t.Helper()
	assert.OK(c.t, os.WriteFile(filepath.Join(c.Dir, name), []byte(text), 0o600))
}

// logsAfter runs action, and waits until every node has logged text once more.
func (c *leakyCluster) logsAfter(text string, action func()) {
	c.t.Helper()
	before := make([]int, len(c.Nodes))
	for i, n := range c.Nodes {
		before[i] = strings.Count(n.Output(), text)
	}
	action()
	for i, n := range c.Nodes {
		testcluster.Eventually(c.t, n.ID+" logs "+text, func() error {
			if strings.Count(n.Output(), text) == before[i] {
				return fmt.Errorf("still %d times", before[i])
			}
			return nil
		})
	}
}
