package laws

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"sync"
)

// A resolver may convert values of an old schema. Merged with itself, such a value changes, as it does if
// the resolver loses data. The difference is that a converted field still decides the result: {"n":1} and
// {"n":2} become {"visits":1} and {"visits":2}, whereas a resolver that drops n returns the same for both.

// isConverted reports whether d is part of a conversion of v to out, the merge of v with itself.
func (c *checker) isConverted(v, out value, d change) bool {
	if d.after == nil {
		return c.isMoved(v, out, d)
	}
	if d.isDamage() || !c.isStable(out, d.at) {
		return false
	}
	// The number of the schema is overwritten, so it decides nothing. It never changes alone.
	if d.increases() && len(c.convertedFields(v, out)) > 1 {
		return true
	}
	f := d.fieldIn(v)
	return !slices.ContainsFunc(f.neighbors(), func(other *tree) bool {
		result, err := c.selfMerge(v.withField(f, other))
		return err == nil && result.sameBytes(out)
	})
}

// isMoved reports whether a field that out lacks has gone into other fields.
func (c *checker) isMoved(v, out value, d change) bool {
	// An encoder of structs writes zero values for the fields that the resolver has forgotten.
	added := slices.DeleteFunc(c.convertedFields(v, out), func(f field) bool { return f.blank() && f.path.is(d.at) })
	isRounded := func(f field) bool {
		return f.kind == '0' && f.normalKey() != d.before.key && change{before: d.before, after: newDatum(f.tree)}.isDamage()
	}
	if len(added) == 0 || slices.ContainsFunc(added, isRounded) {
		return false
	}
	// "status":"closed" becomes "open":false, and so does every invented status. Only a sample with
	// "status":"open" shows that the resolver reads the field, and a check of one key may have no samples.
	// In a probe with different sides, a field that v has too may just follow the pivot.
	before := sync.OnceValue(v.outline)
	mayStandForText := func(f field) bool {
		mayFollowPivot := c.probe.kind != equalValues && before().has(f.path)
		return (f.text == "false" || !f.blank()) && !mayFollowPivot
	}
	f := d.fieldIn(v)
	isQuickText := c.opts.Quick && d.before.kind == '"'
	// Only the source of a script can tell a forgotten text from an enumeration's default; see scriptValues.
	if isQuickText && !c.opts.excusesTexts && c.opts.isScript() {
		// A renamed field does not stand for the text, but a new one may, as "level":0 does for "priority":"low".
		rest := c.withoutOtherRenames(added, v, out, d)
		hasOtherName := func(other field) bool { return other.path.lastName() != d.at.lastName() }
		isNewBlank := func(other field) bool { return other.blank() && hasOtherName(other) }
		if !slices.ContainsFunc(rest, isNewBlank) {
			added = rest
		}
	}
	if isQuickText && slices.ContainsFunc(added, mayStandForText) && !c.isUnknown(v, out, f) {
		return true
	}
	return c.decidesResult(v, out, f)
}

// withoutOtherRenames returns the added fields of out, except for one copy of each other value that v has lost.
func (c *checker) withoutOtherRenames(added []field, v, out value, d change) []field {
	lost := make(map[string]int)
	for _, f := range c.addedFields(out, v) {
		lost[f.normalKey()]++
	}
	lost[d.before.key]--
	var rest []field
	for _, f := range added {
		if key := f.normalKey(); lost[key] > 0 {
			lost[key]--
		} else {
			rest = append(rest, f)
		}
	}
	return rest
}

// isRenamed reports whether out has the value that d has dropped at another path. An equal value there may also come
// from another field.
func (c *checker) isRenamed(v, out value, d change) bool {
	hasValue := func(f field) bool { return f.normalKey() == d.before.key }
	return slices.ContainsFunc(c.addedFields(v, out), hasValue) && c.decidesResult(v, out, d.fieldIn(v))
}

