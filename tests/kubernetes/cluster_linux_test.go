package kubernetes

import (
	"crypto/tls"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/cluster/certs"
	"dynamo/tests/testcluster"
)

// This file connects the tests to the Kubernetes of cluster.sh.

var (
	stepsFlag  = flag.String("kubernetes.steps", "", "steps of TestLifecycle to run, or guide, separated by commas; by default all")
	binaryFlag = flag.String("kubernetes.binary", "", "static binary for the pods; by default it is built")
	clusterDir = flag.String("kubernetes.dir", "", "set by a test when it restarts inside its cluster")
)

// machineIP is the address of the cluster's only machine, as in cluster.sh.
const machineIP = "192.0.2.1"

func selected(step string) bool {
	return *stepsFlag == "" || slices.Contains(strings.Split(*stepsFlag, ","), step)
}

// output runs a command and returns its standard output. An error includes its standard error.
func output(name string, args ...string) (string, error) {
	out, err := exec.Command(name, args...).Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("%s %s: %w: %s", name, strings.Join(args, " "), err, exit.Stderr)
	}
	return string(out), err
}

func run(t *testing.T, name string, args ...string) string {
	t.Helper()
	out, err := output(name, args...)
	assert.OK(t, err)
	return out
}

// needCluster skips the test unless this machine can run cluster.sh.
func needCluster(t *testing.T) {
	need(t, "ip", "unshare", "nsenter", "pgrep", "openssl", "gcc", "dpkg", "git", "node", "npm", "python3")
	if missing := strings.Fields(run(t, "./tools.sh", "missing")); len(missing) > 0 {
		t.Skipf(`SKIPPED: %s needs %s; run "make kubernetes-tools"`, t.Name(), strings.Join(missing, ", "))
	}
	if os.Getuid() != 0 {
		t.Skipf("SKIPPED: %s needs root", t.Name())
	}
	if _, err := output("unshare", "--mount", "unshare", "--user", "--net", "true"); err != nil {
		t.Skipf("SKIPPED: %s needs mount, user and network namespaces: %v", t.Name(), err)
	}
}

// restartInCluster starts a Kubernetes, and runs the test again in its namespaces. The current binary
// becomes the image currentImage, and otherImages maps further names to their binaries.
func restartInCluster(t *testing.T, currentImage string, otherImages map[string]string) {
	binary := *binaryFlag
	if binary == "" {
		var builder testcluster.Builder
		defer builder.Remove()
		binary = builder.Binary(t)
	}
	dir, err := os.MkdirTemp("", "kubernetes-") // other users cannot reach t.TempDir
	assert.OK(t, err)
	defer os.RemoveAll(dir)

	// The pipe ends the cluster even if this process is killed.
	stdin, keepAlive, err := os.Pipe()
	assert.OK(t, err)
	defer stdin.Close()
	defer keepAlive.Close()
	defer run(t, "./cluster.sh", dir, "down")
	up := exec.Command("./cluster.sh", dir, "up")
	up.Stdin = stdin
	if out, err := up.CombinedOutput(); err != nil {
		logs, _ := output("sh", "-c", `tail "$0"/log/*`, dir)
		t.Fatalf("failed to start Kubernetes: %v\n%s\n%s", err, out, logs)
	}
	run(t, "./cluster.sh", dir, "image", binary, currentImage)
	for name, other := range otherImages {
		run(t, "./cluster.sh", dir, "image", other, name)
	}
	test := exec.Command("./cluster.sh", dir, "run", os.Args[0], "-test.run", "^"+t.Name()+"$", "-test.v",
		"-kubernetes", "-kubernetes.dir", dir, "-kubernetes.binary", binary, "-kubernetes.steps", *stepsFlag)
	test.Stdout, test.Stderr = os.Stdout, os.Stderr
	assert.OK(t, test.Run())
}

// cluster is a complete Kubernetes, for a test that runs in its namespaces.
type cluster struct{ *controlPlane }

func connectCluster(t *testing.T) cluster {
	trust, err := certs.ClientConfig(filepath.Join(*clusterDir, "cert.pem"))
	assert.OK(t, err)
	token, err := os.ReadFile(filepath.Join(*clusterDir, "token"))
	assert.OK(t, err)
	c := cluster{&controlPlane{
		t: t, dir: t.TempDir(), url: "https://" + machineIP + ":6443", token: string(token), kubeconfig: os.Getenv("KUBECONFIG"),
		http: &http.Client{Transport: &http.Transport{TLSClientConfig: trust}, Timeout: time.Minute},
	}}
	c.createNamespace()
	t.Cleanup(func() {
		if t.Failed() {
			pods, _ := c.tryKubectl("get", "pods", "--output=wide")
			logs, _ := c.tryKubectl("logs", "--selector=app.kubernetes.io/instance=dynamo", "--all-containers", "--prefix", "--tail=40", "--ignore-errors")
			t.Logf("pods:\n%s%s", pods, logs)
		}
	})
	return c
}

func (c cluster) tryKubectl(args ...string) (string, error) {
	return output("kubectl", append([]string{"--namespace", namespace}, args...)...)
}

func (c cluster) kubectl(args ...string) string {
	c.t.Helper()
	out, err := c.tryKubectl(args...)
	assert.OK(c.t, err)
	return out
}

// tryDynamo runs a command in a pod.
func (c cluster) tryDynamo(pod string, args ...string) (string, error) {
	return c.tryKubectl(append([]string{"exec", pod, "--", "dynamo"}, args...)...)
}

func (c cluster) dynamo(pod string, args ...string) string {
	c.t.Helper()
	out, err := c.tryDynamo(pod, args...)
	assert.OK(c.t, err)
	return out
}

// overrideDNS replaces the names that the cluster's DNS takes from a file like /etc/hosts.
func (c cluster) overrideDNS(hosts string) {
	assert.OK(c.t, os.WriteFile(filepath.Join(*clusterDir, "hosts"), []byte(hosts), 0o644))
}

// createTLSSecret writes ca.crt, tls.crt and tls.key for the hosts to the test's directory and to a Secret.
// It returns a configuration for clients.
func (c cluster) createTLSSecret(name string, hosts ...string) *tls.Config {
	ca, cert, key := filepath.Join(c.dir, "ca.crt"), filepath.Join(c.dir, "tls.crt"), filepath.Join(c.dir, "tls.key")
	authority, err := certs.OpenAuthority(ca, filepath.Join(c.dir, "ca.key"), "test", time.Now())
	assert.OK(c.t, err)
	_, err = authority.Issue(certs.Request{Node: "dynamo", Hosts: hosts, Lifetime: 90 * 24 * time.Hour, Cert: cert, Key: key}, time.Now())
	assert.OK(c.t, err)
	c.kubectl("create", "secret", "generic", name, "--from-file", ca, "--from-file", cert, "--from-file", key)
	config, err := certs.ClientConfig(ca)
	assert.OK(c.t, err)
	return config
}
