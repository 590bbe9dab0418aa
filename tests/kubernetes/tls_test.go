package kubernetes

import (
	"crypto/tls"
	"crypto/x509"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/cluster/certs"
	"dynamo/node/config"
)

const generatedCertificates = "dynamo-certificates"

// checkGeneratedCertificates checks that any node can start with the generated Secret, and that clients accept it.
// It returns the Secret.
func (p *controlPlane) checkGeneratedCertificates() map[string][]byte {
	secret, file := p.secret(generatedCertificates), p.clusterFile()
	if file.TLS.Peers != config.TLSRequire || file.TLS.HTTP != config.TLSRequire || file.Insecure || file.PublicMetrics {
		p.t.Errorf("the defaults are not safe: %+v", file)
	}
	path := func(key string) string { return p.write(key, string(secret[key])) }
	for _, id := range []string{"dynamo-0", "dynamo-11"} {
		n, _ := file.Node(id)
		assert.OK(p.t, file.CheckExposure(n))
		_, err := certs.Load(certs.Options{CA: path("ca.crt"), Cert: path("tls.crt"), Key: path("tls.key"), Node: id, Address: n.Peer, Now: time.Now})
		assert.OK(p.t, err)
	}
	pair, err := tls.X509KeyPair(secret["tls.crt"], secret["tls.key"])
	assert.OK(p.t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(secret["ca.crt"])
	for _, host := range []string{"dynamo", "dynamo.shop", "dynamo.shop.svc", "dynamo.shop.svc.cluster.local", "localhost", "127.0.0.1"} {
		_, err := pair.Leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: host})
		assert.OK(p.t, err)
	}
	return secret
}

// checkOtherClusterDomain checks that the chart does not reuse a certificate whose names are wrong.
func (p *controlPlane) checkOtherClusterDomain() {
	const want = "the Secret " + generatedCertificates + " has a certificate for the clusterDomain cluster.local,"
	for _, domain := range []string{"k8s.example.com", "cluster", "cluster.local.example"} {
		if out, err := p.tryHelm("install", "dynamo", chart, "--set", "clusterDomain="+domain); err == nil || !strings.Contains(out, want) {
			p.t.Fatalf("clusterDomain=%s: got %v, want a refusal that names the Secret\n%s", domain, err, tail(out, 5))
		}
	}
}

// checkUpgradeWithoutTLS replaces the release by one of the previous chart without TLS, and moves that to TLS.
func (p *controlPlane) checkUpgradeWithoutTLS() {
	previous := filepath.Join(p.dir, "previous.tgz")
	if err := exec.Command("git", "-C", "../..", "archive", "--output", previous, previousRelease+":configs/helm").Run(); err != nil {
		p.t.Skipf("SKIPPED: commit %s is not in the history: run git fetch --unshallow", previousRelease)
	}
	p.helm("uninstall", "dynamo")
	assert.OK(p.t, p.call("DELETE", core+"/secrets/"+generatedCertificates, "", nil))
	p.helm("install", "dynamo", previous, "--set", "tls.enabled=false,tls.http=off")

	upgrade := func(flags string) []string {
		return append([]string{"upgrade", "dynamo", chart, "--no-hooks"}, strings.Fields(flags)...) // no controller runs the jobs
	}
	wantRefusals := func(flagSets ...string) {
		for _, flags := range flagSets {
			before := p.clusterFile()
			out, err := p.tryHelm(upgrade(flags)...)
			if err == nil || !strings.Contains(out, "peers: accept, http: accept") || !reflect.DeepEqual(p.clusterFile(), before) {
				p.t.Errorf("helm upgrade %s: got %v, want a refusal that names the values\n%s", flags, err, tail(out, 5))
			}
		}
	}
	wantRefusals("--reset-values", "--set tls.peers=accept", "--set tls.http=accept", "--set tls.http=off", "--set tls.existingSecret=own")

	p.helm(upgrade("--reuse-values")...)
	if file := p.clusterFile(); !file.Insecure || file.TLS != (config.TLS{}) {
		p.t.Errorf("without certificates: %+v", file)
	}

	p.helm(upgrade("--set tls.peers=accept,tls.http=accept")...)
	first := p.secret(generatedCertificates)
	p.helm(upgrade("--reset-values")...)
	if !reflect.DeepEqual(p.checkGeneratedCertificates(), first) {
		p.t.Error("the second step of the move to TLS has changed the certificates")
	}
}
