package security

import (
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/cluster/certs"
	"dynamo/tests/testcluster"
)

func requirePrograms(t *testing.T, names ...string) {
	for _, name := range names {
		if _, err := exec.LookPath(name); err != nil {
			t.Skipf("SKIPPED: %v", err)
		}
	}
}

func TestClients(t *testing.T) {
	requirePrograms(t, "curl", "openssl")
	c := newCluster(t, 2, "")
	c.EnableTLS()
	up := testcluster.StartProcess(t, exec.Command(c.Binary, "up", "-f", c.File))
	n := c.Node("n1")
	waitForOutput(t, up, 0, "Web console: "+n.URL())

	c.run(true, "", "dynamo kv put default k hello --ca certs/ca.pem --endpoint "+n.URL())
	c.run(true, "hello", "curl --cacert certs/ca.pem "+n.URL()+"/v1/kv/default/k")
	c.run(true, "<title>dynamo", "curl --tls-max 1.2 --cacert certs/ca.pem "+n.URL())
	const connect = "openssl s_client -brief -verify_return_error -x509_strict -CAfile certs/ca.pem -connect "
	c.run(true, "Verification: OK", connect+n.HTTP)
	c.run(true, "Verification: OK", connect+n.Peer+" -cert certs/n2.pem -key certs/n2-key.pem")

	c.run(false, "certificate", "curl "+n.URL())
	waitForOutput(t, up, 0, "trusts the CA")
	c.run(false, "--ca", "dynamo kv get default k --endpoint "+n.URL())
	c.run(true, "use https://", "curl http://"+n.HTTP)
	waitForOutput(t, up, 0, "the client sent plain HTTP")
}

func TestCertificatesFromOpenSSL(t *testing.T) {
	requirePrograms(t, "openssl")
	c := newCluster(t, 2, `tls: {ca: root.crt, cert: "{id}.crt", key: "{id}.key", http_cert: web.crt, http_key: web.key}`+"\n")
	c.write("ca.ext", "basicConstraints=critical,CA:TRUE\nkeyUsage=keyCertSign\n")
	c.write("node.ext", "extendedKeyUsage=serverAuth,clientAuth\n")
	c.write("web.ext", "extendedKeyUsage=serverAuth\nsubjectAltName=IP:127.0.0.1\n")
	issue := func(name, extensions, issuer string) {
		if name == "n1" {
			c.run(true, "", "openssl genrsa -out n1.key 2048")
		} else {
			c.run(true, "", "openssl ecparam -name prime256v1 -genkey -out "+name+".key")
		}
		signer := " -CAcreateserial -CA " + issuer + ".crt -CAkey " + issuer + ".key"
		if issuer == name {
			signer = " -signkey " + name + ".key"
		}
		c.run(true, "", "openssl req -new -out request -subj /CN="+name+" -key "+name+".key")
		c.run(true, "", "openssl x509 -req -sha256 -in request -extfile "+extensions+" -out "+name+".crt"+signer)
	}
	issue("root", "ca.ext", "root")
	issue("public", "ca.ext", "public")
	issue("web", "web.ext", "public")
	issue("intermediate", "ca.ext", "root")

	const serve = "dynamo serve -f cluster.yaml --node n2"
	c.run(false, "n2.crt: no such file", serve)
	issue("n2", "web.ext", "root")
	c.run(false, "serverAuth and clientAuth", serve)
	issue("n1", "node.ext", "intermediate")
	issue("n2", "node.ext", "intermediate")
	c.run(false, "intermediate certificate is missing", serve)
	for _, name := range []string{"n1.crt", "n2.crt"} {
		c.write(name, c.read(name)+c.read("intermediate.crt"))
	}

	var err error
	c.TLS, err = certs.ClientConfig(filepath.Join(c.Dir, "public.crt"))
	assert.OK(c.t, err)
	c.Start()
	c.WaitReady()
	c.run(true, "", "dynamo kv put default k v --w all --ca public.crt --endpoint "+c.Node("n1").URL())
}

