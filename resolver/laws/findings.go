package laws

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// A three-way merge can keep all laws and still be wrong: {...older, ...newer} undoes each change of the
// older side. So the check edits one field on each side, and looks whether the result has both edits. An
// author may mean to lose one, which is why a finding is not a violation.

const (
	// editsPerRound times Options.Rounds is the maximum number of edits that are tested.
	editsPerRound = 2
	// An edit is tested in up to maxTestsPerEdit places, and each time beside up to maxPartners other edits.
	maxTestsPerEdit = 2
	maxPartners     = 4
	// maxSelfMerges limits the samples on which findUnrequestedChange runs.
	maxSelfMerges = 8
	// maxNamedEdits and maxExampleBytes limit the text of a finding.
	maxNamedEdits   = 12
	maxExampleBytes = 1000
)

// edit is what one side does to a field: it changes a scalar, or removes an element of an array.
type edit struct {
	field
	removes bool
}

func (e edit) String() string {
	if e.removes {
		return "a removal from " + short(cmp.Or(strings.TrimSuffix(e.path, "[]"), "the array"))
	}
	return "a change of " + short(e.path)
}

// findings describes likely bugs that break no law.
func (c *checker) findings() []string {
	var bases []value
	for _, v := range c.pool[:c.samples] {
		if len(v.bytes) <= maxJSONBytes && len(fieldsOf(v.bytes)) > 0 {
			bases = append(bases, v)
		}
	}
	// Short values make readable examples.
	slices.SortStableFunc(bases, func(a, b value) int { return cmp.Compare(len(a.bytes), len(b.bytes)) })
	found := []string{c.findUnrequestedChange(bases), c.findLostChanges(bases), c.findDroppedUnknownField(bases)}
	if len(bases) > 0 && c.ctx.Err() != nil {
		found = append(found, `the search for lost changes timed out; run "dynamo resolver check" with a few small samples`)
	}
	return slices.DeleteFunc(found, func(text string) bool { return text == "" })
}

// findUnrequestedChange describes a field that merge3 alters although neither side has, or returns "". For
// other resolvers, that breaks the law Preserving.
func (c *checker) findUnrequestedChange(bases []value) string {
	if !c.opts.isMerge3() {
		return ""
	}
	for _, v := range bases[:min(len(bases), maxSelfMerges)] {
		found, _ := c.findChange(v, func(d change) bool { return !isEditStamp(d.at) }) // the rounds report errors
		if found != nil {
			return fmt.Sprintf("the merge changes a field that neither side has changed: %s\n%s%s", found.change,
				threeWayExample(found.r, found.r, found.r, found.l),
				"If that is not intended, start from base and apply only the differences, as in older + newer - base.")
		}
	}
	return ""
}

// findLostChanges names the edits that are lost beside an edit of another field, or returns "".
func (c *checker) findLostChanges(bases []value) string {
	var lost []string
	var firstExample string
	tests := make(map[string]int)
	remaining := editsPerRound * c.opts.Rounds
	for _, base := range bases {
		edits := editsOf(base)
		for _, e := range edits {
			name := e.String()
			if remaining == 0 || c.ctx.Err() != nil {
				break
			}
			if tests[name] == maxTestsPerEdit || slices.Contains(lost, name) {
				continue
			}
			partners := partnersOf(e, edits)
			if len(partners) == 0 {
				continue
			}
			tests[name]++
			remaining--
			if example := c.testEdit(base, e, partners); example != "" {
				lost = append(lost, name)
				firstExample = cmp.Or(firstExample, example)
			}
		}
	}
	if len(lost) == 0 {
		return ""
	}
	if more := len(lost) - maxNamedEdits; more > 0 {
		lost = append(lost[:maxNamedEdits], fmt.Sprintf("and %d more", more))
	}
	return fmt.Sprintf("changes are lost if the other side changes something else: %s\n%s%s", strings.Join(lost, ", "), firstExample,
		"If that is not intended, compare both sides with base, and take each field from the side that has changed it.")
}

func editsOf(v value) (out []edit) {
	for _, f := range fieldsOf(v.bytes) {
		if f.isScalar() && !isEditStamp(f.path) {
			out = append(out, edit{field: f})
		}
		if strings.HasSuffix(f.path, "[]") {
			out = append(out, edit{field: f, removes: true})
		}
	}
	return out
}

// isEditStamp guesses from its name whether every write sets a field, as with updatedAt. It then never
// changes on one side alone.
func isEditStamp(path string) bool {
	name := strings.ToLower(path[strings.LastIndex(path, ".")+1:])
	isInName := func(word string) bool { return strings.Contains(name, word) }
	return slices.ContainsFunc([]string{"updated", "modified", "edited"}, isInName) ||
		slices.Contains([]string{"ts", "timestamp", "rev", "revision", "version"}, name)
}

