package js_test

import (
	"encoding/json"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/resolver/laws"
)

var useNPM = flag.Bool("npm", false, "run the tests that install packages from npm")

// yjsEdits prints two concurrent edits of a document with 200 insertions, and their merge.
const yjsEdits = `import * as Y from 'yjs'
const open = (id, ...updates) => {
	const doc = new Y.Doc()
	doc.clientID = id
	for (const u of updates) Y.applyUpdate(doc, u)
	return doc
}
const save = doc => Y.encodeStateAsUpdate(doc), base = open(1)
for (let i = 0; i < 200; i++) base.getText().insert(i * 7919 % (base.getText().length + 1), 'wörd ' + i)
const a = open(2, save(base)), b = open(3, save(base))
a.getText().insert(5, '😀'.repeat(200))
b.getText().delete(100, 50)
console.log(JSON.stringify([a, b, open(4, save(a), save(b))].map(doc => Buffer.from(save(doc)).toString('base64'))))`

// TestBundles builds the examples with the documented command and runs them with the default fuel
// and memory.
func TestBundles(t *testing.T) {
	if !*useNPM {
		t.Skip("needs the npm registry: run make bundles-check")
	}
	r, dir := newRuntime(t), t.TempDir()
	run := func(name string, args ...string) string {
		t.Helper()
		var stderr strings.Builder
		cmd := exec.CommandContext(t.Context(), name, args...)
		cmd.Dir, cmd.Stderr = dir, &stderr
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("%s: %v\n%s%s", cmd, err, out, &stderr)
		}
		return string(out)
	}
	assert.OK(t, os.CopyFS(dir, os.DirFS("../../examples/scripts/npm")))
	declarations, err := filepath.Abs("dynamo.d.ts")
	assert.OK(t, err)
	run("npm", "ci", "--prefer-offline", "--ignore-scripts", "--no-audit", "--no-fund")
	run("npx", "tsc", "--noEmit", "--strict", "--lib", "es2023", "--module", "preserve", declarations, "balance.ts")
	var docs [3][]byte
	assert.OK(t, json.Unmarshal([]byte(run("node", "--input-type=module", "-e", yjsEdits)), &docs))
	for file, c := range map[string]struct{ ancestor, a, b, want string }{
		"balance.ts": {`{"balance":"1"}`, `{"balance":"1.1","x":1}`, `{"balance":"1.2"}`, `{"balance":"1.3","x":1}`},
		"members.js": {`{"members":["a"]}`, `{"members":["c"],"x":1}`, `{"members":["a","b"]}`, `{"members":["b","c"],"x":1}`},
		"schema.js":  {`{"count":1}`, `{"count":3,"x":1}`, `{"count":4}`, `{"count":6,"x":1}`},
		"ydoc.js":    {"", string(docs[0]), string(docs[1]), string(docs[2])},
	} {
		m, err := load(t, r, run("npx", "esbuild", file, "--bundle", "--format=esm", "--target=es2023"))
		if err != nil {
			t.Errorf("%s: %v", file, err)
			continue
		}
		if got, err := merge(t, m, "application/octet-stream", c.ancestor, c.a, c.b); err != nil || got != c.want {
			t.Errorf("%s: got %.80q, %v; want %.80q", file, got, err, c.want)
		}
		samples, err := laws.SamplesOf(nil, m)
		assert.OK(t, err)
		o := laws.Options{Budget: time.Hour, Verbatim: file == "ydoc.js"}
		if got := laws.CheckModule(t.Context(), m, "ks", nil, 1<<20, samples, o); got.Outcome != laws.Lawful {
			t.Errorf("%s: %s: %s %v", file, got.Outcome, got.Summary(), got.Violation)
		}
	}
}
