package commands_test

import (
	"net/http"
	"os"
	"testing"

	"dynamo/cmd/dynamo/internal/clitest"
)

func TestStandardOutputAsDestination(t *testing.T) {
	t.Chdir(t.TempDir())
	node := clitest.NewFakeNode(t, map[string]http.HandlerFunc{
		"GET /v1/keyspaces/ks":                 clitest.RespondWith(clitest.KeyspaceJSON),
		"GET /v1/kv/ks":                        clitest.RespondWith(`{"keys":[{"key":"k","value_base64":"dg=="}]}`),
		"GET /v1/keyspaces/ks/resolver/source": clitest.RespondWith(`{"kind":"module"}`),
	})
	for _, name := range []string{"-", "/dev/stdout", "/dev/fd/1", "/proc/self/fd/1"} {
		code, out, errs := node.Run(t, "export", "ks", name)
		if code != 0 || out != `{"op":"put","key":"k","value_base64":"dg=="}`+"\n" || errs != "exported 1 keys, 0 with siblings\n" {
			t.Errorf("export to %s: exit %d, %q and %q", name, code, out, errs)
		}
		for _, args := range [][]string{{"backup", name}, {"resolver", "get", "ks", "--config", name}} {
			if code, _, errs := node.Run(t, args...); code != 2 {
				t.Errorf("%q: exit %d, %s", args, code, errs)
			}
		}
	}
	if files, _ := os.ReadDir("."); len(files) > 0 {
		t.Errorf("the commands have created %v", files)
	}
}
