package laws

import (
	"slices"
	"sync"
)

// A client waits for the check of a merge, so its cost must not depend on how much the resolver drops. Three things
// bound it: a removed record is one suspect, suspects are examined on an excerpt of the value, and the check stops
// when its budget is spent.

// The budget counts the bytes that are passed to the resolver, so that all nodes reach the same verdict. It is that of
// budgetMerges merges like the checked one, and minBudgetBytes more for small values with many converted fields.
const (
	budgetMerges   = 16
	minBudgetBytes = 512 << 10
)

// setBudget limits the check of a merge of these values.
func (c *checker) setBudget(inputs []value) {
	largest := 0
	for _, v := range inputs {
		largest = max(largest, len(v.bytes))
	}
	c.budgetBytes = c.spentBytes + budgetFor(largest)
}

func budgetFor(valueBytes int) int {
	const arguments = 3 // of each call
	return budgetMerges*arguments*valueBytes + minBudgetBytes
}

// mayExamine reports whether the check may begin with another suspect of v, and charges it for reading v. The budget
// never ends an examination, because a loss counts as confirmed if no further call explains it.
func (c *checker) mayExamine(v value) bool {
	c.spentBytes += len(v.bytes)
	if c.budgetBytes > 0 && c.spentBytes > c.budgetBytes {
		c.skipped++
		return false
	}
	return c.ctx.Err() == nil
}

// suspects are the scalars of one input that the result of a merge lacks.
type suspects struct {
	// changed are dropped or replaced. missing are those of missingFromElements, which only probes can blame on the resolver.
	changed, missing []change
	// isConflict is false for a write without a conflict. A conflict that a probe invents must not refuse it.
	isConflict bool
}

// only returns the suspects that are in a list.
func (s suspects) only(list []change) suspects {
	isListed := make(map[scalarID]bool)
	for _, d := range list {
		isListed[d.id()] = true
	}
	isOther := func(d change) bool { return !isListed[d.id()] }
	s.changed = slices.DeleteFunc(slices.Clone(s.changed), isOther)
	s.missing = slices.DeleteFunc(slices.Clone(s.missing), isOther)
	return s
}

// clearedSet has the scalars whose loss has a reason. The sides share most of their data, and one reason is enough.
type clearedSet map[scalarID]bool

func (s clearedSet) has(d change) bool { return s[d.id()] }

func (s clearedSet) add(list []change) {
	for _, d := range list {
		s[d.id()] = true
	}
}

// findLoss returns a case in which the resolver loses a suspect of v without a reason, or nil. groups has all suspects.
//
// An excerpt can clear a suspect, but only v can confirm its loss. If the resolver removes comments whose post is
// gone, it removes them from an excerpt without that post too.
func (c *checker) findLoss(v value, s suspects, groups []group, cleared clearedSet) *testCase {
	chosen := representatives(groups)
	if len(chosen) == 0 || c.ctx.Err() != nil {
		return nil
	}
	excerpt, err := v.excerpt(chosen)
	if err != nil {
		return nil // a member without suspects is nested too deeply for any probe
	}
	if len(excerpt.bytes) >= len(v.bytes)/2 {
		return c.examine(v, s, cleared)
	}
	undecided, clearedInExcerpt := c.undecided, clearedSet{}
	c.whole = sync.OnceValue(v.outline)
	broken := c.examine(excerpt, s.only(chosen), clearedInExcerpt)
	c.whole = nil
	if broken == nil && c.undecided == undecided {
		for _, g := range groups {
			if clearedInExcerpt.has(g.changes[0]) {
				cleared.add(g.changes)
			}
		}
		return nil
	}
	if broken != nil {
		c.setBudget([]value{v}) // a likely loss must not pass because other suspects have spent the budget
		if confirmed := c.examine(v, s.only([]change{*broken.change}), clearedSet{}); confirmed != nil {
			return confirmed
		}
	}
	return c.examine(v, s, cleared)
}

// examine is findLoss without an excerpt. It adds the suspects to cleared that equal values lose for a reason.
func (c *checker) examine(v value, s suspects, cleared clearedSet) *testCase {
	isChanged := make(map[scalarID]bool)
	for _, d := range s.changed {
		isChanged[d.id()] = true
	}
	takeIfChanged := func(d change) bool {
		isTaken := isChanged[d.id()] && c.isForbidden(d)
		if isTaken {
			cleared[d.id()] = true // or else findChange ends the check
		}
		return isTaken
	}
	if len(s.changed) > 0 {
		broken, err := c.findChange(v, takeIfChanged)
		if broken != nil {
			return broken
		}
		if err != nil { // a failed call proves nothing
			c.undecided++
		}
	}
	if !s.isConflict {
		return nil
	}
	return c.findHiddenLoss(v, slices.DeleteFunc(slices.Concat(s.changed, s.missing), cleared.has))
}
