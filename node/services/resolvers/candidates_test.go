package resolvers

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"strings"
	"testing"

	"dynamo/internal/assert"
	"dynamo/node/cluster"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
	"dynamo/resolver"
)

// Inactive uploads are listed with their check results for as long as they are stored.
func TestCandidatesAreListed(t *testing.T) {
	f := newFixture(t)
	f.settings.CertificateIn = func(cluster.Keyspace, [32]byte) json.RawMessage { return nil }
	found := schema.ResolverCheck{Outcome: "unlawful", Law: "commutative", Inputs: [][]byte{[]byte("a"), []byte("b")}, Detail: "short"}
	f.settings.Laws = func(context.Context, cluster.Keyspace, *resolver.Module, []byte, Samples) schema.ResolverCheck {
		return found
	}
	status := func() schema.ResolverStatus {
		t.Helper()
		st, err := f.Status("notes")
		assert.OK(t, err)
		return st
	}
	if st := status(); st.Candidates == nil || len(st.Candidates) > 0 || st.Shadow != "" {
		t.Fatalf("at first: %+v", st)
	}
	up, err := f.Upload(t.Context(), "notes", schema.Upload{Module: selectingModule(1), Check: schema.CheckWarn, Inactive: true})
	assert.OK(t, err)
	found.Inputs[0], found.Detail = make([]byte, maxCheckValueBytes), strings.Repeat("ü", maxCheckDetailBytes)
	if _, err := f.Upload(t.Context(), "notes", schema.Upload{Module: selectingModule(2), Check: schema.CheckWarn, Inactive: true}); err != nil {
		t.Fatal(err)
	}
	checks := make(map[string]schema.ResolverCheck)
	for _, c := range status().Candidates {
		var check schema.ResolverCheck
		if err := json.Unmarshal(c.Check, &check); err != nil || c.Size != len(selectingModule(1)) || c.Time.IsZero() {
			t.Errorf("unexpected result: %+v, %v", c, err)
		}
		checks[c.SHA256] = check
	}
	if len(checks) != 2 || checks[up.SHA256].Law != "commutative" || string(checks[up.SHA256].Inputs[1]) != "b" {
		t.Errorf("checks %+v", checks)
	}
	delete(checks, up.SHA256)
	for _, c := range checks {
		if c.Inputs != nil || len(c.Detail) > maxCheckDetailBytes+3 || c.Law != "commutative" {
			t.Errorf("a large counterexample: %d inputs, detail of %d bytes, law %q", len(c.Inputs), len(c.Detail), c.Law)
		}
	}
	sha, _ := hex.DecodeString(up.SHA256)
	assert.OK(t, f.state.Shadow(t.Context(), "notes", [32]byte(sha)))
	if st := status(); st.Shadow != up.SHA256 || len(st.Candidates) != 2 {
		t.Errorf("with a shadow: %+v", st)
	}
	f.sweep(t, 0)
	f.sweep(t, UnusedModuleTTL) // the shadow stays
	if st := status(); len(st.Candidates) != 1 || st.Candidates[0].SHA256 != up.SHA256 {
		t.Errorf("after a week: %+v", st.Candidates)
	}
	assert.OK(t, f.upload(t, selectingModule(1)))
	if st := status(); len(st.Candidates) > 0 || st.Active == nil {
		t.Errorf("once it is active: %+v", st)
	}
}

// The values that reveal a violation may have been written after the upload.
func TestRefusedCandidateRecordsViolation(t *testing.T) {
	f := newFixture(t)
	found := schema.ResolverCheck{Outcome: "untested"}
	f.settings.Laws = func(context.Context, cluster.Keyspace, *resolver.Module, []byte, Samples) schema.ResolverCheck {
		return found
	}
	up, err := f.Upload(t.Context(), "notes", schema.Upload{Module: selectingModule(1), Check: schema.CheckStrict, Inactive: true})
	assert.OK(t, err)
	found = schema.ResolverCheck{Outcome: "unlawful", Law: "commutative", Inputs: [][]byte{[]byte("a"), []byte("b")}}
	if _, err := f.Promote(t.Context(), "notes", up.SHA256, schema.CheckStrict, ""); coordinator.AsError(err).(*problem.Error).Code != problem.ResolverUnlawful {
		t.Fatalf("an unlawful candidate was activated: %v", err)
	}
	st, err := f.Status("notes")
	if err != nil || len(st.Candidates) != 1 || st.Active != nil {
		t.Fatalf("unexpected result: %+v, %v", st, err)
	}
	var check schema.ResolverCheck
	if err := json.Unmarshal(st.Candidates[0].Check, &check); err != nil || check.Outcome != "unlawful" || check.Law != "commutative" || len(check.Inputs) != 2 {
		t.Errorf("got listed check %+v, %v; want the violation", check, err)
	}
}
