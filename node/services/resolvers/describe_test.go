package resolvers

import (
	"bytes"
	"strings"
	"testing"

	"dynamo/internal/assert"
	"dynamo/node/schema"
	"dynamo/plugins"
	"dynamo/plugins/js"
)

// If this fails after a change of json-merge, add its new hash to rulesEngines.
func TestKindOfCurrentEngines(t *testing.T) {
	rules, _ := plugins.Module(rulesModule)
	cart, _ := plugins.Module("cart")
	if got := KindOf(rules, []byte(`"sum"`)); got != schema.KindRules {
		t.Errorf("json-merge with a configuration: got %s", got)
	}
	if got := KindOf(cart, []byte(`"sum"`)); got != schema.KindModule {
		t.Errorf("another module with a configuration: got %s", got)
	}
	engine, err := js.Engine()
	if err != nil {
		t.Skip(err)
	}
	if got := KindOf(engine, []byte("export function merge() {}")); got != schema.KindScript {
		t.Errorf("the JavaScript engine: got %s", got)
	}
	if hasEarlierDefaults(schema.KindScript, engine, []byte("mergeFields")) {
		t.Errorf("the JavaScript engine lacks the name %s", laterChangeMark)
	}
}

func TestSource(t *testing.T) {
	f := newFixture(t)
	f.settings.Builtins = plugins.Module
	engine, _ := plugins.Module(rulesModule)
	const commented = "# stock\nsold: sum\nitems.*: max\n"
	tests := []struct {
		upload schema.Upload
		want   schema.ResolverSource
	}{
		{
			schema.Upload{Media: MediaYAML, Module: []byte(commented), Name: "stock.yaml"},
			schema.ResolverSource{Kind: schema.KindRules, Name: "stock.yaml", Text: commented},
		},
		{schema.Upload{Builtin: "cart"}, schema.ResolverSource{Kind: schema.KindBuiltin, Name: "cart", Text: "builtin:cart"}},
		{ // all that release 0.4 stored of rules
			schema.Upload{Module: engine, Config: []byte(`{"*":"changed","items.*":"sum"}`)},
			schema.ResolverSource{Kind: schema.KindRules, Text: "'*': changed\nitems.*: sum\n", Reconstructed: true},
		},
		{
			schema.Upload{Media: MediaYAML, Module: []byte("a: min\n#" + strings.Repeat("x", 40<<10))},
			schema.ResolverSource{Kind: schema.KindRules, Text: "a: min\n", Reconstructed: true},
		},
		{schema.Upload{Module: selectingModule(1), Name: "my.wasm"}, schema.ResolverSource{Kind: schema.KindModule, Name: "my.wasm", Module: selectingModule(1)}},
	}
	for _, test := range tests {
		test.upload.Check = schema.CheckOff
		if _, err := f.Upload(t.Context(), "notes", test.upload); err != nil {
			t.Fatal(err)
		}
	}
	status, err := f.Status("notes")
	assert.OK(t, err)
	for i, test := range tests {
		got, err := f.Source(t.Context(), "notes", i+1)
		want := test.want
		sameText := got.Text == want.Text && got.Reconstructed == want.Reconstructed
		if err != nil || got.Kind != want.Kind || got.Name != want.Name || !sameText || !bytes.Equal(got.Module, want.Module) {
			t.Errorf("version %d: got %+v, %v; want %+v", i+1, got, err, want)
		}
		if listed := status.History[i]; listed.Kind != want.Kind || listed.Name != want.Name {
			t.Errorf("version %d is listed as %s %q, want %s %q", i+1, listed.Kind, listed.Name, want.Kind, want.Name)
		}
	}
	if _, err := f.Source(t.Context(), "notes", len(tests)+1); err == nil {
		t.Error("got the source of a version that does not exist")
	}

	// An upload that changes only a comment replaces the text, and adds no version.
	for _, text := range []string{"n: sum\n", "n: sum # sold\n"} {
		if _, err := f.Upload(t.Context(), "notes", schema.Upload{Media: MediaYAML, Module: []byte(text), Check: schema.CheckOff}); err != nil {
			t.Fatal(err)
		}
		got, err := f.Source(t.Context(), "notes", 0)
		if err != nil || got.Text != text || got.Version != len(tests)+1 {
			t.Errorf("got %+v, %v; want %q as version %d", got, err, text, len(tests)+1)
		}
	}
}

func TestOldEngine(t *testing.T) {
	script := []byte("export function merge() {}")
	if old := []byte(scriptEngineMark); !contentsFrom(old, script).isOldEngine || contentsFrom(old, nil).isOldEngine {
		t.Error("an engine without the mark must be old, and a module without a script must not")
	}
	if !contentsFrom([]byte(scriptEngineMark+"asWritten"), script).isOldEngine {
		t.Error("an engine that only orders the arguments must be old")
	}
	engine, err := js.Engine()
	if err != nil {
		t.Skip(err)
	}
	if contentsFrom(engine, script).isOldEngine {
		t.Errorf("the current engine lacks %q", fieldOrderMark)
	}
}