// partnersOf selects the fields that the other side changes: the nearest, which a resolver may copy together
// with the field of e, and the most distant.
func partnersOf(e edit, all []edit) (out []field) {
	for _, other := range all {
		isInside := sharedDepth(e.field, other.field) == len(e.position)
		if !other.removes && !isInside {
			out = append(out, other.field)
		}
	}
	slices.SortStableFunc(out, func(a, b field) int { return cmp.Compare(sharedDepth(e.field, a), sharedDepth(e.field, b)) })
	if len(out) > maxPartners {
		out = slices.Delete(out, maxPartners/2, len(out)-maxPartners/2)
	}
	return out
}

// sharedDepth returns the length of the common prefix of two positions.
func sharedDepth(a, b field) (depth int) {
	for depth < min(len(a.position), len(b.position)) && a.position[depth] == b.position[depth] {
		depth++
	}
	return depth
}

// testEdit returns an example in which e is lost beside a change of one of the partners, or "".
func (c *checker) testEdit(base value, e edit, partners []field) string {
	variants := c.variants(base, e)
	if len(variants) == 0 {
		return ""
	}
	for _, partner := range partners {
		others := c.variants(base, edit{field: partner})
		if len(others) == 0 {
			continue
		}
		// Changing the ID of an element removes that element, which conflicts with a change inside it.
		if sharedDepth(e.field, partner) > 0 && c.isIdentifier(base, partner, others) {
			continue
		}
		if example := c.lostBeside(base, e, variants, others[0]); example != "" {
			return example
		}
	}
	return ""
}

// variants returns copies of base with the edit e. It leaves out those that the resolver refuses, and those
// that it undoes even without a conflict, as it does with a total that it computes.
func (c *checker) variants(base value, e edit) (out []value) {
	replacements := []*tree{nil}
	if !e.removes {
		replacements = c.alternatives(e.field)
	}
	for _, replacement := range replacements {
		if v := base.withField(e.field, replacement); c.takesEffect(base, v, e.path) {
			out = append(out, v)
		}
	}
	return out
}

// takesEffect reports whether the resolver reads the field at path, in which v differs from base.
func (c *checker) takesEffect(base, v value, path string) bool {
	kept, err := c.selfMerge(v)
	if err != nil || !slices.Equal(kept.valuesAt(path), v.valuesAt(path)) {
		return false
	}
	if c.opts.isMerge3() {
		return true
	}
	// That merge had no ancestor, so it may not have run the code that computes the field.
	both, err := c.mergeInOrder(base, v, v)
	return err == nil && !slices.Equal(both.valuesAt(path), base.valuesAt(path))
}

// isIdentifier reports whether the resolver may tell the elements of an array apart by f. Two changes of f
// then give two elements.
func (c *checker) isIdentifier(base value, f field, variants []value) bool {
	if !strings.Contains(f.path, "[]") || f.kind == 'v' {
		return false
	}
	if len(variants) < 2 {
		return true
	}
	result, err := c.mergeInOrder(base, variants[0], variants[1])
	return err != nil || len(result.valuesAt(f.path)) != len(base.valuesAt(f.path))
}

// lostBeside returns an example if one of the two sides loses all variants of e, or else "". It takes all,
// because a maximum rightly ignores a decrease.
func (c *checker) lostBeside(base value, e edit, variants []value, other value) (example string) {
	withoutEdit := other.valuesAt(e.path)
	for _, side := range []string{"older", "newer"} {
		for _, v := range variants {
			older, newer := v, other
			if side == "newer" {
				older, newer = other, v
			}
			result, err := c.mergeInOrder(base, older, newer)
			if err != nil || !slices.Equal(result.valuesAt(e.path), withoutEdit) {
				example = ""
				break
			}
			if example == "" {
				example = fmt.Sprintf("Here %s has %s, and the result does not:\n%s", side, e, threeWayExample(base, older, newer, result))
			}
		}
		if example != "" {
			return example
		}
	}
	return ""
}

func (c *checker) mergeInOrder(base, older, newer value) (value, error) {
	older.timeMs = base.timeMs + 1
	newer.timeMs = base.timeMs + 2
	return c.run(&base, []value{older, newer})
}

func threeWayExample(base, older, newer, result value) string {
	show := func(v value) string {
		if t, err := parseTree(v.bytes); err == nil {
			v.bytes = t.append(nil) // sample files have line breaks
		}
		return excerptUpTo(v.bytes, "a deletion", maxExampleBytes)
	}
	return fmt.Sprintf("  base    %s\n  older   %s\n  newer   %s\n  result  %s\n", show(base), show(older), show(newer), show(result))
}
