package upgrade_test

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"dynamo/internal/assert"
	"dynamo/internal/slicesx"
	nodecluster "dynamo/node/cluster"
)

// change is a change of behaviour since the previous release.
type change struct {
	// quote is a part of the changelog's line.
	quote string
	// aspects are those that the change can alter. Once it has, they are not compared any further for that key.
	aspects []aspect
	// explains reports whether the change accounts for a difference. It must test the new answer, as well as the requests
	// that lead to it, or it would hide other differences.
	explains func(difference) bool
	// extraCalls, if set, returns how many more calls of the resolver the change may cause in a sequence without faults.
	extraCalls func(policy, history) calls
}

// history is the events of a key in this release.
type history []event

// difference is a step in which the releases have answered differently.
type difference struct {
	policy
	// history ends with that step.
	history
	was, is observation
}

func (h history) last() event { return h[len(h)-1] }

// compare returns the changes that explain the differences of a match, and how many aspects of steps it has found equal.
// It describes the first difference that none explains in the error.
func (m match) compare() (used []change, equal int, err error) {
	compared := aspects()
	for n, e := range m[1].events {
		d := difference{m[1].policy, m[1].events[:n+1], m[0].events[n].observed, e.observed}
		// Which siblings such a read leaves out depends on a checkpoint in the background. The read after the heal has all.
		areDeferred := d.was[readStatus] == "200 deferred" && d.is[readStatus] == "200 deferred"
		isCompared := func(a aspect) bool { return slices.Contains(compared, a) && (!areDeferred || a == writeStatus) }
		differs := func(a aspect) bool { return isCompared(a) && d.was[a] != d.is[a] }
		for _, c := range changes() {
			if slices.ContainsFunc(c.aspects, differs) && c.explains(d) {
				used = append(used, c)
				compared = slices.DeleteFunc(compared, func(a aspect) bool { return slices.Contains(c.aspects, a) })
			}
		}
		if i := slices.IndexFunc(compared, differs); i >= 0 {
			return used, equal, fmt.Errorf("%s/%s: no change explains the %s of the last step:\n%s", d.keyspace, m[1].key, compared[i], m.transcript(n))
		}
		equal += len(slicesx.Filter(aspects(), isCompared))
	}
	return used, equal, nil
}

func (m match) transcript(last int) string {
	var b strings.Builder
	for n, e := range m[1].events[:last+1] {
		fmt.Fprintf(&b, "%d %v => %v\n", n, e, e.observed)
		if was := m[0].events[n].observed; was.String() != e.observed.String() {
			fmt.Fprintf(&b, "    the previous release: %v\n", was)
		}
	}
	return b.String()
}

func explainedCalls(matches []match) (sum calls) {
	for _, c := range changes() {
		for _, m := range matches {
			if c.extraCalls != nil {
				sum = sum.plus(1, c.extraCalls(m[1].policy, m[1].events))
			}
		}
	}
	return sum
}

func (c *comparison) report() {
	uses, equal, all := map[string]int{}, 0, 0
	for _, m := range c.matches {
		used, count, err := m.compare()
		if err != nil {
			c.t.Error(err)
		}
		for _, change := range used {
			uses[change.quote]++
		}
		equal, all = equal+count, all+len(m[1].events)*len(aspects())
	}
	c.t.Logf("%d sequences: %d of %d aspects were compared and equal", len(c.matches), equal, all)
	for _, quote := range slices.Sorted(maps.Keys(uses)) {
		c.t.Logf("%d differences: %s", uses[quote], quote)
	}
}

// A change explains a difference only in the release that announces it.
func TestChangesQuoteChangelog(t *testing.T) {
	changelog, err := os.ReadFile("../../CHANGELOG.md")
	assert.OK(t, err)
	release := nodecluster.CurrentRelease().String()
	_, section, _ := strings.Cut(string(changelog), "\n## "+release+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	for _, c := range changes() {
		if !strings.Contains(section, c.quote) {
			t.Errorf("the changelog of %s lacks %q; after a release, remove its changes from changes_test.go", release, c.quote)
		}
	}
}
