package resolvers

import (
	"context"
	"crypto/sha256"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/internal/wasm"
	"dynamo/node/cluster"
	"dynamo/node/config"
	"dynamo/node/merging/conflict"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/replication/replica"
	"dynamo/node/schema"
	"dynamo/plugins"
	"dynamo/resolver"
)

// engineWith returns a stand-in for a JavaScript engine: a module that takes a configuration, and has the marks.
func engineWith(marks string) []byte {
	module, _ := plugins.Module(rulesModule)
	return slices.Concat(module, wasm.Section(wasm.CustomSection, wasm.String(marks)))
}

// newOldScript returns a fixture whose keyspace has a script with an old engine. Its law checks have the given result.
func newOldScript(t *testing.T, b cluster.Binding, check schema.ResolverCheck) *fixture {
	f := newFixture(t)
	f.settings.JavaScript = func() ([]byte, error) { return engineWith(scriptEngineMark + fieldOrderMark), nil }
	f.settings.RecordFindings = f.state.RecordFindings
	f.settings.Laws = func(context.Context, cluster.Keyspace, *resolver.Module, []byte, Samples) schema.ResolverCheck {
		return check
	}
	assert.OK(t, f.upload(t, selectingModule(0))) // sets the conflict policy
	b.Keyspace = "notes"
	assert.OK(t, f.Restore(t.Context(), b, engineWith(scriptEngineMark), []byte(`"sum"`)))
	return f
}

// engineState returns the code with which conflicts are refused, and the warnings of the cluster's status.
func (f *fixture) engineState() (code, warnings string) {
	v := f.state.View()
	ks, _ := v.Keyspace("notes")
	if failure := f.CheckEngine(replica.PolicyOf(v, ks)); failure != nil {
		code = failure.Code
	}
	return code, strings.Join(f.EngineWarnings(v), "\n")
}

// A release that changes an engine does not make the cluster file differ from the active version.
func TestFileWithAnotherEngineDoesNotDiffer(t *testing.T) {
	f := newFixture(t)
	f.settings.JavaScript = func() ([]byte, error) { return engineWith(scriptEngineMark + fieldOrderMark), nil }
	earlierEngine := engineWith(scriptEngineMark + fieldOrderMark + " of an earlier release")
	assert.OK(t, f.Restore(t.Context(), cluster.Binding{Keyspace: "notes"}, earlierEngine, []byte(`"sum"`)))
	for script, differs := range map[string]bool{`"sum"`: false, `"max"`: true} {
		file := filepath.Join(t.TempDir(), "merge.js")
		assert.OK(t, os.WriteFile(file, []byte(script), 0o600))
		f.WarnDifferences([]config.Keyspace{{Name: "notes", Resolver: file}})
		if got := f.IgnoredSettings(); (len(got) > 0) != differs {
			t.Errorf("the file has %s: got the warnings %q", script, got)
		}
	}
}

func TestStatusNamesEarlierDefaults(t *testing.T) {
	earlier, current := engineWith(scriptEngineMark+fieldOrderMark), engineWith(scriptEngineMark+fieldOrderMark+laterChangeMark)
	rules, _ := plugins.Module(rulesModule)
	for name, c := range map[string]struct {
		module                  []byte
		configuration           string
		lacksAncestors, isNamed bool
	}{
		"earlier engine":      {module: earlier, configuration: `{"mergeFields":"sum"}`, isNamed: true},
		"without mergeFields": {module: earlier, configuration: `"sum"`},
		"without ancestors":   {module: earlier, configuration: `{"mergeFields":"sum"}`, lacksAncestors: true},
		"current engine":      {module: current, configuration: `{"mergeFields":"sum"}`},
		"current rules":       {module: rules, configuration: `"sum"`},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			assert.OK(t, f.upload(t, selectingModule(0))) // sets the conflict policy
			_, err := f.state.UpdateKeyspace(t.Context(), "notes", func(_ *cluster.View, ks *cluster.Keyspace) error {
				ks.Ancestors, ks.AutoAncestors = !c.lacksAncestors, false
				return nil
			})
			assert.OK(t, err)
			assert.OK(t, f.Restore(t.Context(), cluster.Binding{Keyspace: "notes"}, c.module, []byte(c.configuration)))
			f.renewEngines(t.Context())
			code, warning := f.engineState()
			if code != "" || (warning != "") != c.isNamed || (c.isNamed && !strings.Contains(warning, "dynamo resolver upload notes --renew")) {
				t.Errorf("got %q and the warning %q", code, warning)
			}
			if b, _ := f.state.View().Active("notes"); b.SHA256 != resolver.Identity(c.module, []byte(c.configuration)) {
				t.Error("the node has replaced the engine")
			}
		})
	}
}

const replacedTextFinding = "the result depends on a text that JSON.stringify has taken from an equal object\n  base  private"

