package causal

import (
	"fmt"
	"slices"
	"testing"

	"dynamo/internal/testenv"
)

// schedules runs n seeds starting at first, and fails on any violation that is not in allowed. It
// returns the number of acknowledged writes.
func schedules(t *testing.T, first, n uint64, r rules, allowed ...string) (acked int) {
	t.Helper()
	for seed := first; seed < first+n; seed++ {
		v, w := runSchedule(seed, r, false)
		for kind := range v {
			if !slices.Contains(allowed, kind) {
				t.Fatal(explain(seed, r))
			}
		}
		for _, wr := range w.writes {
			if wr.acked {
				acked++
			}
		}
	}
	return acked
}

// With all rules enabled, no write is lost or resurrected, replicas converge, dots are unique and
// the join laws hold.
func TestRandomSchedules(t *testing.T) {
	for _, first := range []uint64{0, 1<<32 + testenv.FirstSeed(t)} {
		t.Run(fmt.Sprintf("seeds from %d", first), func(t *testing.T) {
			t.Parallel()
			n := uint64(scale(10_000))
			acked := schedules(t, first, n, rules{})
			t.Logf("%d schedules, %d acknowledged writes", n, acked)
			if acked < 4*int(n) {
				t.Fatalf("got %d acknowledged writes, too few for a meaningful test", acked)
			}
		})
	}
}

// In this schedule, a fallback passes on a version of a spent actor between the two rounds.
func TestSpentActorIsRelayed(t *testing.T) { schedules(t, 7827068515, 1, rules{}) }

// If resolvers that disagree collapse at any time, replicas still converge and lose nothing.
// Removed content may reappear, which is the cost of the sibling limit.
func TestUnlawfulResolver(t *testing.T) {
	t.Parallel()
	schedules(t, 0, uint64(scale(2_000)), rules{collapseAnywhere: true, unlawful: true}, "back")
}

// Under lww, replicas converge to one version, regardless of which versions each dropped early.
func TestLastWriteWins(t *testing.T) {
	t.Parallel()
	schedules(t, 0, uint64(scale(2_000)), rules{lastWins: true})
}

// Tokens that omit old actors neither lose nor resurrect writes.
func TestTruncatedTokens(t *testing.T) {
	t.Parallel()
	schedules(t, 0, uint64(scale(5_000)), rules{cutTokens: 30})
}

// Disabling any one rule must make the checker report the expected violation.
func TestDisabledRulesAreDetected(t *testing.T) {
	const seeds = 10_000
	for name, c := range map[string]struct {
		rules rules
		want  []string
	}{
		"siblings replaced by their merge at any time":           {rules{collapseAnywhere: true}, []string{"back"}},
		"settle round before tokens expire":                      {rules{settleWithoutAge: true}, []string{"back"}},
		"settle round that does not ask for hints":               {rules{settleWithHints: true}, []string{"back"}},
		"a merged value without its dots":                        {rules{collapseAnywhere: true, collapse: collapseToOneDot}, []string{"lost", "back"}},
		"the local version wins for equal labels":                {rules{collapseAnywhere: true, unlawful: true, join: localWins}, []string{"diverged", "back", "laws"}},
		"overlapping labels split their dots":                    {rules{collapseAnywhere: true, unlawful: true, join: winnerPerDot}, []string{"back", "laws"}},
		"a fresh dot at every merger":                            {rules{dotAtEveryMerger: true}, []string{"storm", "back"}},
		"a fresh dot by the reader":                              {rules{dotAtReader: true}, []string{"back"}},
		"version vectors without dots":                           {rules{put: vectorOnly}, []string{"lost"}},
		"contexts cut at 3 actors":                               {rules{cutContexts: 3}, []string{"lost", "back"}},
		"a wiped disk keeps its identity":                        {rules{sameIdentity: true}, []string{"reused", "lost"}},
		"a rolled-back disk keeps its incarnation":               {rules{sameIncarnation: true}, []string{"reused", "lost"}},
		"a tombstone reaped by one replica, and the actor stays": {rules{reapLocally: true, sameActor: true}, []string{"reused", "lost"}},
		"a delivered hint or settled tombstone keeps its actor":  {rules{sameActor: true}, []string{"reused", "lost"}},
		"a delivered hint is deleted although it changed":        {rules{dropGrownHint: true}, []string{"copies"}},
		"the new version sent alone":                             {rules{entryAlone: true}, []string{"lost"}},
		"spent actors pruned at first sight":                     {rules{spentAtOnce: true}, []string{"back"}},
		"spent actors pruned with older messages in flight":      {rules{spentUnfenced: true}, []string{"back"}},
		"spent actors pruned while hints exist":                  {rules{spentWithHints: true}, []string{"back"}},
		"truncated tokens omit returned versions":                {rules{cutTokens: 30, cutAnything: true}, []string{"back"}},
		"acknowledged before it is durable":                      {rules{ackUnsynced: true}, []string{"copies", "lost"}},
		"a write's token claims the whole context":               {rules{tokenClaimsAll: true}, []string{"lost"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			found := map[string]uint64{}
			for seed := range uint64(seeds) {
				v, _ := runSchedule(seed, c.rules, false)
				for kind := range v {
					if _, ok := found[kind]; !ok {
						found[kind] = seed
					}
				}
				if !slices.ContainsFunc(c.want, func(kind string) bool { _, ok := found[kind]; return !ok }) {
					t.Logf("kind of violation and first seed: %v", found)
					return
				}
			}
			t.Fatalf("the checker found %v in %d schedules, want all of %v", found, seeds, c.want)
		})
	}
}

// collapseToOneDot labels the merged value with only one of its dots, like reconcile in a dotted
// version vector set.
func collapseToOneDot(o Object, v Value) Object {
	d, ok := o.Live().Min()
	if !ok {
		return o
	}
	return Object{Context: o.Context, Versions: []Version{{Value: v, Label: DotsOf(d), Live: DotsOf(d)}}}
}

// localWins is like Join, but keeps the local version when labels are equal.
func localWins(local, other Object) Object {
	j := local.Join(other)
	j.Versions = slices.Clone(j.Versions)
	for i, v := range j.Versions {
		for _, l := range local.Versions {
			if l.Label.Compare(v.Label) == 0 {
				j.Versions[i].Value = l.Value
			}
		}
	}
	return j
}

// winnerPerDot is like Join, but gives each dot of overlapping labels to the strongest version and
// shrinks the other labels.
func winnerPerDot(local, other Object) Object {
	ll, ol := local.Live(), other.Live()
	live := ll.Intersect(ol).Union(ll.Unseen(other.Context)).Union(ol.Unseen(local.Context))
	all := append(slices.Clone(local.Versions), other.Versions...)
	slices.SortFunc(all, func(a, b Version) int { return -compareStrength(a, b) })
	out := Object{Context: local.Context.Join(other.Context)}
	var taken Dots
	for _, v := range all {
		v.Live = v.Live.Intersect(live).Minus(taken)
		v.Label = v.Live
		if !v.Live.Empty() {
			taken = taken.Union(v.Live)
			out.Versions = append(out.Versions, v)
		}
	}
	slices.SortFunc(out.Versions, compareLabels)
	return out
}

// vectorOnly is like Put, but with a version vector per sibling and no dots. A second blind write
// through the same actor then wrongly supersedes the first.
func vectorOnly(o Object, seen Basis, own Actor, v Value) (Object, Dot) {
	if n := o.Context.Counter(own); n > 0 {
		seen.Context = seen.Context.With(Dot{own, n})
	}
	return o.PutOver(seen, own, v)
}
