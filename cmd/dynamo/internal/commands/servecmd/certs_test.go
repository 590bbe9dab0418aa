package servecmd_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"dynamo/cmd/dynamo/internal/clitest"
	"dynamo/internal/assert"
	"dynamo/node/cluster/certs"
)

func TestCerts(t *testing.T) {
	const local = "../../../../../configs/local.yaml"
	clash := clitest.WriteFile(t, "clash.yaml", "cluster: c\nnodes: [{id: CA, http: 'localhost:1', peer: 'localhost:2', gossip: 'localhost:3', data: d}]")
	dir := t.TempDir()
	for _, tc := range []struct {
		args []string
		code int
		want string
	}{
		{nil, 2, "needs -f FILE"},
		{[]string{"-f", local, "--days", "0"}, 2, "--days must be"},
		{[]string{"-f", local, "--host", "db:443"}, 2, "without a port"},
		{[]string{"-f", local, "--node", "n9"}, 1, `no node "n9"`},
		{[]string{"-f", clash}, 1, "would overwrite"},
		{[]string{"-f", local, "--node", "n2"}, 0, "new CA"},
	} {
		if code, out, errs := clitest.Run(t, append([]string{"certs", dir}, tc.args...)...); code != tc.code || !strings.Contains(out+errs, tc.want) {
			t.Errorf("%v: exit %d, want %d and %q:\n%s%s", tc.args, code, tc.code, tc.want, out, errs)
		}
	}
	if files, err := os.ReadDir(dir); len(files) != 4 {
		t.Errorf("files = %v, %v, want those of the CA and n2", files, err)
	}
	for _, name := range []string{"ca-key.pem", "n2-key.pem"} {
		if info, err := os.Stat(filepath.Join(dir, name)); err != nil || info.Mode() != 0o600 {
			t.Errorf("%s: %v, %v, want mode 0600", name, info, err)
		}
	}
}

func issueCerts(t *testing.T, dir string, flags ...string) string {
	t.Helper()
	code, out, errs := clitest.Run(t, append([]string{"certs", "-f", "../../../../../configs/local.yaml", dir}, flags...)...)
	if code != 0 {
		t.Fatalf("%v: exit %d: %s", flags, code, errs)
	}
	return out
}

func TestCertsRenewalKeepsNames(t *testing.T) {
	dir := t.TempDir()
	for _, tc := range []struct{ flags, want, printed string }{
		{"--host db.example.com --host 2001:DB8:0::1 --host *.example.org", "*.example.org 127.0.0.1 2001:db8::1 ::1 db.example.com localhost n1", ""},
		{"", "*.example.org 127.0.0.1 2001:db8::1 ::1 db.example.com localhost n1", "keeps db.example.com, *.example.org, 2001:db8::1\n"},
		{"--host DB.example.com. --remove-host 2001:db8::0:1 --remove-host *.EXAMPLE.org", "127.0.0.1 ::1 db.example.com localhost n1", ""},
	} {
		out := issueCerts(t, dir, strings.Fields(tc.flags)...)
		hosts, err := certs.ReadHosts(filepath.Join(dir, "n1.pem"))
		slices.Sort(hosts)
		if strings.Join(hosts, " ") != tc.want || !strings.Contains(out, tc.printed) {
			t.Errorf("%q: got %q, %v, want %s\n%s", tc.flags, hosts, err, tc.want, out)
		}
	}
	args := []string{"certs", "-f", "../../../../../configs/local.yaml", dir}
	if code, _, errs := clitest.Run(t, append(args, "--remove-host", "typo.example.com")...); code != 1 || !strings.Contains(errs, "no certificate has") {
		t.Errorf("removal of an unknown name: exit %d: %s", code, errs)
	}
	assert.OK(t, os.WriteFile(filepath.Join(dir, "n2.pem"), []byte("damaged"), 0o644))
	if out := issueCerts(t, dir); !strings.Contains(out, "warning: node n2: cannot read the names to keep") {
		t.Errorf("renewal of a damaged certificate has no warning:\n%s", out)
	}
	if _, err := certs.ReadHosts(filepath.Join(dir, "n2.pem")); err != nil {
		t.Errorf("the damaged certificate was not replaced: %v", err)
	}
}
