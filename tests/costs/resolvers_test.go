package costs

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"
	"testing/synctest"

	"dynamo/internal/assert"
	"dynamo/plugins"
	"dynamo/plugins/js"
)

// cartResolver is one form of the resolver of carts. Its name is also that of its keyspace.
type cartResolver struct {
	name, title string
	resolverFile
	// itemPath precedes the product in an operation.
	itemPath string
}

type resolverFile struct {
	content          []byte
	media, extension string
}

func moduleFile(content []byte) resolverFile {
	return resolverFile{content, "application/wasm", ".wasm"}
}

func scriptFile(content []byte) resolverFile { return resolverFile{content, "text/javascript", ".js"} }

// cartResolvers compiles those in Go, so that they use the current guest library.
func cartResolvers(t *testing.T) []cartResolver {
	read := func(path string) []byte {
		b, err := os.ReadFile(path)
		assert.OK(t, err)
		return b
	}
	replace := func(source []byte, from, to string) []byte {
		if !bytes.Contains(source, []byte(from)) {
			t.Fatalf("the resolver lacks %q", from)
		}
		return bytes.Replace(source, []byte(from), []byte(to), 1)
	}
	builtin, ok := plugins.Module("cart")
	if !ok {
		t.Fatal("builtin:cart is missing")
	}
	program, script := read("testdata/cart/main.go"), read("testdata/cart/merge.js")
	bareProgram := replace(program, "ValidatedJSON(merge, nil)", "JSON(merge)")
	bareScript := replace(script, "merge3.validate = validate", "")

	resolvers := []cartResolver{
		{"rules", "rules", resolverFile{[]byte("items.*: sum\n"), "application/yaml", ".yaml"}, "items."},
		{"builtin", "`builtin:cart` (C)", moduleFile(builtin), ""},
		{"example", "`cart.wasm`", moduleFile(read("../../examples/cart-merge/cart.wasm")), ""},
		{"go", "Go", compileGuest(t, program), ""},
		{"go-no-validate", "Go, no `validate`", compileGuest(t, bareProgram), ""},
	}
	if _, err := js.Engine(); err != nil {
		if *update {
			t.Fatalf("-update needs all resolvers: %v", err)
		}
		fmt.Println("SKIPPED: scripts are NOT measured:", err)
		return resolvers
	}
	return append(resolvers,
		cartResolver{"js", "JavaScript", scriptFile(script), ""},
		cartResolver{"js-no-validate", "JavaScript, no `validate`", scriptFile(bareScript), ""},
	)
}

func compileGuest(t *testing.T, program []byte) resolverFile {
	dir := t.TempDir()
	source, module := filepath.Join(dir, "main.go"), filepath.Join(dir, "resolver.wasm")
	assert.OK(t, os.WriteFile(source, program, 0o600))
	cmd := exec.CommandContext(t.Context(), "go", "build", "-buildmode=c-shared", "-trimpath", "-ldflags=-s -w -buildid=", "-o", module, source)
	cmd.Env = append(cmd.Environ(), "GOOS=wasip1", "GOARCH=wasm")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	content, err := os.ReadFile(module)
	assert.OK(t, err)
	return moduleFile(content)
}

// TestResolverCosts counts the calls and the fuel that one step of each load takes on all nodes together, with
// validations and checks.
func TestResolverCosts(t *testing.T) {
	if !*enabled || *only != "" {
		t.Skip(`run by "make costs" without -load`)
	}
	resolvers := cartResolvers(t)
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	var got table
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, resolvers...)
		for _, r := range resolvers {
			for _, l := range cartLoads() {
				for _, size := range cartSizes() {
					got = append(got, c.measureResolver(r, l, size))
				}
			}
		}
	})
	names := []string{"calls", "fuel-thousands"}
	fmt.Printf("%s", got.format(names))
	checkTable(t, "testdata/resolvers.txt", got, names)
}

func (c *cluster) measureResolver(r cartResolver, l cartLoad, size cartSize) row {
	const steps = 3 // one through each node
	s := newShopper(c.clients, r, l, size)
	callsBefore, fuelBefore := c.resolverTotals(r.name)
	for range steps {
		l.step(s)
	}
	calls, fuel := c.resolverTotals(r.name)
	s.read(s.client(0))
	name := fmt.Sprintf("%s/%s/%d", r.name, l.name, size.bytes)
	if fuel == fuelBefore {
		c.t.Errorf("%s: no fuel was counted", name)
	}
	return row{load: name, counts: []float64{(calls - callsBefore) / steps, (fuel - fuelBefore) / steps / 1000}}
}

func (c *cluster) resolverTotals(keyspace string) (calls, fuel float64) {
	for _, n := range c.nodes {
		status, err := n.Resolvers().Status(keyspace)
		assert.OK(c.t, err)
		for _, totals := range status.Purposes {
			calls += float64(totals.Calls)
			fuel += float64(totals.Fuel)
		}
	}
	return calls, fuel
}
