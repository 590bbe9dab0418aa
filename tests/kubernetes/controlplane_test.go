// Package kubernetes tests the Helm chart against a real control plane. TestChart checks the objects
// that it creates. TestLifecycle and TestGuide run its pods on the complete Kubernetes of cluster.sh.
package kubernetes

import (
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/internal/subprocess"
	"dynamo/tests/ports"
	"dynamo/tests/testcerts"
	"dynamo/tests/testcluster"
)

var enabled = flag.Bool("kubernetes", false, "run the tests that need helm and a Kubernetes control plane")

const (
	chart     = "../../configs/helm/dynamo"
	namespace = "shop"
	apiToken  = "test-token"

	previousRelease = "21fc49e97a20" // 0.16

	core = "/api/v1/namespaces/" + namespace
	apps = "/apis/apps/v1/namespaces/" + namespace
	jobs = "/apis/batch/v1/namespaces/" + namespace

	// timeout bounds every wait. It is far longer than any step takes on an overloaded machine.
	timeout = 6 * time.Minute
)

// need skips the test unless it was asked for and the programs are installed.
func need(t *testing.T, programs ...string) {
	t.Helper()
	if !*enabled {
		t.Skip("run by make kubernetes SCOPE=chart and make kubernetes")
	}
	for _, p := range programs {
		if _, err := exec.LookPath(p); err != nil {
			t.Skipf("SKIPPED: %s needs %s; \"make kubernetes-tools\" installs the programs of Kubernetes", t.Name(), p)
		}
	}
}

func eventually(t *testing.T, description string, condition func() error) {
	t.Helper()
	err := testcluster.Poll(t.Context(), timeout, func(ctx context.Context) error {
		err := condition()
		if err != nil {
			pause(ctx, time.Second)
		}
		return err
	})
	if err != nil {
		t.Fatalf("%s: %v", description, err)
	}
}

// pause waits for d, and reports whether ctx is still active.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// controlPlane is a client of an API server, with a namespace that enforces the Pod Security
// Standard "restricted".
type controlPlane struct {
	t                           *testing.T
	dir, url, token, kubeconfig string
	http                        *http.Client
}

// startControlPlane runs only etcd and kube-apiserver, on loopback.
func startControlPlane(t *testing.T) *controlPlane {
	addresses := ports.Free(t, 3)
	etcd, etcdPeer := "http://"+addresses[0], "http://"+addresses[1]
	_, port, _ := net.SplitHostPort(addresses[2])
	ca := testcerts.New(t, time.Now)
	cert := ca.Issue("apiserver")
	p := &controlPlane{t: t, dir: t.TempDir(), url: "https://" + addresses[2], token: apiToken}
	p.http = &http.Client{Transport: &http.Transport{TLSClientConfig: ca.ClientConfig(), MaxIdleConnsPerHost: 16}, Timeout: time.Minute}
	p.kubeconfig = p.write("kubeconfig", fmt.Sprintf(`{"apiVersion": "v1", "kind": "Config", "current-context": "test",
		"clusters": [{"name": "test", "cluster": {"server": %q, "certificate-authority": %q}}],
		"users": [{"name": "test", "user": {"token": %q}}],
		"contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}]}`, p.url, ca.File, apiToken))

	p.start("etcd", "--data-dir", filepath.Join(p.dir, "etcd"), "--unsafe-no-fsync", "--log-level", "error",
		"--listen-client-urls", etcd, "--advertise-client-urls", etcd,
		"--listen-peer-urls", etcdPeer, "--initial-advertise-peer-urls", etcdPeer, "--initial-cluster", "default="+etcdPeer)
	p.start("kube-apiserver", "--etcd-servers", etcd, "--bind-address", "127.0.0.1", "--secure-port", port,
		"--advertise-address", "127.0.0.1", "--endpoint-reconciler-type", "none", "--service-cluster-ip-range", "198.51.100.0/24",
		"--tls-cert-file", cert.Cert, "--tls-private-key-file", cert.Key, "--enable-priority-and-fairness=false",
		"--token-auth-file", p.write("tokens.csv", apiToken+",admin,1,system:masters\n"),
		"--service-account-issuer", p.url, "--service-account-key-file", cert.Cert, "--service-account-signing-key-file", cert.Key)
	eventually(t, "kube-apiserver is ready", func() error { return p.call("GET", "/readyz", "", nil) })
	p.createNamespace()
	assert.OK(t, p.call("POST", core+"/serviceaccounts", `{"metadata": {"name": "default"}}`, nil))
	return p
}

func (p *controlPlane) createNamespace() {
	assert.OK(p.t, p.call("POST", "/api/v1/namespaces",
		`{"metadata": {"name": "`+namespace+`", "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}}`, nil))
}

func (p *controlPlane) write(name, content string) string {
	path := filepath.Join(p.dir, name)
	assert.OK(p.t, os.WriteFile(path, []byte(content), 0o600))
	return path
}

// start runs a program until the test ends.
func (p *controlPlane) start(name string, args ...string) {
	cmd := exec.Command(name, args...)
	cmd.Env = []string{"GOGC=400", "KUBECONFIG=" + p.kubeconfig}
	process, err := subprocess.Start(cmd, filepath.Join(p.t.TempDir(), "output.log"))
	assert.OK(p.t, err)
	p.t.Cleanup(func() {
		if p.t.Failed() && !process.Running() {
			p.t.Logf("%s exited early:\n%s", name, tail(process.Output(), 20))
		}
		process.Kill()
	})
}

func tail(text string, lines int) string {
	all := strings.Split(strings.TrimSpace(text), "\n")
	return strings.Join(all[max(0, len(all)-lines):], "\n")
}

// call sends a request to the API server. body is JSON text, or a value to encode.
func (p *controlPlane) call(method, path string, body, result any) error {
	text, ok := body.(string)
	if !ok {
		b, err := json.Marshal(body)
		if err != nil {
			return err
		}
		text = string(b)
	}
	req, err := http.NewRequest(method, p.url+path, strings.NewReader(text))
	if err != nil {
		return err
	}
	req.Header.Set("Authorization", "Bearer "+p.token)
	req.Header.Set("Content-Type", cmp.Or(map[string]string{"PATCH": "application/merge-patch+json"}[method], "application/json"))
	resp, err := p.http.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	switch {
	case err != nil:
		return err
	case resp.StatusCode >= 300:
		return fmt.Errorf("%s %s: %s", method, path, b)
	case result != nil:
		return json.Unmarshal(b, result)
	}
	return nil
}

// secret returns the data of a Secret.
func (p *controlPlane) secret(name string) map[string][]byte {
	var s struct{ Data map[string][]byte }
	assert.OK(p.t, p.call("GET", core+"/secrets/"+name, "", &s))
	return s.Data
}

// tryHelm runs helm against this control plane only.
func (p *controlPlane) tryHelm(args ...string) (string, error) {
	cmd := exec.CommandContext(p.t.Context(), "helm", append(args, "--namespace", namespace)...)
	cmd.Env = []string{"HOME=" + p.dir, "KUBECONFIG=" + p.kubeconfig, "GOGC=400"}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (p *controlPlane) helm(args ...string) string {
	p.t.Helper()
	out, err := p.tryHelm(args...)
	if err != nil {
		p.t.Fatalf("helm %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return out
}
