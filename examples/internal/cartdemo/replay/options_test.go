package replay

import (
	"os"
	"path/filepath"
	"testing"

	"dynamo/internal/assert"
)

func TestResolverMayBeScript(t *testing.T) {
	for name, isScript := range map[string]bool{"merge.js": true, "merge.mjs": true, "cart.wasm": false} {
		o := Options{module: filepath.Join(t.TempDir(), name)}
		assert.OK(t, os.WriteFile(o.module, []byte("content"), 0o600))
		upload, err := o.upload()
		assert.OK(t, err)
		if (upload.Script != nil) != isScript || (upload.Module != nil) == isScript {
			t.Errorf("%s: got the script %q and the module %q", name, upload.Script, upload.Module)
		}
	}
}
