package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestCerts(t *testing.T) {
	const local = "../../configs/local.yaml"
	clash := writeFile(t, "clash.yaml", "cluster: c\nnodes: [{id: CA, http: 'localhost:1', peer: 'localhost:2', gossip: 'localhost:3', data: d}]")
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
		if code, out, errs := cli(t, append([]string{"certs", dir}, tc.args...)...); code != tc.code || !strings.Contains(out+errs, tc.want) {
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
