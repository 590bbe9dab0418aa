package versions

import (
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
