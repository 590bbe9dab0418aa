package resolvers

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"testing"

	"dynamo/internal/assert"
	"dynamo/node/cluster"
	"dynamo/node/problem"
	"dynamo/node/schema"
	"dynamo/resolver"
)

func TestJudge(t *testing.T) {
	f, module := newFixture(t), selectingModule(0)
	m, err := f.storeAndCompile(t.Context(), sha256.Sum256(module), module, nil, false)
	assert.OK(t, err)
	var (
		lawful   = schema.ResolverCheck{Outcome: schema.OutcomeLawful, Findings: []string{"finding"}}
		unlawful = schema.ResolverCheck{Outcome: schema.OutcomeUnlawful}
		oddKeys  = schema.ResolverCheck{Outcome: schema.OutcomeLawful, Warning: "odd keys"}
		hashes   = schema.ResolverCheck{Outcome: schema.OutcomeLawful, Findings: []string{replacedTextFinding}}
		failing  = schema.ResolverCheck{Outcome: schema.OutcomeUntested, Failed: 3, Detail: "typo"}
	)
	for _, c := range []struct {
		upload schema.Upload
		check  schema.ResolverCheck
		want   string
	}{
		{schema.Upload{Check: schema.CheckStrict}, lawful, "trusted [finding]"},
		{schema.Upload{Check: schema.CheckWarn}, lawful, "trusted [finding]"},
		{schema.Upload{Check: schema.CheckStrict}, unlawful, "resolver_unlawful"},
		{schema.Upload{Check: schema.CheckWarn}, unlawful, "waived []"},
		{schema.Upload{Check: schema.CheckWarn, FromClusterFile: true}, unlawful, "quarantined []"},
		{schema.Upload{Check: schema.CheckStrict}, oddKeys, "checked at each merge [odd keys]"},
		{schema.Upload{Check: schema.CheckWarn}, oddKeys, "waived []"},
		{schema.Upload{Check: schema.CheckStrict}, hashes, "resolver_invalid"},
		{schema.Upload{Check: schema.CheckWarn}, hashes, "trusted [" + replacedTextFinding + "]"},
		{schema.Upload{Check: schema.CheckWarn, FromClusterFile: true}, hashes, "quarantined [" + replacedTextFinding + "]"},
		{schema.Upload{Check: schema.CheckStrict}, failing, "untested []"},
		{schema.Upload{Check: schema.CheckStrict, Media: MediaJavaScript}, failing, "resolver_invalid"},
		{schema.Upload{Check: schema.CheckWarn, Media: MediaJavaScript}, failing, "waived [typo]"},
		{schema.Upload{Check: schema.CheckOff}, schema.ResolverCheck{Outcome: schema.OutcomeUntested}, "waived []"},
	} {
		v, err := judge(c.upload, m, c.check)
		got := fmt.Sprint(trustIn(v.binding), " ", v.warnings)
		if refusal, ok := errors.AsType[*problem.Error](err); ok {
			got = string(refusal.Code)
		}
		if got != c.want {
			t.Errorf("check=%s with the outcome %s: got %q, want %q", c.upload.Check, c.check.Outcome, got, c.want)
		}
	}
}

func TestRefusalNamesStoredValues(t *testing.T) {
	f, module := newFixture(t), selectingModule(0)
	m, err := f.storeAndCompile(t.Context(), sha256.Sum256(module), module, nil, false)
	assert.OK(t, err)
	for _, usedStoredValues := range []bool{false, true} {
		check := schema.ResolverCheck{Outcome: schema.OutcomeUnlawful, Explanation: "example\n", UsedStoredValues: usedStoredValues}
		_, err := judge(schema.Upload{Check: schema.CheckStrict}, m, check)
		if err == nil || strings.Contains(err.Error(), "example\n"+storedValuesAdvice) != usedStoredValues {
			t.Errorf("with stored values: %t: got %v", usedStoredValues, err)
		}
	}
}

func trustIn(b cluster.Binding) string {
	switch {
	case b.Violation() != "":
		return "quarantined"
	case b.HasKeyViolation():
		return "checked at each merge"
	case b.Waived:
		return "waived"
	case b.Lawful:
		return "trusted"
	}
	return b.Outcome
}

func TestInterruptedReplacementCanBeRepeated(t *testing.T) {
	f := newFixture(t)
	assert.OK(t, f.upload(t, selectingModule(0)))
	ctx, cancel := context.WithCancel(t.Context())
	f.settings.Laws = func(context.Context, cluster.Keyspace, *resolver.Module, []byte, Samples) schema.ResolverCheck {
		cancel()
		return schema.ResolverCheck{Outcome: schema.OutcomeLawful}
	}
	_, err := f.Upload(ctx, "notes", schema.Upload{Module: selectingModule(1), Check: schema.CheckStrict})
	if e, ok := errors.AsType[*problem.Error](err); !ok || e.Code != problem.NotReady || !e.Retryable || e.MaybeStored {
		t.Errorf("got %#v, want a retryable error with a known outcome", err)
	}
}
