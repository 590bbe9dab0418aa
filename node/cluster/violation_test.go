package cluster

import (
	"testing"

	"dynamo/internal/assert"
)

func TestViolation(t *testing.T) {
	ctx, s := t.Context(), openIsolated(t, clusterFile(3), &disk{})
	bind := func(b Binding) Binding {
		t.Helper()
		b.Keyspace = "default"
		b, err := s.Bind(ctx, b)
		assert.OK(t, err)
		return b
	}
	expect := func(step, verdict string, quarantined bool) {
		t.Helper()
		b, _ := s.View().Active("default")
		if b.Verdict() != verdict || (b.Violation() != "") != quarantined {
			t.Errorf("%s: got %+v, want %s and quarantined=%t", step, b, verdict, quarantined)
		}
	}

	b := bind(Binding{SHA256: [32]byte{1}, Outcome: "untested"})
	assert.OK(t, s.RecordViolation(ctx, b, 0, "reason"))
	expect("violation", "unlawful", true)
	b.Lawful, b.Outcome = true, "lawful"
	assert.OK(t, s.Certify(ctx, b))
	expect("a later test that passes", "unlawful", true)
	assert.OK(t, s.Release(ctx, "default"))
	expect("release", "untested", false)
	assert.OK(t, s.RecordViolation(ctx, b, 0, "reason"))
	expect("a violation from before the release", "untested", false)

	// Release 0.4 wrote the plain outcome, both at an upload with check=warn and after a retest.
	bind(Binding{SHA256: [32]byte{2}, Outcome: "unlawful"})
	expect("upload of 0.4", "unlawful", false)
	b = bind(Binding{SHA256: [32]byte{3}, Outcome: "untested"})
	b.Outcome = "unlawful"
	assert.OK(t, s.Certify(ctx, b))
	expect("retest of 0.4", "unlawful", true)

	b = bind(Binding{SHA256: [32]byte{4}, Outcome: "untested", Waived: true})
	b.Outcome = "unlawful"
	assert.OK(t, s.Certify(ctx, b))
	expect("retest after a waived check", "unlawful", false)
}

func TestKeyViolation(t *testing.T) {
	ctx, s := t.Context(), openIsolated(t, clusterFile(3), &disk{})
	expect := func(step string, want bool) Binding {
		t.Helper()
		b, _ := s.View().Active("default")
		if b.HasKeyViolation() != want || b.Violation() != "" {
			t.Errorf("%s: got %+v, want no quarantine and key violation=%t", step, b, want)
		}
		return b
	}
	bind := func(b Binding) {
		t.Helper()
		b.Keyspace = "default"
		_, err := s.Bind(ctx, b)
		assert.OK(t, err)
	}
	lawful := Binding{SHA256: [32]byte{1}, Lawful: true, Outcome: "lawful"}

	bind(Binding{SHA256: lawful.SHA256, Outcome: "untested"})
	b := expect("upload", false)
	assert.OK(t, s.RecordViolation(ctx, b, 0, KeyViolation))
	// Release 0.5 quarantines a version whose outcome has this prefix.
	if got := expect("violation", true).Outcome; got != "unlawful: it broke a merge law on the values of some keys" {
		t.Errorf("the stored outcome has changed to %q", got)
	}
	b.Lawful, b.Outcome = true, "lawful"
	assert.OK(t, s.Certify(ctx, b))
	if !expect("a later test that passes", true).Lawful {
		t.Error("the version has passed a test, but is not lawful")
	}
	bind(lawful)
	expect("upload of the same module", true)
	assert.OK(t, s.Release(ctx, "default"))
	expect("release", false)
	bind(lawful.WithViolation(KeyViolation))
	expect("upload of the same module that finds a violation", true)
	bind(Binding{SHA256: [32]byte{2}, Lawful: true, Outcome: "lawful"})
	expect("upload of another module", false)
}