// decidesResult reports whether another value in f gives another result than out, or all other values are refused.
func (c *checker) decidesResult(v, out value, f field) bool {
	isIgnored := false
	changesResult := func(other *tree) bool {
		if c.ctx.Err() != nil {
			return false
		}
		result, err := c.selfMerge(v.withField(f, other))
		if err != nil {
			return false
		}
		isIgnored = result.sameBytes(out)
		return !isIgnored
	}
	// The first list usually decides, and the second has to parse all samples while a client waits.
	if slices.ContainsFunc(c.alternatives(f), changesResult) || slices.ContainsFunc(c.ownSampleValues(f), changesResult) {
		return true
	}
	return !isIgnored || slices.ContainsFunc(c.scriptValues(f), changesResult)
}

// scriptValues returns the words that a script quotes, if it names a text field, as in unit === 'kg'.
// The default of such an enumeration may leave no trace in the result, and so does every invented value.
func (c *checker) scriptValues(f field) (values []*tree) {
	name := f.path.lastName()
	source := string(c.opts.config)
	if !c.opts.isScript() || f.kind != '"' || name == "" || !strings.Contains(source, name) {
		return nil
	}
	// The number of words is limited, so those shortly after the name come first.
	const maxDistance = 100
	var passages []string
	for _, after := range strings.Split(source, name)[1:] {
		passages = append(passages, after[:min(len(after), maxDistance)])
	}
	quotedWord := regexp.MustCompile(`["']([\pL\d_ -]+)["']`)
	seen := map[string]bool{f.text: true}
	for _, passage := range append(passages, source) {
		for _, match := range quotedWord.FindAllStringSubmatch(passage, -1) {
			if word := match[1]; !seen[word] && len(values) < maxOwnSampleValues {
				seen[word] = true
				values = append(values, &tree{kind: '"', text: word})
			}
		}
	}
	return values
}

// maxOwnSampleValues bounds the calls that decidesResult spends on an enumeration.
const maxOwnSampleValues = 16

// ownSampleValues returns the other values that the module's samples have for a scalar field. It compares only
// names, because the records of a sample have other IDs.
func (c *checker) ownSampleValues(f field) (values []*tree) {
	seen := map[string]bool{f.normalKey(): true}
	for _, sample := range c.opts.ownSamples {
		for _, s := range fieldsOf(sample) {
			isOtherValue := s.path.lastName() == f.path.lastName() && s.isScalar() && !seen[s.normalKey()]
			if isOtherValue && len(values) < maxOwnSampleValues {
				seen[s.normalKey()] = true
				values = append(values, s.tree)
			}
		}
	}
	return values
}

// isStable reports whether another merge leaves a path of v as it is. A value is converted only once,
// but a counter that is added to itself doubles each time.
func (c *checker) isStable(v value, at path) bool {
	again, err := c.selfMerge(v)
	return err == nil && slices.Equal(again.valuesAt(at), v.valuesAt(at))
}

// addedFields returns the scalars and the empty containers of out that in does not have at the same path.
// It leaves out the pivots of the current probe.
func (c *checker) addedFields(in, out value) []field {
	known := make(map[scalarID]bool)
	for _, f := range fieldsOf(in.bytes) {
		known[f.id()] = true
	}
	return slices.DeleteFunc(fieldsOf(out.bytes), func(f field) bool {
		return len(f.children) > 0 || c.probe.hasPivot(f.path) || known[f.id()]
	})
}

// convertedFields returns the added fields of out that may be the result of a conversion. In an excerpt, a field that the
// whole value has too may have changed only because records are missing, as a total does.
func (c *checker) convertedFields(in, out value) []field {
	added := c.addedFields(in, out)
	if c.whole == nil {
		return added
	}
	return slices.DeleteFunc(added, func(f field) bool { return c.whole().has(f.path) })
}

// fieldIn returns the field of v that d has changed.
func (d change) fieldIn(v value) field {
	fields := fieldsOf(v.bytes)
	return fields[slices.IndexFunc(fields, d.concerns)]
}

func (d change) concerns(f field) bool {
	return f.path.is(d.at) && f.normalKey() == d.before.key
}

// increases reports whether d is a step such as from 9 to 10, or from "v1" to "v2".
func (d change) increases() bool {
	const digits = "0123456789."
	before, after := d.before.text, d.after.text
	samePrefix := strings.TrimRight(before, digits) == strings.TrimRight(after, digits)
	return samePrefix && cmp.Or(cmp.Compare(len(before), len(after)), cmp.Compare(before, after)) < 0
}
