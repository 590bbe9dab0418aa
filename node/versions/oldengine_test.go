package versions

import (
	"os"
	"slices"
	"testing"

	"dynamo/internal/assert"
	"dynamo/internal/wasm"
	"dynamo/node/schema"
	"dynamo/plugins"
)

func TestEngineWarnings(t *testing.T) {
	f := newFixture(t)
	// An engine is a module that takes a configuration, and has the marks.
	upload := func(marks string) []string {
		module, _ := plugins.Module(rulesModule)
		module = slices.Concat(module, wasm.Section(wasm.CustomSection, wasm.String(marks)))
		_, err := f.Upload(t.Context(), "notes", schema.Upload{Module: module, Config: []byte(`"sum"`), Check: schema.CheckOff})
		assert.OK(t, err)
		return f.EngineWarnings(f.settings.Catalog.View())
	}
	const want = `the script of keyspace notes has an old engine, and can lose changes if it compares JSON texts: ` +
		`renew it with "dynamo resolver upload notes --renew --check off"`
	if got := upload(scriptEngineMark); !slices.Equal(got, []string{want}) {
		t.Errorf("old engine: got %q, want %q", got, want)
	}
	if got := upload(scriptEngineMark + fieldOrderMark); got != nil {
		t.Errorf("renewed engine: got %q", got)
	}
}

func TestEngineWarningsOfBuiltin(t *testing.T) {
	f := newFixture(t)
	upload := func(cart []byte) []string {
		f.settings.Builtins = func(string) ([]byte, bool) { return cart, true }
		_, err := f.Upload(t.Context(), "notes", schema.Upload{Builtin: "cart", Check: schema.CheckOff})
		assert.OK(t, err)
		return f.EngineWarnings(f.settings.Catalog.View())
	}
	old, err := os.ReadFile("../sim/testdata/cart-0.2.wasm")
	assert.OK(t, err)
	const want = `the resolver of keyspace notes has an old engine, and can lose changes if it cannot read their base, such as an empty text: ` +
		`renew it with "dynamo resolver upload notes --renew --check off"`
	if got := upload(old); !slices.Equal(got, []string{want}) {
		t.Errorf("old module: got %q, want %q", got, want)
	}
	current, _ := plugins.Module("cart")
	if got := upload(current); got != nil {
		t.Errorf("renewed module: got %q", got)
	}
}
