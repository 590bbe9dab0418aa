package clients

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

// TestOfflineRestore runs offline collections through the activation of a format, backups and restores.
func TestOfflineRestore(t *testing.T) {
	if *jsFlag == "" {
		t.Skip("needs the TypeScript client: run make clients")
	}
	var builder testcluster.Builder
	t.Cleanup(builder.Remove)
	const token, key = "token-of-the-admin", "the-key-with-which-the-application-signs"
	keyFile, secretFile := filepath.Join(t.TempDir(), "key"), filepath.Join(t.TempDir(), "secret")
	assert.OK(t, os.WriteFile(secretFile, []byte("the-secret-that-only-the-nodes-know"), 0o600))
	assert.OK(t, os.WriteFile(keyFile, []byte(key), 0o600))
	c := testcluster.New(t, testcluster.Config{
		Binary: builder.Binary(t), Nodes: testcluster.Nodes(t, 1), Token: token,
		YAML: fmt.Sprintf("secret_file: %q\ntokens: [{name: admin, token: %s, role: admin}]\nissuers: [{name: app, key_file: %q, keyspaces: [shop]}]\n",
			secretFile, token, keyFile),
	})
	n := c.Nodes[0]
	assert.OK(t, n.Start("--max-format", "8"))
	c.WaitReady()

	// /restart starts the node without a limit of its format, and /lose also erases its disk.
	control := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		n.Kill()
		var err error
		if r.URL.Path == "/lose" {
			err = os.RemoveAll(n.DataDir)
		}
		if err = errors.Join(err, n.Start()); err == nil {
			err = n.WaitReady(r.Context())
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	}))
	defer control.Close()

	cmd := exec.CommandContext(t.Context(), "node", "test/cluster/offline-restore.test.js")
	cmd.Dir = "../../client/js"
	cmd.Env = append(cmd.Environ(), "DYNAMO_ENDPOINT="+n.URL(), "DYNAMO_CONTROL="+control.URL, "DYNAMO_TOKEN="+token,
		"SIGNING_KEY="+key, "DYNAMO_BIN="+c.Binary, "BACKUPS="+t.TempDir())
	out, err := cmd.CombinedOutput()
	t.Logf("%s", out)
	assert.OK(t, err)
}
