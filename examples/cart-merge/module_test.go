package main

import (
	"bytes"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/internal/testenv"
	"dynamo/resolver"
	"dynamo/resolver/laws"
)

// buildModule compiles the guest and embeds its samples as `make cart-module` does, and returns the module.
func buildModule(t *testing.T) []byte {
	t.Helper()
	out := filepath.Join(t.TempDir(), "cart.wasm")
	cmd := exec.CommandContext(t.Context(), "go", "build", "-buildmode=c-shared", "-trimpath", "-buildvcs=false",
		"-ldflags=-s -w -buildid=", "-o", out, "./guest")
	cmd.Env = append(os.Environ(), "GOOS=wasip1", "GOARCH=wasm")
	if text, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("go build: %v\n%s", err, text)
	}
	var samples [][]byte
	for i := range 5 {
		samples = append(samples, read(t, fmt.Sprintf("samples/%d.json", i+1)))
	}
	module, err := laws.WithSamples(read(t, out), samples)
	assert.OK(t, err)
	return module
}

func read(t testing.TB, name string) []byte {
	t.Helper()
	b, err := os.ReadFile(name)
	assert.OK(t, err)
	return b
}

// TestModules runs the same vectors on the committed module and on a fresh build. It compares
// behaviour, because the bytes depend on the Go version.
func TestModules(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: compiles a Go program as WebAssembly")
	}
	limits := resolver.DefaultLimits()
	limits.Timeout = time.Hour // only fuel stops a merge
	r, err := resolver.New(resolver.Options{
		Limits: limits, Logger: slog.New(slog.DiscardHandler), CacheDir: testenv.ModuleCache(),
	})
	assert.OK(t, err)
	defer func() {
		if err := r.Close(t.Context()); err != nil {
			t.Error(err)
		}
	}()
	modules := map[string][]byte{"committed": read(t, "cart.wasm")}
	// Equal bytes need not be run twice.
	if built := buildModule(t); !bytes.Equal(built, modules["committed"]) {
		modules["built"] = built
	}
	for name, code := range modules {
		m, err := r.Load(t.Context(), code, nil)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		compareWithBuiltin(t, m, loadBuiltin(t, r))
		for _, v := range vectors {
			req := resolver.Request{Keyspace: "carts", Key: []byte("alice")}
			for _, s := range v.siblings {
				req.Siblings = append(req.Siblings, resolver.Sibling{Value: []byte(s), ContentType: "application/json"})
			}
			got, _, err := m.Merge(t.Context(), req, 1<<20)
			if resolver.CodeOf(err) != v.code || string(got.Payload) != v.want {
				t.Errorf("%s: %q: got %s, %v, want %s", name, v.siblings, got.Payload, err, v.want)
			}
		}
	}
}

var vectors = []struct {
	siblings []string
	want     string
	code     resolver.Code
}{
	{[]string{`{"items":{"pear":1}}`, `{"items":{"apple":2}}`}, `{"items":{"apple":2,"pear":1}}`, ""},
	{[]string{`{"items":{"a":1}}`, `{"items":{"a":3}}`, `{"items":{"a":2,"b":0}}`}, `{"items":{"a":3,"b":0}}`, ""},
	{[]string{`{"items":{}}`, ` {"items": {}}`}, `{"items":{}}`, ""},
	{[]string{`{"items":{"a":1}}`, `{"items":{"a":1,"a":2}}`}, `SKU "a" is there twice`, resolver.CodeGuestError},
	{[]string{`{"items":{"a":1}}`, `{"items":{"a":1.5}}`}, `quantity of "a" must be an integer from 0 to 9007199254740991`, resolver.CodeGuestError},
}