func TestScriptIsRenewedIfItsCheckPasses(t *testing.T) {
	var (
		lawful   = cluster.Binding{Lawful: true, Outcome: schema.OutcomeLawful}
		off      = cluster.Binding{Waived: true, Outcome: schema.CheckOff}
		unlawful = schema.ResolverCheck{Outcome: schema.OutcomeUnlawful, Law: "commutative", Detail: "private"}
		hashes   = schema.ResolverCheck{Outcome: schema.OutcomeLawful, Findings: []string{replacedTextFinding}}
	)
	for name, c := range map[string]struct {
		was   cluster.Binding
		check schema.ResolverCheck
		// outcome is that of the renewed version, and refusal a part of the warning if there is none.
		outcome, refusal string
	}{
		"passes":            {was: lawful, check: schema.ResolverCheck{Outcome: schema.OutcomeLawful}, outcome: schema.OutcomeLawful},
		"has no values":     {was: lawful, check: schema.ResolverCheck{Outcome: schema.OutcomeUntested}, outcome: schema.OutcomeLawful},
		"has an odd key":    {was: lawful, check: schema.ResolverCheck{Warning: "odd"}, outcome: lawful.WithViolation(cluster.KeyViolation).Outcome},
		"is in quarantine":  {was: lawful.WithViolation("why"), check: unlawful, outcome: lawful.WithViolation("why").Outcome},
		"waives the laws":   {was: off, check: unlawful, outcome: schema.CheckOff},
		"breaks a law":      {was: lawful, check: unlawful, refusal: `the merge law "commutative": renew it with "dynamo resolver upload notes --renew"`},
		"always fails":      {was: lawful, check: schema.ResolverCheck{AlwaysFails: "private"}, refusal: "fails on all values"},
		"hashes a text":     {was: lawful, check: hashes, refusal: "taken from an equal object"},
		"waives and hashes": {was: off, check: hashes, refusal: "--renew --check off"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newOldScript(t, c.was, c.check)
			if code, warning := f.engineState(); code != conflict.CodePending || !strings.Contains(warning, "are renewing it") {
				t.Errorf("before the renewal: got %q and the warning %q", code, warning)
			}
			f.renewEngines(t.Context())
			code, warning := f.engineState()
			b, _ := f.state.View().Active("notes")
			if c.refusal == "" && (code != "" || warning != "" || b.Outcome != c.outcome || b.Lawful != c.was.Lawful || b.Waived != c.was.Waived) {
				t.Errorf("got %q, the warning %q and %+v; want a new engine with the outcome %q", code, warning, b, c.outcome)
			}
			if c.refusal != "" && (code != conflict.CodeOldEngine || !strings.Contains(warning, c.refusal) || strings.Contains(warning, "private")) {
				t.Errorf("got %q and the warning %q; want %q without a value", code, warning, c.refusal)
			}
		})
	}
}

// A node without the values that show the finding must not renew the script either.
func TestFindingStopsLaterRenewals(t *testing.T) {
	f := newOldScript(t, cluster.Binding{}, schema.ResolverCheck{Findings: []string{replacedTextFinding}})
	f.renewEngines(t.Context())
	f.settings.Laws = func(context.Context, cluster.Keyspace, *resolver.Module, []byte, Samples) schema.ResolverCheck {
		return schema.ResolverCheck{Outcome: schema.OutcomeLawful}
	}
	f.clockOffset = maxRetestDelay
	f.renewEngines(t.Context())
	if code, _ := f.engineState(); code != conflict.CodeOldEngine {
		t.Errorf("got %q, want %s", code, conflict.CodeOldEngine)
	}
}

func TestRenewalOutlastsBusyMember(t *testing.T) {
	f := newOldScript(t, cluster.Binding{}, schema.ResolverCheck{Outcome: schema.OutcomeLawful})
	f.others.answers["n3"] = func(context.Context, wire.Message) (wire.Message, error) {
		return nil, &problem.Error{Code: problem.Overloaded, Retryable: true}
	}
	expect := func(after time.Duration, want string) {
		t.Helper()
		f.clockOffset += after
		f.renewEngines(t.Context())
		if code, _ := f.engineState(); code != want {
			t.Errorf("after %v: got %q, want %q", f.clockOffset, code, want)
		}
	}
	expect(0, conflict.CodePending)
	expect(renewalPatience, conflict.CodeOldEngine)
	f.others.down = []string{"n3"}
	expect(maxRetestDelay, "")
}

func TestUploadReplacesOldBuiltin(t *testing.T) {
	f := newFixture(t)
	f.settings.Builtins = plugins.Module
	old, err := os.ReadFile("../../../sim/testdata/cart-0.2.wasm")
	assert.OK(t, err)
	current, _ := plugins.Module("cart")
	for range 2 {
		up, err := f.Upload(t.Context(), "notes", schema.Upload{Module: old, Check: schema.CheckOff})
		b, _ := f.state.View().Active("notes")
		if err != nil || up.Version != 1 || b.SHA256 != sha256.Sum256(current) || !strings.Contains(strings.Join(up.Warnings, ""), "old build of builtin:cart") {
			t.Errorf("got %+v, %v; want the current build as version 1, and a warning", up, err)
		}
	}
}