func TestRenewal(t *testing.T) {
	c := newCluster(t, 1, "")
	c.EnableTLS()
	c.Start()
	c.WaitReady()
	n := c.Node("n1")
	expect := func(days int, failing float64) {
		t.Helper()
		expiry := time.Unix(int64(c.Metric("n1", "dynamo_tls_certificate_expiry_timestamp_seconds")), 0)
		if got := int(time.Until(expiry).Hours()/24 + 0.5); got != days {
			t.Errorf("the certificate expires in %d days, want %d", got, days)
		}
		if got := c.Metric("n1", "dynamo_tls_reload_failing"); got != failing {
			t.Errorf("dynamo_tls_reload_failing = %v, want %v", got, failing)
		}
		c.run(true, "is ready", "dynamo health --timeout 1m --ca certs/ca.pem --endpoint "+n.URL())
	}
	c.logsAfter("previous one stays in use", func() { c.write("certs/n1.pem", c.read("certs/n1.pem")[:200]) }, n)
	expect(365, 1)
	c.logsAfter("certificate reloaded", func() { c.run(true, "existing CA", "dynamo certs -f cluster.yaml certs --days 7") }, n)
	expect(7, 0)
}

func TestTokenReload(t *testing.T) {
	t.Setenv("SHOP_TOKEN", "shop-token")
	c := newCluster(t, 1, `tls: {dir: certs, http: off}
tokens:
  - {name: ops, token_file: ops.token, role: admin}
  - {name: shop, token: "${SHOP_TOKEN}", role: read}
`)
	c.run(true, "", "dynamo certs -f cluster.yaml certs")
	c.run(false, "ops.token", "dynamo config check cluster.yaml")
	c.write("ops.token", "first\n")
	c.Start()
	c.WaitReady()
	n := c.Node("n1")
	c.run(false, "use http://", "dynamo keyspace list --endpoint https://"+n.HTTP)
	for _, step := range []struct {
		file, log             string
		signal, first, second bool
	}{
		{"second\nfirst\n", "variables=[SHOP_TOKEN] tokens=[shop]", true, true, true},
		{"second\n", "tokens_changed=[ops]", false, false, true},
		{"", "keeping the previous settings", true, false, true},
		{"# comment\nfirst\n", "comments are not supported", false, false, true},
	} {
		c.logsAfter(step.log, func() {
			c.write("ops.token", step.file)
			if step.signal {
				assert.OK(c.t, n.Signal(syscall.SIGHUP))
			}
		}, n)
		c.run(step.first, "", "dynamo keyspace list --token first --endpoint "+n.URL())
		c.run(step.second, "", "dynamo keyspace list --token second --endpoint "+n.URL())
	}
	c.write("client.token", "\ufeffsecond\r\nother\r\n")
	c.run(true, "default", "dynamo keyspace list --token-file client.token --endpoint "+n.URL())
	c.run(true, "default", "env DYNAMO_TOKEN_FILE=client.token "+c.Binary+" keyspace list --endpoint "+n.URL())
	c.run(false, "token file: open none", "dynamo keyspace list --token-file none --endpoint "+n.URL())
	c.run(false, "cannot be combined", "dynamo keyspace list --token second --token-file client.token")
}

func TestMetricsNeedAToken(t *testing.T) {
	const tokens = `tokens:
  - {name: ops, token: ` + adminToken + `, role: admin}
  - {name: prometheus, token: prometheus-token, role: read}
  - {name: shop, token: shop-token, role: write, keyspaces: [carts]}
`
	c := newCluster(t, 1, "tls: {http: off}\n") // which must start without certificates
	c.Start()
	c.WaitReady()
	expect := func(token string, status int) {
		t.Helper()
		c.expect(call{via: "n1", token: token, request: "GET /metrics"}, status)
	}
	expect("", 200)

	c.YAML += tokens
	c.WriteFile()
	c.logsAfter("cluster file reloaded", func() { assert.OK(t, c.Node("n1").Signal(syscall.SIGHUP)) }, c.Nodes...)
	expect("", 401)
	expect("shop-token", 403)
	expect("prometheus-token", 200)

	c.YAML += "public_metrics: true\n"
	c.WriteFile()
	c.Stop()
	c.Start()
	c.WaitReady()
	expect("", 200)
}
