package resolvers

import (
	"strings"
	"testing"

	"dynamo/node/schema"
	"dynamo/resolver"
)

func TestTranslate(t *testing.T) {
	builtins := func(name string) ([]byte, bool) { return []byte(name), true }
	for file, want := range map[string][2]string{
		"a/Rules.YAML": {"json-merge", `{"a":"max"}`}, "r.yml": {"json-merge", `{"a":"max"}`}, "r.json": {"json-merge", `{"a":"max"}`},
		"m.wasm": {"a: max", "c"}, "module": {"a: max", "c"},
	} {
		var given []byte
		if want[1] == "c" {
			given = []byte("c")
		}
		module, configuration, err := Engines{Builtins: builtins}.Translate(MediaOf(file), file, []byte("a: max"), given)
		if err != nil || string(module) != want[0] || string(configuration) != want[1] {
			t.Errorf("%s: %s, %s, %v", file, module, configuration, err)
		}
	}
	if _, _, err := (Engines{Builtins: builtins}).Translate(MediaYAML, "r.yaml", []byte("a: max"), []byte("c")); err == nil {
		t.Error("rules with a separate configuration were accepted")
	}
	none := func(string) ([]byte, bool) { return nil, false }
	if _, _, err := (Engines{Builtins: none}).Translate(MediaYAML, "r.yaml", []byte("a: max"), nil); err == nil || !strings.Contains(err.Error(), "without builtin:json-merge") {
		t.Error(err)
	}
}

func TestContentTypeHint(t *testing.T) {
	for text, want := range map[string]bool{"a: max": true, "\x00asm\x02\x00\x00\x00": false, "\xff": false} {
		_, err := resolver.Check([]byte(text), resolver.DefaultLimits())
		if err = withContentTypeHint(resolverError(err), []byte(text)); err == nil || strings.Contains(err.Error(), "application/yaml") != want {
			t.Errorf("%q: %v", text, err)
		}
	}
}

// A script that has merged nothing causes a warning or an error.
func TestCheckScript(t *testing.T) {
	untested := schema.ResolverCheck{Outcome: schema.OutcomeUntested, Detail: "not a cart"}
	failed := untested
	failed.Failed = 3
	for _, c := range []struct {
		media, mode      string
		check            schema.ResolverCheck
		warning, refusal string
	}{
		{MediaJavaScript, schema.CheckStrict, untested, "has not merged anything yet", ""},
		{MediaJavaScript, schema.CheckStrict, failed, "", "not a cart; the resolver was not activated"},
		{MediaJavaScript, schema.CheckStrict, schema.ResolverCheck{AlwaysFails: "typo"}, "", "typo"},
		{MediaJavaScript, schema.CheckWarn, schema.ResolverCheck{AlwaysFails: "typo"}, "typo", ""},
		{MediaJavaScript, schema.CheckWarn, failed, "not a cart", ""},
		{MediaJavaScript, schema.CheckStrict, schema.ResolverCheck{Outcome: "lawful"}, "", ""},
		{"", schema.CheckStrict, failed, "", ""},
	} {
		warning, err := checkScript(schema.Upload{Media: c.media, Check: c.mode}, c.check)
		if (c.warning == "") != (warning == "") || !strings.Contains(warning, c.warning) || (c.refusal == "") != (err == nil) || (err != nil && !strings.Contains(err.Error(), c.refusal)) {
			t.Errorf("%+v: %q, %v", c, warning, err)
		}
	}
}
