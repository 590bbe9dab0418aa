package conflict

import (
	"context"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/config"
	"dynamo/node/model/causal"
	"dynamo/resolver"
)

// firstSiblingModule returns a module that always selects the first sibling.
func firstSiblingModule() []byte {
	return moduleWithCode(0x41, 0, 0x41, 4, 0x36, 2, 0, 0x41, 8, 0x41, 4, 0x36, 2, 0, 0x42, 16)
}

// The cluster metadata need not have the violation.
func TestKeyViolationLastsUntilReleased(t *testing.T) {
	f := newFixtureOf(t, firstSiblingModule(), resolver.DefaultLimits())
	store := &memQuarantineStore{kept: map[string][]byte{}}
	f.breakers = newTestBreakers(store)
	p := f.policy(config.PolicyResolver)
	expect := func(step, code string) {
		t.Helper()
		if res := f.Merge(t.Context(), PathRead, p, []byte("k"), blindWrites(apples, pears)); res.Code != code {
			t.Errorf("%s: got the code %q (%s), want %q", step, res.Code, res.Detail, code)
		}
	}

	expect("at the start", "")
	assert.OK(t, f.RecordKeyViolation(p))
	expect("after the violation", CodeUnlawful)
	f.breakers = newTestBreakers(store)
	expect("after a restart", CodeUnlawful)
	p.Releases++
	expect("after a release", "")
}

func TestFailedCheckCountsForItsKeyspace(t *testing.T) {
	f := newFixtureOf(t, firstSiblingModule(), resolver.DefaultLimits())
	var reported []string
	f.opts.OnFailure = func(keyspace string) { reported = append(reported, keyspace) }
	p := f.policy(config.PolicyResolver)
	p.KeyViolation = true
	f.Merge(t.Context(), PathRead, p, []byte("k"), blindWrites(apples, pears))
	if len(reported) != 1 || reported[0] != p.Keyspace {
		t.Errorf("OnFailure got %q, want the keyspace of the read once", reported)
	}
}

func TestConfirmedViolationIsNotCheckedAgain(t *testing.T) {
	f := newFixtureOf(t, firstSiblingModule(), resolver.DefaultLimits())
	checks := 0
	f.opts.OnFailure = func(string) { checks++ }
	p := f.policy(config.PolicyResolver)
	p.KeyViolation = true
	for range 2 {
		if res := f.Merge(t.Context(), PathRead, p, []byte("k"), blindWrites(apples, pears)); res.Code != CodeUnlawful {
			t.Fatalf("got the code %q, want %q", res.Code, CodeUnlawful)
		}
		f.now = f.now.Add(2 * maxFailureTTL)
	}
	if checks != 1 {
		t.Errorf("the merge was checked %d times", checks)
	}
}

func TestUnfinishedCheckFailsMerge(t *testing.T) {
	f := newFixture(t)
	p := f.policy(config.PolicyResolver)
	m, err := f.Load(t.Context(), p.Module)
	assert.OK(t, err)
	key, in := []byte("k"), siblings{versions: canonical(blindWrites(apples, pears).Versions)}
	result := f.run(t.Context(), p, m, key, in)
	if got := f.checked(expiredDeadline{t.Context()}, PathRead, p, m, key, in, result); got.code != string(resolver.CodeTimeout) {
		t.Errorf("got the code %q, want timeout", got.code)
	}
}

// expiredDeadline is a context that leaves no time for a check, but has not ended.
type expiredDeadline struct{ context.Context }

func (expiredDeadline) Deadline() (time.Time, bool) { return time.Now(), true }

func BenchmarkCheckedMerge(b *testing.B) {
	f := newFixture(b)
	p := f.policy(config.PolicyResolver)
	m, err := f.Load(b.Context(), p.Module)
	assert.OK(b, err)
	key, in := []byte("k"), siblings{versions: canonical(blindWrites(apples, pears).Versions)}
	for _, name := range []string{"unchecked", "checked", "checked-exact"} {
		in.ancestor.Known = name == "checked-exact"
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				result := f.run(b.Context(), p, m, key, in)
				if name != "unchecked" {
					result = f.checked(b.Context(), PathRead, p, m, key, in, result)
				}
				if result.code != "" {
					b.Fatal(result.detail)
				}
			}
		})
	}
}

// A try of a candidate must not end the checks of the active version.
func TestTryAppliesCheckOfActiveVersion(t *testing.T) {
	f := newFixtureOf(t, firstSiblingModule(), resolver.DefaultLimits())
	active := f.policy(config.PolicyResolver)
	candidate := active.WithModule(f.add(append(firstSiblingModule(), 0, 2, 1, 'x'))) // adds a custom section
	assert.OK(t, f.RecordKeyViolation(active))
	for _, c := range []struct {
		policy Policy
		code   string
	}{{candidate, ""}, {active, CodeUnlawful}} {
		res, err := f.Try(t.Context(), c.policy, []byte("k"), causal.Ancestor{}, valuesOf(blindWrites(apples, pears).Versions))
		if err != nil || res.Code != c.code {
			t.Errorf("got the code %q, %v; want %q", res.Code, err, c.code)
		}
	}
}
